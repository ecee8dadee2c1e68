// Users, roles, and what the roles give access to.
import { encode } from '../lib/bytes.js';
import { call } from '../lib/api.js';
import { button, h } from '../lib/dom.js';
import { allKeys, describe, grant, revoke, roles, users, withPrefix } from '../model/users.js';
import { complain, confirm, form, notify } from '../parts/dialog.js';

const types = { READ: 'read', WRITE: 'write', READWRITE: 'read and write' };

export function usersView(_, { readOnly }, signal) {
  const content = h('div', { class: 'columns' });
  const state = h('p', { class: 'quiet', role: 'status' }, 'Reading…');
  const read = async () => {
    try {
      const [{ enabled }, allUsers, allRoles] = await Promise.all([call('auth/status', {}, { signal }), users(signal), roles(signal)]);
      state.replaceChildren(enabled ? 'Authentication is on: clients have the rights of their users. ' : 'Authentication is off: every client may read and write everything. ',
        !readOnly && button(enabled ? 'Turn it off' : 'Turn it on', () => change(() => toggle(enabled)), { class: 'small' }));
      content.replaceChildren(userList(allUsers, allRoles, readOnly, change), roleList(allRoles, readOnly, change));
    } catch (error) {
      if (error.name !== 'AbortError') state.textContent = error.denied ? 'Only users with the role root may see users and roles.' : error.message;
    }
  };
  // Makes a change and shows what there is then.
  const change = async (work) => {
    try {
      await work();
    } catch (error) {
      complain(error);
    }
    await read();
  };
  read();
  return { element: h('div', { class: 'page' }, h('header', null, h('h1', null, 'Users and roles')), state, content) };
}

async function toggle(enabled) {
  const text = enabled ? 'Every client may then read and write everything.'
    : 'Clients without a login are refused from then on. There must be a user “root” with the role “root”; log in as root afterwards.';
  if (!await confirm({ title: enabled ? 'Turn authentication off?' : 'Turn authentication on?', text, action: enabled ? 'Turn off' : 'Turn on' })) return;
  await call(enabled ? 'auth/disable' : 'auth/enable');
  notify(enabled ? 'Authentication is off.' : 'Authentication is on.');
}

const field = (text, properties) => h('label', null, text, h('input', { type: 'text', autocomplete: 'off', required: true, ...properties }));
const chip = (text, title, remove) =>
  h('span', { class: 'chip' }, text, remove && button('×', remove, { 'aria-label': title, title }));

function userList(all, allRoles, readOnly, change) {
  const add = () => form({
    title: 'New user', action: 'Create',
    body: [field('Name', { name: 'name' }), field('Password', { name: 'password', type: 'password', autocomplete: 'new-password' })],
    submit: (data) => call('auth/user/add', { name: data.get('name'), password: data.get('password') }),
  });
  const password = (name) => form({
    title: `New password for ${name}`, action: 'Change',
    body: field('Password', { name: 'password', type: 'password', autocomplete: 'new-password' }),
    submit: (data) => call('auth/user/changepw', { name, password: data.get('password') }),
  });
  const remove = async (name) =>
    await confirm({ title: `Delete the user ${name}?`, text: 'Their connections are refused from then on.', action: 'Delete' }) && call('auth/user/delete', { name });
  const addRole = ({ name, roles: has }) => {
    const free = allRoles.filter((role) => !has.includes(role.name));
    return h('select', { 'aria-label': `Give ${name} a role`, onchange: (event) => change(() => call('auth/user/grant', { user: name, role: event.target.value })) },
      h('option', { value: '' }, 'add role…'), free.map((role) => h('option', { value: role.name }, role.name)));
  };
  return h('section', null,
    h('header', null, h('h2', null, 'Users'), !readOnly && button('New user', () => change(add), { class: 'small' })),
    !all.length && h('p', { class: 'quiet' }, 'There are no users.'),
    all.map((user) => h('div', { class: 'card' },
      h('h3', null, user.name, !readOnly && h('span', { class: 'actions' }, button('Password', () => change(() => password(user.name)), { class: 'link' }),
        button('Delete', () => change(() => remove(user.name)), { class: 'link' }))),
      h('p', null, user.roles.map((role) => chip(role, `Take the role ${role} from ${user.name}`,
        readOnly ? null : () => change(() => call('auth/user/revoke', { name: user.name, role })))), !readOnly && addRole(user)))));
}

function roleList(all, readOnly, change) {
  const add = () => form({
    title: 'New role', action: 'Create', body: field('Name', { name: 'name' }),
    submit: (data) => call('auth/role/add', { name: data.get('name') }),
  });
  const remove = async (role) =>
    await confirm({ title: `Delete the role ${role}?`, text: 'Users lose what it gives access to.', action: 'Delete' }) && call('auth/role/delete', { role });
  return h('section', null,
    h('header', null, h('h2', null, 'Roles'), !readOnly && button('New role', () => change(add), { class: 'small' })),
    !all.length && h('p', { class: 'quiet' }, 'There are no roles.'),
    all.map((role) => h('div', { class: 'card' },
      h('h3', null, role.name, !readOnly && h('span', { class: 'actions' }, button('Add keys', () => change(() => addKeys(role.name)), { class: 'link' }),
        button('Delete', () => change(() => remove(role.name)), { class: 'link' }))),
      h('ul', null, role.name === 'root' ? h('li', null, 'everything, with users, roles and members')
        : role.permissions.map((permission) => h('li', null, h('span', null, types[permission.type]), ' ', h('code', null, describe(permission)),
          !readOnly && button('×', () => change(() => revoke(role.name, permission)), { class: 'link', title: 'Take away', 'aria-label': `Take ${describe(permission)} away` })))))));
}

function addKeys(role) {
  const ranges = {
    prefix: ['All keys that begin with this', withPrefix],
    key: ['This key', (key) => ({ key, end: '' })],
    from: ['This key and all after it', (key) => ({ key, end: '\0' })],
    all: ['All keys', () => allKeys],
  };
  return form({
    title: `What may ${role} do?`, action: 'Add',
    body: [
      h('label', null, 'Access', h('select', { name: 'type' }, Object.entries(types).map(([type, text]) => h('option', { value: type }, text)))),
      h('label', null, 'Keys', h('select', { name: 'range' }, Object.entries(ranges).map(([name, [text]]) => h('option', { value: name }, text)))),
      field('Key or prefix', { name: 'key', placeholder: '/config/', required: false, spellcheck: 'false' }),
    ],
    submit: (data) => {
      const key = encode(data.get('key'));
      if (!key && data.get('range') !== 'all') throw new Error('Which key or prefix?');
      return grant(role, { type: data.get('type'), ...ranges[data.get('range')][1](key) });
    },
  });
}
