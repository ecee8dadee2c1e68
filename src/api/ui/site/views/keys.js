// The keys: a tree or a search on the left, the chosen key or folder on the right.
import { decode, encode, fromAddress, label, toAddress } from '../lib/bytes.js';
import { button, h, icon } from '../lib/dom.js';
import { call } from '../lib/api.js';
import { readableRanges } from '../model/access.js';
import { foldersAbove, rootAt } from '../model/children.js';
import { save } from '../model/kv.js';
import { complain, form } from '../parts/dialog.js';
import { exportButtons } from '../parts/export.js';
import { Tree } from '../parts/tree.js';
import { folderView } from './folder.js';
import { KeyView } from './key.js';
import { SearchPane } from './search.js';

export function keysView(place, { readOnly }, signal) {
  const filter = h('input', { type: 'search', placeholder: 'Filter by prefix', title: 'Press / to come here', 'aria-label': 'Filter by prefix',
    autocomplete: 'off', spellcheck: 'false', class: 'filter' });
  const detail = h('div', { class: 'detail' });
  const marks = h('div', { class: 'marks', hidden: true });
  const tree = new Tree({
    open: (item) => {
      location.hash = `#/${item.folder ? 'folder' : 'keys'}/${toAddress(item.key)}`;
    },
    marksChanged: (items) => {
      marks.hidden = !items.length;
      if (items.length) marks.replaceChildren(h('span', null, `${items.length} marked`),
        ...exportButtons(withoutDoubles(items), signal), button('Clear', () => tree.unmark()));
    },
  });

  const problem = h('p', { class: 'problem', role: 'alert' });
  const showTree = async () => {
    problem.textContent = '';
    const typed = filter.value;
    try {
      const ranges = await readableRanges(encode(typed), signal);
      if (typed === filter.value) await tree.show(ranges.map(treeItem));
    } catch (error) {
      if (typed !== filter.value) return;
      tree.clear();
      problem.textContent = error.message;
    }
  };
  // Lists are made anew once nothing is typed for a moment.
  let timer;
  filter.addEventListener('input', () => {
    clearTimeout(timer);
    timer = setTimeout(showTree, 200);
  });
  filter.addEventListener('keydown', (event) => {
    if (event.key !== 'ArrowDown' && event.key !== 'Enter') return;
    event.preventDefault();
    tree.focus();
  });

  const search = new SearchPane(() => encode(filter.value), signal);
  const browse = h('div', { class: 'pane' }, problem, tree.element, marks);
  const pane = h('div', { class: 'pane' }, browse);
  const modes = [['Browse', browse], ['Search', search.element]].map(([name, element]) =>
    button(name, () => {
      pane.replaceChildren(element);
      for (const mode of modes) mode.setAttribute('aria-pressed', mode.textContent === name);
      if (element === search.element) search.focus();
    }, { 'aria-pressed': String(name === 'Browse') }));

  const create = async (prefix) => {
    const key = await askForKey(prefix);
    if (key === undefined) return;
    await tree.reload();
    location.hash = `#/keys/${toAddress(key)}`;
  };

  let shown = new AbortController();
  const show = async ([kind, address = '']) => {
    shown.abort();
    shown = new AbortController();
    signal.addEventListener('abort', () => shown.abort(), { once: true });
    const key = fromAddress(address);
    const isFolder = kind === 'folder' || key === '';
    const changed = () => tree.reload().catch(complain);
    detail.replaceChildren(
      h('a', { class: 'back', href: '#/keys/' }, icon('back'), 'Keys'),
      isFolder ? folderView(key, { readOnly, create, changed }, shown.signal) : new KeyView(key, { readOnly, changed }, shown.signal).element);
    view.classList.toggle('chosen', key !== '');
    await ready;
    if (key !== '') await tree.select(key, isFolder);
  };

  const view = h('div', { class: 'keys' },
    h('aside', null,
      h('div', { class: 'bar' }, h('div', { class: 'tabs', role: 'group', 'aria-label': 'Way to find keys' }, modes),
        h('button', { type: 'button', class: 'plain', title: 'Read the keys again', 'aria-label': 'Read the keys again',
          onclick: () => (problem.textContent ? showTree() : tree.reload().catch(complain)) }, icon('refresh')),
        !readOnly && h('button', { type: 'button', class: 'plain', title: 'New key', 'aria-label': 'New key', onclick: () => create('') }, icon('plus'))),
      filter, pane),
    detail);
  const ready = showTree();
  show(place).catch(complain);
  return { element: view, move: (next) => show(next).catch(complain) };
}

const treeItem = ({ from, end }) => (end === `${from}\0` && from ? { folder: false, key: from } : { ...rootAt(from), end });

// What lies in a marked folder is exported once, even if it is marked too. The file is in the order of the keys.
const withoutDoubles = (items) =>
  items.filter((item) => !items.some((other) => other.folder && other !== item && foldersAbove(item.key).includes(other.key)))
    .map((item) => (item.folder ? item : { from: item.key }))
    .sort((a, b) => (a.from < b.from ? -1 : 1));

function askForKey(prefix) {
  return form({
    title: 'New key',
    action: 'Create',
    body: [
      h('label', null, 'Key', h('input', { type: 'text', name: 'key', value: decode(prefix) ?? '', required: true, spellcheck: 'false', autocomplete: 'off' })),
      h('label', null, 'Value', h('textarea', { name: 'value', rows: 6, spellcheck: 'false' })),
      h('label', null, 'Deleted after', h('span', { class: 'unit' }, h('input', { type: 'number', name: 'ttl', min: 1, placeholder: 'never' }), 'seconds')),
    ],
    submit: async (data) => {
      const key = encode(data.get('key'));
      const ttl = Number(data.get('ttl'));
      const lease = ttl ? (await call('lease/grant', { TTL: ttl })).ID : undefined;
      const { done } = await save(key, encode(data.get('value').replaceAll('\r\n', '\n')), 0, lease);
      if (done) return key;
      if (lease) await call('lease/revoke', { ID: lease });
      throw new Error(`${label(key)} exists already`);
    },
  });
}
