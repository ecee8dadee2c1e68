// Search for a text in keys and values. It reads all of them, so it can be stopped.
import { label, toAddress, visible } from '../lib/bytes.js';
import { button, h } from '../lib/dom.js';
import { count, grouped } from '../lib/format.js';
import { finder, search } from '../model/search.js';

const kMostFound = 500;

export class SearchPane {
  #prefix;  // a function
  #signal;
  #stop = null;
  #text = h('input', { type: 'search', placeholder: 'Text in keys and values', 'aria-label': 'Text in keys and values',
    autocomplete: 'off', spellcheck: 'false' });
  #exact = h('input', { type: 'checkbox' });
  #values = h('input', { type: 'checkbox', checked: true });
  #state = h('p', { class: 'quiet', role: 'status' });
  #found = h('div', { class: 'found' });

  constructor(prefix, signal) {
    this.#prefix = prefix;
    this.#signal = signal;
    signal.addEventListener('abort', () => this.#stop?.abort(), { once: true });
    this.element = h('div', { class: 'search' },
      h('form', { onsubmit: (event) => {
        event.preventDefault();
        this.#run();
      } },
      this.#text,
      h('div', { class: 'bar' }, h('label', null, this.#values, 'Values too'), h('label', null, this.#exact, 'Match case'),
        h('button', { type: 'submit', class: 'small end' }, 'Search'))),
      this.#state, this.#found);
  }

  focus() {
    this.#text.focus();
  }

  async #run() {
    this.#stop?.abort();
    const text = this.#text.value;
    if (!text) return;
    const stop = new AbortController();
    this.#stop = stop;
    const find = finder(text, this.#exact.checked);
    const prefix = this.#prefix();
    let found = 0;
    this.#found.replaceChildren();
    const tell = (said, ...more) => this.#state.replaceChildren(said, ...more);
    tell('Searching…');
    const cancel = button('Cancel', () => stop.abort(), { class: 'small' });
    try {
      const pages = search(find, { prefix, values: this.#values.checked }, stop.signal);
      for await (const page of pages) {
        const shown = page.found.slice(0, kMostFound - found);
        found += shown.length;
        this.#found.append(...shown.map((kv) => row(kv, find)));
        const progress = `${count(found, 'match', 'matches')} in ${grouped(page.read)} of ${count(page.total, 'key')}`;
        if (page.done) tell(`${progress}.`);
        else tell(`${progress} `, cancel);
        if (found >= kMostFound) {
          tell(`${progress}. Search for more text, or below a prefix, to see the others.`);
          return;
        }
      }
    } catch (error) {
      if (error.name !== 'AbortError') tell(error.message);
      else if (this.#stop === stop) tell(`Stopped. ${count(found, 'match', 'matches')} so far.`);
    }
  }
}

// The key, and the place in the value that matches.
function row(kv, find) {
  const kBefore = 24;
  const kAfter = 120;
  const match = find(kv.value);
  const part = (begin, end) => visible(match.text.slice(Math.max(begin, 0), end).replace(/\s+/g, ' '));
  return h('a', { href: `#/keys/${toAddress(kv.key)}` }, h('span', { class: 'name' }, label(kv.key)),
    match && h('code', null, match.begin > kBefore && '…', part(match.begin - kBefore, match.begin), h('mark', null, part(match.begin, match.end)),
      part(match.end, match.end + kAfter)));
}
