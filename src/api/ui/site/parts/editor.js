// Edits a value: text, then a look at the difference, then a write that is refused if the key has changed meanwhile.
import { button, h } from '../lib/dom.js';
import { formats } from '../model/formats.js';
import { save } from '../model/kv.js';
import { valueDiff } from './diff_view.js';

// Whether there is a text that leaving the page would lose.
export const draft = { unsaved: false };

// `kv` is what there was when editing began; a key that does not exist yet has `changed` 0. `done(revision)` is called
// after the write, `cancel()` when nothing is to be written.
export class Editor {
  #kv;
  #base;   // the version that may be replaced
  #bytes;  // what was edited so far, when the format changes
  #format;
  #done;
  #cancel;
  #text = h('textarea', { spellcheck: 'false', autocapitalize: 'off', 'aria-label': 'Value',
    oninput: () => {
      draft.unsaved = true;
      this.#check();
    },
    onkeydown: (event) => this.#key(event) });
  #problem = h('p', { class: 'problem end', role: 'status' });
  #review = button('Review', () => this.#showReview(), { class: 'primary', title: 'Ctrl+Enter' });

  constructor(kv, format, { done, cancel }) {
    this.#kv = kv;
    this.#base = kv;
    this.#bytes = kv.value;
    this.#done = (revision) => {
      draft.unsaved = false;
      done(revision);
    };
    this.#cancel = () => {
      draft.unsaved = false;
      cancel();
    };
    this.element = h('section', { class: 'editor' });
    this.#edit(formats[format].open(kv.value) === null ? 'bytes' : format);
  }

  focus() {
    this.#text.focus();
  }

  #edit(format) {
    this.#format = format;
    this.#text.value = formats[format].open(this.#bytes);
    this.#showText();
  }

  #showText() {
    const possible = Object.keys(formats).filter((name) => formats[name].open(this.#bytes) !== null);
    this.element.replaceChildren(
      h('div', { class: 'bar' },
        h('div', { class: 'tabs', role: 'group', 'aria-label': 'Format' }, possible.map((name) =>
          button(formats[name].name, () => this.#change(name), { 'aria-pressed': String(name === this.#format) }))),
        this.#problem),
      this.#text,
      h('footer', null, button('Cancel', this.#cancel), this.#review));
    this.#check();
    this.#text.focus();
  }

  // A text that is not valid in its format stays as it is, and can be saved as plain text.
  #change(format) {
    const valid = formats[this.#format].check(this.#text.value) === null;
    if (!valid && this.#format === 'bytes') return;
    this.#bytes = formats[valid ? this.#format : 'text'].close(this.#text.value, this.#kv.value);
    this.#edit(format);
  }

  #value() {
    return formats[this.#format].close(this.#text.value, this.#kv.value);
  }

  #check() {
    const problem = formats[this.#format].check(this.#text.value);
    this.#problem.textContent = problem ?? (this.#format === 'text' ? '' : `Valid ${formats[this.#format].name}`);
    this.#problem.classList.toggle('good', !problem);
    this.#review.disabled = problem !== null;
    return problem === null;
  }

  #key(event) {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) {
      event.preventDefault();  // or the same key press reaches Save, which gets the focus
      this.#showReview();
    }
    if (event.key === 'Escape' && !draft.unsaved) this.#cancel();
  }

  // The difference to what would be replaced.
  #showReview(conflict) {
    if (!this.#check()) return;
    const value = this.#value();
    const old = this.#base?.value ?? '';
    const write = button(conflict ? 'Replace it with yours' : 'Save', () => this.#save(value, write),
      { class: 'primary', onkeydown: (event) => event.key === 'Enter' && event.repeat && event.preventDefault() });
    const exists = this.#base !== null && this.#base.changed > 0;
    const unchanged = exists && value === old;
    write.disabled = unchanged;
    const before = exists ? `Revision ${this.#base.changed}` : 'No such key';
    this.element.replaceChildren(
      conflict ? h('p', { class: 'warning', role: 'alert' }, conflict) : '',
      valueDiff([old, value], this.#format, [before, 'Yours']),
      h('footer', null, button('Back to the text', () => this.#showText()), write));
    (unchanged ? this.element.querySelector('footer button') : write).focus();
  }

  async #save(value, write) {
    write.disabled = true;
    try {
      const { done, revision, current } = await save(this.#kv.key, value, this.#base?.changed ?? 0);
      if (done) return this.#done(revision);
      this.#base = current;
      this.#showReview(current
        ? `Another client has changed this key meanwhile, at revision ${current.changed}. Nothing was written.`
        : 'Another client has deleted this key meanwhile. Nothing was written.');
    } catch (error) {
      write.disabled = false;
      write.focus();
      write.after(h('p', { class: 'problem', role: 'alert' }, error.message));
    }
  }
}
