// Keys as a tree (https://www.w3.org/WAI/ARIA/apg/patterns/treeview/). Each row is a folder, a key, or "more"; the rows
// below an open folder follow it.
import { label } from '../lib/bytes.js';
import { h, icon } from '../lib/dom.js';
import { grouped } from '../lib/format.js';
import { readChildren } from '../model/children.js';
import { counts } from '../model/kv.js';
import { complain } from './dialog.js';

const kPage = 200;  // rows that are read at a time

export class Tree {
  #nodes = new Map();  // by row
  #root = [];
  #reading = new AbortController();
  #open;
  #current = null;  // what select() was last called with
  #marksChanged;

  // `open(item)` is called for a folder or key that is chosen, `marksChanged(items)` with all that are marked.
  constructor({ open, marksChanged }) {
    this.#open = open;
    this.#marksChanged = marksChanged;
    this.element = h('div', { class: 'tree', role: 'tree', 'aria-label': 'Keys', 'aria-multiselectable': 'true',
      onkeydown: (event) => this.#key(event), onclick: (event) => this.#click(event) });
  }

  clear() {
    this.#reading.abort();
    this.#reading = new AbortController();
    this.#nodes.clear();
    this.element.replaceChildren();
    this.#root = [];
    this.#tellMarks();
  }

  // Shows the keys of several ranges: one, except for users who may not read everything.
  async show(roots) {
    this.clear();
    this.#root = roots;
    const { signal } = this.#reading;
    const [only] = roots;
    if (roots.length === 1 && only.folder) await this.#read({ item: only, depth: 0, row: null }, only.from);
    else roots.forEach((item) => this.element.append(this.#row(item, 1, label(item.key))));
    if (signal.aborted) return;  // other keys are shown now
    if (!this.element.childElementCount) this.element.append(h('p', { class: 'quiet' }, 'No keys.'));
    this.#focusable(this.element.querySelector('[role=treeitem]'));
  }

  // The same ranges anew, with the same folders open.
  async reload() {
    const open = new Set(this.#all().filter((node) => node.open).map((node) => node.item.key));
    const scrolled = this.element.scrollTop;
    await this.show(this.#root);
    // Rows are added while we go through them.
    for (let row = this.element.firstElementChild; row; row = row.nextElementSibling) {
      const node = this.#nodes.get(row);
      if (node?.item.folder && open.has(node.item.key)) await this.#expand(node);
    }
    this.element.scrollTop = scrolled;
    if (this.#current) await this.select(...this.#current);
  }

  // Opens the folders above a key, as far as they are in the tree, and marks its row as the current one.
  async select(key, folder) {
    this.#current = [key, folder];
    const isAbove = (node) => node.item.folder && key.startsWith(node.item.key) && node.item.key !== key;
    for (const row of this.element.children) {
      const node = this.#nodes.get(row);
      if (node && isAbove(node) && !node.open) await this.#expand(node);
    }
    for (const node of this.#all()) {
      const current = node.item.key === key && node.item.folder === folder;
      if (current && node.row.getAttribute('aria-current') !== 'true') node.row.scrollIntoView({ block: 'nearest' });
      node.row.setAttribute('aria-current', current);
      if (current) this.#focusable(node.row);
    }
  }

  unmark() {
    for (const node of this.#all()) node.row.setAttribute('aria-selected', 'false');
    this.#tellMarks();
  }

  focus() {
    this.element.querySelector('[tabindex="0"]')?.focus();
  }

  #all() {
    return [...this.#nodes.values()];
  }

  #row(item, depth, name) {
    const row = h('div', { class: item.folder ? 'folder' : 'key', role: 'treeitem', tabindex: -1, 'aria-level': depth,
      'aria-expanded': item.folder ? 'false' : null, 'aria-selected': 'false' },
    item.folder && icon('chevron'), h('span', { class: 'name' }, name), h('span', { class: 'count' }),
    h('span', { class: 'mark', title: 'Mark (Space)' }));
    row.style.setProperty('--depth', depth);
    this.#nodes.set(row, { item, depth, row, open: false });
    return row;
  }

  // Reads a page of a folder's children, and puts them behind `after`: the folder's row, or the row "more".
  async #read(parent, from, after = parent.row) {
    const { signal } = this.#reading;
    const base = parent.item.base ?? parent.item.key;
    try {
      const { children, next } = await readChildren({ base, from, end: parent.item.end }, kPage, signal);
      const rows = children.map((child) => this.#row(child, parent.depth + 1, label(child.key.slice(base.length)) || '(the folder’s own key)'));
      if (next !== null) rows.push(this.#moreRow(parent, next));
      if (after) after.after(...rows);
      else this.element.append(...rows);
      const folders = rows.filter((row) => this.#nodes.get(row)?.item.folder);
      const found = await counts(folders.map((row) => this.#nodes.get(row).item), signal);
      found.forEach((count, i) => {
        folders[i].querySelector('.count').textContent = grouped(count);
      });
    } catch (error) {
      if (error.name === 'AbortError') return;
      if (!parent.row) throw error;
      complain(error);
    }
  }

  #moreRow(parent, next) {
    const row = h('div', { class: 'more', role: 'treeitem', tabindex: -1, 'aria-level': parent.depth + 1 }, icon('more'), 'More');
    row.style.setProperty('--depth', parent.depth + 1);
    row.more = async () => {
      row.more = null;
      const before = row.previousElementSibling;
      await this.#read(parent, next, row);
      row.remove();
      before.nextElementSibling?.focus();
    };
    return row;
  }

  async #expand(node) {
    node.open = true;
    node.row.setAttribute('aria-expanded', 'true');
    await this.#read(node, node.item.from);
  }

  #collapse(node) {
    node.open = false;
    node.row.setAttribute('aria-expanded', 'false');
    for (let row = node.row.nextElementSibling; row && Number(row.ariaLevel) > node.depth; row = node.row.nextElementSibling) {
      this.#nodes.delete(row);
      row.remove();
    }
  }

  #toggle(node) {
    return node.open ? this.#collapse(node) : this.#expand(node);
  }

  #toggleMark(node) {
    node.row.setAttribute('aria-selected', node.row.getAttribute('aria-selected') !== 'true');
    this.#tellMarks();
  }

  #tellMarks() {
    const marked = this.#all().filter((node) => node.row.getAttribute('aria-selected') === 'true').map((node) => node.item);
    this.element.classList.toggle('marking', marked.length > 0);
    this.#marksChanged(marked);
  }

  #focusable(row) {
    if (!row) return;
    this.element.querySelectorAll('[tabindex="0"]').forEach((other) => other.setAttribute('tabindex', -1));
    row.setAttribute('tabindex', 0);
  }

  #click(event) {
    const row = event.target.closest('[role=treeitem]');
    if (!row) return;
    this.#focusable(row);
    row.focus({ preventScroll: true });
    const node = this.#nodes.get(row);
    if (!node) row.more?.();
    else if (event.target.closest('.mark') || event.ctrlKey || event.metaKey) this.#toggleMark(node);
    else if (event.target.closest('.icon')) this.#toggle(node);
    else this.#choose(node);
  }

  #choose(node) {
    if (node.item.folder && !node.open) this.#expand(node);
    this.#open(node.item);
  }

  #key(event) {
    const row = event.target.closest('[role=treeitem]');
    if (!row || event.ctrlKey || event.metaKey || event.altKey) return;
    const node = this.#nodes.get(row);
    const go = (to) => {
      if (!to) return;
      this.#focusable(to);
      to.focus();
    };
    const above = () => {
      let at = row.previousElementSibling;
      while (at && Number(at.ariaLevel) >= Number(row.ariaLevel)) at = at.previousElementSibling;
      return at;
    };
    const keys = {
      ArrowDown: () => go(row.nextElementSibling),
      ArrowUp: () => go(row.previousElementSibling),
      Home: () => go(this.element.firstElementChild),
      End: () => go(this.element.lastElementChild),
      ArrowRight: () => (node?.item.folder && !node.open ? this.#expand(node) : go(row.nextElementSibling)),
      ArrowLeft: () => (node?.open ? this.#collapse(node) : go(above())),
      Enter: () => (node ? this.#choose(node) : row.more?.()),
      ' ': () => node && this.#toggleMark(node),
    };
    if (!keys[event.key]) return;
    event.preventDefault();
    keys[event.key]();
  }
}
