// The changes of a key: any two beside each other, and one click back to an old one.
import { summary } from '../lib/bytes.js';
import { button, h } from '../lib/dom.js';
import { bytes, time } from '../lib/format.js';
import { guessFormat } from '../model/formats.js';
import { history } from '../model/history.js';
import { valueDiff } from './diff_view.js';

const kFirst = 50;

// `restore(change)` writes an old value again; null when nothing may be written.
export function historyView(key, { restore }, signal) {
  const view = h('section', { class: 'history' }, h('p', { class: 'quiet' }, 'Reading…'));
  const read = async (wanted) => {
    try {
      const found = await history({ from: key }, wanted, signal);
      view.replaceChildren(...show(key, found, restore, () => read(4 * wanted)));
    } catch (error) {
      if (error.name !== 'AbortError') view.replaceChildren(h('p', { class: 'problem', role: 'alert' }, error.message));
    }
  };
  read(kFirst);
  return view;
}

const happened = ({ deleted, version }) => (deleted ? 'deleted' : version === 1 ? 'created' : 'changed');

function show(key, { changes, complete }, restore, readMore) {
  if (!changes.length) return [h('p', { class: 'quiet' }, 'There is no history of this key since the last compaction.')];
  const chosen = { old: Math.min(1, changes.length - 1), new: 0 };
  const recorded = changes.some(({ at }) => at);
  const compared = h('div');
  const compare = () => {
    const sides = [changes[chosen.old], changes[chosen.new]];
    const values = sides.map((change) => (change.deleted ? '' : change.value));
    compared.replaceChildren(valueDiff(values, guessFormat(key, values[1] || values[0]), sides.map((change) => `Revision ${change.changed}`)));
  };
  const pick = (side, i) => h('input', { type: 'radio', name: side, checked: chosen[side] === i,
    'aria-label': `${side === 'old' ? 'Left' : 'Right'} side: revision ${changes[i].changed}`,
    onchange: () => {
      chosen[side] = i;
      compare();
    } });
  const row = (change, i) => h('tr', null,
    h('td', { class: 'picks' }, pick('old', i), pick('new', i)),
    h('td', { class: 'number' }, change.changed),
    h('td', { class: `what ${happened(change)}` }, happened(change)),
    recorded && h('td', { class: 'time' }, change.at ? time(change.at) : ''),
    recorded && h('td', { class: 'author' }, change.author),
    h('td', { class: 'fill' }, h('code', null, change.deleted ? '' : summary(change.value))),
    h('td', { class: 'number size' }, change.deleted ? '' : bytes(change.value.length)),
    h('td', { class: 'restore' }, restore && i > 0 && !change.deleted && button('Restore', () => restore(change), { class: 'small' })));
  compare();
  return [
    compared,
    h('table', null,
      h('thead', null, h('tr', null, h('th', null, 'Compare'), h('th', { class: 'number' }, 'Revision'), h('th', null, 'What'),
        recorded && h('th', null, 'Time'), recorded && h('th', null, 'By'),
        h('th', null, 'Value'), h('th', { class: 'number size' }, 'Size'), h('th'))),
      h('tbody', null, changes.map(row))),
    !complete && button('Older changes', readMore),
  ].filter(Boolean);
}
