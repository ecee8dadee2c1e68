// A folder, or all that begins with a prefix: how many keys it has, and what can be done with them.
import { label, summary, toAddress } from '../lib/bytes.js';
import { button, h } from '../lib/dom.js';
import { count } from '../lib/format.js';
import { folderAt } from '../model/children.js';
import { counts, range, removeRange } from '../model/kv.js';
import { complain, confirm, notify } from '../parts/dialog.js';
import { exportButtons } from '../parts/export.js';
import { path } from './key.js';

// `create(prefix)` asks for a new key; `changed()` is called when keys were deleted here.
export function folderView(prefix, { readOnly, create, changed }, signal) {
  const folder = folderAt(prefix);
  const size = h('p', { class: 'quiet' }, '…');
  const actions = h('div', { class: 'actions' });
  const remove = async (keys) => {
    const name = label(prefix) || 'everything';
    const sure = await confirm({ title: `Delete ${count(keys, 'key')}?`, text: `All keys that begin with ${name} are deleted. This can’t be undone.`,
      action: `Delete ${count(keys, 'key')}`, typed: name });
    if (!sure) return;
    try {
      notify(`${count(await removeRange(folder), 'key')} deleted.`);
      changed();
    } catch (error) {
      complain(error);
    }
  };
  counts([folder], signal).then(([keys]) => {
    size.textContent = prefix ? `${count(keys, 'key')} in this folder` : `${count(keys, 'key')} in all`;
    actions.replaceChildren(
      h('a', { class: 'button', href: `#/changes/${toAddress(prefix)}` }, 'Live changes'),
      ...exportButtons([folder], signal),
      !readOnly && keys && prefix ? button('Delete all', () => remove(keys)) : '',
      !readOnly ? button('New key', () => create(prefix), { class: 'primary' }) : '');
  }, (error) => {
    if (error.name === 'AbortError') return;
    size.textContent = error.denied ? 'You may not read all of these keys. Those that you may read are in the list.' : error.message;
  });
  const first = h('div');
  // The answer to counts() tells why, if this fails.
  firstKeys(folder, signal).then((rows) => first.append(...rows), () => {});
  return h('article', null, h('header', null, prefix ? path(prefix) : h('h1', { class: 'path' }, 'All keys'), actions), size, first);
}

// A table of the first keys with their values, as many as are read quickly.
async function firstKeys(folder, signal) {
  const kMostRows = 50;
  const kMostBytes = 1 << 20;
  const rows = [];
  let size = 0;
  for (let from = folder.from; rows.length < kMostRows && size < kMostBytes; ) {
    const page = await range({ from, end: folder.end, limit: 10 }, signal);
    for (const kv of page.keys) {
      size += kv.value.length;
      rows.push(h('tr', null, h('td', null, h('a', { class: 'name', href: `#/keys/${toAddress(kv.key)}` }, label(kv.key.slice(folder.key.length)) || label(kv.key))),
        h('td', { class: 'fill' }, h('code', null, summary(kv.value))), h('td', { class: 'number optional' }, kv.changed)));
    }
    if (!page.more) break;
    from = `${page.keys.at(-1).key}\0`;
  }
  if (!rows.length) return [];
  return [h('table', null, h('thead', null, h('tr', null, h('th', null, 'Key'), h('th', null, 'Value'), h('th', { class: 'number optional' }, 'Revision'))), h('tbody', null, rows))];
}
