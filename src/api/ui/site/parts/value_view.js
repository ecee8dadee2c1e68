// A value to read, in the format that fits it or another one.
import { button, h } from '../lib/dom.js';
import { bytes } from '../lib/format.js';
import { jsonParts } from '../lib/json_text.js';
import { decode } from '../lib/bytes.js';
import { formats, formatsFor } from '../model/formats.js';

const kShownAtOnce = 200000;  // more than that makes browsers slow
const kColoured = 50000;

// `choose(format)` is called when another format is wanted.
export function valueView(kv, format, choose) {
  return h('section', { class: 'value' },
    h('div', { class: 'bar' },
      h('div', { class: 'tabs', role: 'group', 'aria-label': 'Format' }, formatsFor(kv.value).map((name) =>
        button(formats[name].name, () => choose(name), { 'aria-pressed': String(name === format) }))),
      h('span', { class: 'quiet end' }, bytes(kv.value.length))),
    content(kv, format));
}

// A browser takes a minute to lay out a long line of combining marks, or of letters in both directions. In boxes it is
// quick, and a copy of it still has no added line breaks.
function inPieces(text) {
  return text.split(/(?<=^|\n)([^\n]{2000,})/).flatMap((part, i) =>
    (i % 2 && /[^\x00-\x7f]/.test(part) ? part.match(/[^]{1,2000}/gu).map((piece) => h('span', { class: 'piece' }, piece)) : [part]));
}

function content(kv, format) {
  if (!kv.value.length) return h('p', { class: 'quiet' }, 'The value is empty.');
  const box = h('pre', { class: format, tabindex: 0 });
  if (format === 'json' && kv.value.length < kColoured) {
    for (const [kind, text] of jsonParts(decode(kv.value))) {
      box.append(kind === 'space' || kind === 'mark' ? text : h('span', { class: `json-${kind}` }, inPieces(text)));
    }
    return box;
  }
  const text = formats[format].show(kv.value);
  box.append(...inPieces(text.slice(0, kShownAtOnce)));
  if (text.length <= kShownAtOnce) return box;
  const rest = button('Show the rest', () => {
    box.replaceChildren(...inPieces(text));
    rest.remove();
  });
  return [box, rest];
}
