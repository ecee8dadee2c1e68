// One key: its value, kept up to date; editing; its history.
import { decode, label, toAddress, toHex } from '../lib/bytes.js';
import { button, copy, h } from '../lib/dom.js';
import { hexId } from '../lib/format.js';
import { foldersAbove } from '../model/children.js';
import { formatsFor, guessFormat } from '../model/formats.js';
import { get, range, remove, save } from '../model/kv.js';
import { follow } from '../model/watch.js';
import { complain, confirm, notify } from '../parts/dialog.js';
import { Editor } from '../parts/editor.js';
import { historyView } from '../parts/history_view.js';
import { valueView } from '../parts/value_view.js';

const kMostSteps = 32; // of a path. The first one stands for all folders above it

// The folders above a key or folder, as links, and its own name.
export function path(key) {
  let base = '';
  const steps = foldersAbove(key).slice(-kMostSteps).map((folder) => {
    const step = h('a', { href: `#/folder/${toAddress(folder)}` }, label(folder.slice(base.length)));
    base = folder;
    return step;
  });
  return h('h1', { class: 'path' }, steps, h('span', null, label(key.slice(base.length))));
}

export class KeyView {
  #key;
  #kv = null;
  #format = null;
  #showsHistory = false;
  #reading = new AbortController();  // of the history
  #editing = false;
  #readOnly;
  #changed;
  #signal;
  #facts = h('dl', { class: 'facts' });
  #actions = h('div', { class: 'actions' });
  #news = h('div', { class: 'news', role: 'status' });  // below the value, so that no button moves under the pointer
  #body = h('div');

  // `changed()` is called when there may be a key more or less.
  constructor(key, { readOnly, changed }, signal) {
    this.#key = key;
    this.#readOnly = readOnly;
    this.#changed = changed;
    this.#signal = signal;
    this.element = h('article', null, h('header', null, path(key), this.#actions), this.#facts, this.#body, this.#news);
    this.#start();
  }

  async #start() {
    try {
      const { keys: [kv = null], revision } = await range({ from: this.#key }, this.#signal);
      this.#kv = kv;
      this.#show();
      await follow([{ from: this.#key, next: revision + 1 }], {
        take: (events) => this.#follow(events.at(-1)),
      }, this.#signal);
    } catch (error) {
      if (error.name !== 'AbortError') this.#body.replaceChildren(h('p', { class: 'problem', role: 'alert' }, error.message));
    }
  }

  #follow(event) {
    if (this.#kv && event.changed <= this.#kv.changed) return;
    if (this.#editing) {
      const what = event.deleted ? 'deleted' : 'changed';
      this.#news.replaceChildren(h('p', { class: 'warning' }, `This key was ${what} at revision ${event.changed}, while you are editing.`));
      return;
    }
    this.#set(event.deleted ? null : event);
    this.#facts.classList.add('fresh');
    setTimeout(() => this.#facts.classList.remove('fresh'), 1500);
  }

  #set(kv) {
    const existed = this.#kv !== null;
    this.#kv = kv;
    this.#show();
    if (existed !== (kv !== null)) this.#changed();
  }

  // Drawing replaces all buttons, so the focus goes to the new one of the same name. After editing, that is Edit.
  #show() {
    const focused = this.element.contains(document.activeElement) ? document.activeElement.textContent : null;
    const name = this.#editing ? 'Edit' : focused;
    this.#draw();
    if (name === null || document.activeElement !== document.body) return;
    const same = [...this.#actions.querySelectorAll('button')].find((one) => one.textContent === name);
    (same ?? this.#actions.querySelector('[aria-pressed=true]')).focus({ preventScroll: true });
  }

  #draw() {
    this.#editing = false;
    this.#news.replaceChildren();
    const kv = this.#kv;
    const fact = (name, value) => h('div', null, h('dt', null, name), h('dd', null, value));
    this.#facts.replaceChildren(...(kv ? [
      fact('Revision', kv.changed), fact('Version', kv.version), fact('Created at', kv.created),
      kv.lease !== '0' ? fact('Lease', h('a', { href: `#/leases/${hexId(kv.lease)}` }, hexId(kv.lease))) : '',
    ] : []));
    const tab = (name, history) => button(name, () => {
      this.#showsHistory = history;
      this.#show();
    }, { 'aria-pressed': String(this.#showsHistory === history) });
    this.#actions.replaceChildren(
      h('div', { class: 'tabs', role: 'group', 'aria-label': 'View' }, tab('Value', false), tab('History', true)),
      kv ? button('Copy', () => this.#copy()) : '',
      !this.#readOnly && kv ? button('Delete', () => this.#delete()) : '',
      !this.#readOnly ? button(kv ? 'Edit' : 'Create', () => this.#edit(), { class: 'primary' }) : '');
    this.#reading.abort();
    if (this.#showsHistory) {
      const reading = new AbortController();
      this.#reading = reading;
      this.#signal.addEventListener('abort', () => reading.abort(), { once: true });
      const restore = this.#readOnly ? null : (change) => this.#restore(change);
      this.#body.replaceChildren(historyView(this.#key, { restore }, reading.signal));
    } else if (kv) {
      const show = (format) => {
        this.#format = format;
        this.#body.replaceChildren(valueView(kv, format, show));
      };
      show(formatsFor(kv.value).includes(this.#format) ? this.#format : guessFormat(kv.key, kv.value));
    } else {
      this.#body.replaceChildren(h('p', { class: 'quiet' }, 'There is no such key.'));
    }
  }

  #edit() {
    const kv = this.#kv ?? { key: this.#key, value: '', changed: 0 };
    this.#editing = true;
    this.#actions.replaceChildren();
    const editor = new Editor(kv, this.#format ?? 'text', {
      done: (revision) => {
        notify(`Saved at revision ${revision}.`);
        this.#refresh();
      },
      cancel: () => this.#refresh(),
    });
    this.#body.replaceChildren(editor.element);
    editor.focus();
  }

  async #refresh() {
    try {
      this.#set(await get(this.#key, undefined, this.#signal));
    } catch (error) {
      complain(error);
    }
  }

  async #copy() {
    const { value } = this.#kv;
    await copy(decode(value) ?? toHex(value)).then(() => notify('Copied.'), complain);
  }

  // Makes a change that the server refuses if the key is no longer as it is shown here. Then `told` is said, with `undo`,
  // which gets the new revision.
  async #make(change, told, undo) {
    try {
      const { done, revision, current } = await change;
      if (done) notify(told, undo && { action: 'Undo', run: () => undo(revision) });
      else {
        const what = current ? `changed this key meanwhile, at revision ${current.changed}` : 'deleted this key meanwhile';
        notify(`Another client has ${what}. Nothing was written.`, { bad: true });
      }
      await this.#refresh();
    } catch (error) {
      complain(error);
    }
  }

  async #delete() {
    const { value, changed, lease } = this.#kv;
    if (!await confirm({ title: 'Delete this key?', text: label(this.#key), action: 'Delete' })) return;
    this.#make(remove(this.#key, changed), 'Deleted.', () =>
      this.#make(save(this.#key, value, 0, lease), 'The key is back.'));
  }

  #restore(old) {
    const before = this.#kv;
    this.#make(save(this.#key, old.value, before?.changed ?? 0), `The value of revision ${old.changed} is back.`, (revision) =>
      this.#make(before ? save(this.#key, before.value, revision) : remove(this.#key, revision), 'Undone.'));
  }
}
