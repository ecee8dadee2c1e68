// The frame around the views: who is logged in, and which view the address names.
import { call, session, settings, whyNoLeader } from './lib/api.js';
import { button, h, icon } from './lib/dom.js';
import { confirm, form } from './parts/dialog.js';
import { draft } from './parts/editor.js';
import { changesView } from './views/changes.js';
import { clusterView } from './views/cluster.js';
import { keysView } from './views/keys.js';
import { leasesView } from './views/leases.js';
import { locksView } from './views/locks.js';
import { loginView } from './views/login.js';
import { usersView } from './views/users.js';

// By the first word of the address. A view gets the address's words, what may be done, and a signal that ends what it has
// under way. It returns its element, and `move` if it can go to another address of its own.
const views = {
  keys: ['Keys', keysView],
  folder: [null, keysView],
  changes: ['Changes', changesView],
  leases: ['Leases', leasesView],
  locks: ['Locks', locksView],
  cluster: ['Cluster', clusterView],
  users: ['Users', usersView],
};

const main = h('main');
const nav = h('nav', { 'aria-label': 'Views' }, Object.entries(views).filter(([, [title]]) => title).map(([name, [title]]) =>
  h('a', { href: `#/${name}/` }, title)));
const who = h('span', { class: 'who' });
let rights = { readOnly: true };
let shown = { view: null, end: new AbortController() };

function show() {
  const [, name = 'keys', ...rest] = location.hash.match(/^#\/([a-z]+)\/?(.*)$/) ?? [];
  const [title, view] = Object.hasOwn(views, name) ? views[name] : views.keys;
  for (const link of nav.children) {
    const current = link.hash === `#/${title ? name : 'keys'}/`;
    if (current) {
      link.setAttribute('aria-current', 'page');
      link.scrollIntoView({ block: 'nearest', inline: 'nearest' });
    } else {
      link.removeAttribute('aria-current');
    }
  }
  if (shown.view === view && shown.move) return shown.move([name, ...rest]);
  leave();
  const end = new AbortController();
  shown = { view, end, ...view([name, ...rest], rights, end.signal) };
  main.replaceChildren(shown.element);
}

async function go(from) {
  if (main.querySelector('.login')) return;
  const question = { title: 'Leave without saving?', text: 'What you have written here is lost then.', action: 'Leave' };
  if (draft.unsaved && !await confirm(question)) {
    history.replaceState(null, '', from);
    return;
  }
  draft.unsaved = false;
  show();
}

function leave() {
  shown.end.abort();
  shown = { view: null, end: new AbortController() };
}

function logIn(reason) {
  draft.unsaved = false;
  session.end();
  leave();
  who.replaceChildren();
  document.querySelectorAll('dialog').forEach((dialog) => dialog.close());
  main.replaceChildren(loginView(reason, begin));
  main.querySelector('input').focus();
}

// Without a leader, the member can't say whether a login is needed. The page says why, and shows what the member knows.
async function waitForLeader() {
  const outage = h('p', { class: 'warning outage', role: 'alert' });
  for (let why; (why = await whyNoLeader()); ) {
    outage.textContent = `There is no leader: ${why}.`;
    if (!outage.isConnected) {
      main.before(outage);
      show();
    }
    await new Promise((resolve) => {
      setTimeout(resolve, 1000);
    });
  }
  outage.remove();
  leave();
}

async function begin() {
  const { enabled = false } = await call('auth/status');
  if (enabled && !session.user) return logIn('');
  if (!enabled) session.end();
  who.replaceChildren(...(enabled ? [session.user, button('Log out', () => logIn(''), { class: 'link' })] : []));
  show();
}

const themes = { auto: 'Colours: as the system', light: 'Colours: light', dark: 'Colours: dark' };
function themeButton() {
  const names = Object.keys(themes);
  const choose = (theme) => {
    document.documentElement.dataset.theme = theme;
    localStorage.setItem('kvd-theme', theme);
    element.replaceChildren(icon({ auto: 'auto', light: 'sun', dark: 'moon' }[theme]));
    element.title = themes[theme];
    element.setAttribute('aria-label', themes[theme]);
  };
  const element = h('button', { type: 'button', class: 'plain', onclick: () =>
    choose(names[(names.indexOf(document.documentElement.dataset.theme) + 1) % names.length]) });
  choose(document.documentElement.dataset.theme);
  return element;
}

document.addEventListener('keydown', (event) => {
  const filter = document.querySelector('.filter');
  if (event.key !== '/' || !filter || event.target.matches('input, textarea, select') || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  filter.focus();
  filter.select();
});

// A dialog over the page, so that unsaved text stays.
let asking = false;
async function logInAgain() {
  if (asking) return;
  asking = true;
  const name = session.user;
  await form({
    title: `Log in again as ${name}`,
    action: 'Log in',
    body: h('label', null, 'Password',
      h('input', { type: 'password', name: 'password', autocomplete: 'current-password', required: true })),
    submit: async (data) => {
      const { token } = await call('auth/authenticate', { name, password: data.get('password') });
      session.begin(name, token);
    },
  });
  asking = false;
}

session.onRefused = (error) => {
  if (main.querySelector('.login')) return;
  if (session.user && draft.unsaved) logInAgain();
  else logIn(session.user ? `Log in again: ${error.message}` : '');
};

try {
  const { read_only: readOnly, version } = await settings();
  rights = { readOnly };
  document.body.append(
    h('header', { class: 'top' }, h('a', { class: 'brand', href: '#/keys/', title: `kvd ${version}` }, 'kvd'), nav,
      readOnly && h('span', { class: 'badge', title: 'kvd runs with --ui=read-only' }, 'read-only'), who, themeButton()),
    main);
  window.addEventListener('hashchange', (event) => go(event.oldURL));
  window.addEventListener('beforeunload', (event) => draft.unsaved && event.preventDefault());
  await waitForLeader();
  await begin();
} catch (error) {
  main.replaceChildren(h('p', { class: 'problem' }, error.message));
}
