// Changes as they happen, of all keys or those with a prefix.
import { encode, fromAddress, label, summary, toAddress, decode } from '../lib/bytes.js';
import { button, h } from '../lib/dom.js';
import { grouped, time } from '../lib/format.js';
import { contains, readableRanges } from '../model/access.js';
import { guessFormat } from '../model/formats.js';
import { history } from '../model/history.js';
import { get } from '../model/kv.js';
import { follow } from '../model/watch.js';
import { notify } from '../parts/dialog.js';
import { valueDiff } from '../parts/diff_view.js';

const kMostRows = 300;
const kPastRows = 50;

const newestFirst = (a, b) => b.changed - a.changed;

export function changesView([, address = ''], _, signal) {
  const prefix = h('input', { type: 'search', class: 'filter', placeholder: 'All keys; or those that begin with…', 'aria-label': 'Prefix',
    value: decode(fromAddress(address)) ?? '', autocomplete: 'off', spellcheck: 'false' });
  const state = h('span', { class: 'state', role: 'status' });
  const rows = h('tbody');
  const quiet = h('p', { class: 'quiet' }, 'Waiting for a change…');
  let waiting = [];  // while paused, or until the next frame
  let paused = false;
  let total = 0;
  let recorded;  // whether the cluster knows who makes the changes; undefined until there is one
  let ranges = [];
  let following = new AbortController();

  // Events don't say who made them, so that is asked for, once for all that arrived together.
  const nameAuthors = async (shown) => {
    const changed = ranges.filter((range) => shown.some(({ key }) => contains(range, key)));
    const { changes } = await pastOf(changed, kMostRows, following.signal, { keys_only: true });
    recorded = changes.length ? changes.some(({ at }) => at) : recorded;
    const authors = new Map(changes.map((change) => [`${change.changed} ${change.key}`, change.author]));
    for (const change of shown) change.cell.textContent = authors.get(`${change.changed} ${change.key}`) ?? '';
  };
  const draw = () => {
    if (paused || !waiting.length) return;
    quiet.hidden = true;
    rows.prepend(...[...waiting].reverse().sort(newestFirst).flatMap(row));
    if (recorded !== false) nameAuthors(waiting);
    waiting = [];
    while (rows.childElementCount > 2 * kMostRows) rows.lastElementChild.remove();
  };
  const tell = ({ live, error, lost }) => {
    if (lost) notify('Some changes were compacted before they were read.', { bad: true });
    state.classList.toggle('live', live);
    quiet.hidden = !live || rows.childElementCount > 0;
    state.textContent = live ? 'Live' : lost ? 'Some changes were compacted before they were read' : `Not connected: ${error.message}`;
  };
  const begin = async () => {
    following.abort();
    const mine = new AbortController();
    following = mine;
    signal.addEventListener('abort', () => mine.abort(), { once: true });
    const readable = await readableRanges(encode(prefix.value), mine.signal).catch((error) => {
      if (!mine.signal.aborted) tell({ live: false, error });
    });
    if (!readable) return;
    // What happened before the page was opened. Without it, the page shows what happens from now on.
    const past = await pastOf(readable, kPastRows, mine.signal);
    if (mine.signal.aborted) return;
    ranges = readable;
    if (past.changes.length) recorded = past.changes.some(({ at }) => at);
    rows.append(...past.changes.slice(0, kPastRows).flatMap(row));
    quiet.hidden = rows.childElementCount > 0;
    follow(past.ranges, {
      previous: true,
      take: (events) => {
        if (!waiting.length) requestAnimationFrame(draw);
        waiting = [...waiting, ...events.map((event) => ({ at: new Date(), live: true, ...event }))].slice(-kMostRows);
        total += events.length;
        state.textContent = `${paused ? 'Paused' : 'Live'} · ${grouped(total)}`;
      },
      tell,
    }, mine.signal);
  };
  prefix.addEventListener('change', () => {
    rows.replaceChildren();
    total = 0;
    begin();
  });
  const pause = button('Pause', () => {
    paused = !paused;
    pause.textContent = paused ? 'Go on' : 'Pause';
    state.classList.toggle('live', !paused);
    draw();
  });
  begin();
  return {
    element: h('div', { class: 'page' },
      h('header', null, h('h1', null, 'Live changes'), state, h('div', { class: 'actions' }, prefix, pause, button('Clear', () => rows.replaceChildren()))),
      h('table', { class: 'changes' }, h('thead', null, h('tr', null, h('th', { class: 'optional' }, 'Time'), h('th', { class: 'number' }, 'Revision'),
        h('th', null, 'What'), h('th', { class: 'optional' }, 'By'), h('th', null, 'Key'), h('th', null, 'Value'))), rows),
      quiet),
  };
}

// The last changes of each range, and the ranges with the `next` revision to follow. One that can't be read has none.
async function pastOf(ranges, wanted, signal, options) {
  const found = await Promise.all(ranges.map((range) =>
    history(range, wanted, signal, options).catch(() => ({ changes: [], revision: 0 }))));
  return {
    changes: found.flatMap(({ changes }) => changes).sort(newestFirst),
    ranges: found.map(({ revision }, i) => ({ ...ranges[i], next: revision && revision + 1 })),
  };
}

// A row, and below it the difference to what there was, once it is asked for.
function row(change) {
  const what = change.deleted ? 'deleted' : change.version === 1 ? 'created' : 'changed';
  const more = h('tr', { class: 'more', hidden: true }, h('td', { colspan: 6 }));
  const open = async () => {
    more.hidden = !more.hidden;
    if (more.firstElementChild.childElementCount) return;
    if (change.before === undefined) change.before = await get(change.key, change.changed - 1).catch(() => null);
    const values = [change.before?.value ?? '', change.deleted ? '' : change.value];
    more.firstElementChild.append(valueDiff(values, guessFormat(change.key, values[1] || values[0]), ['Before', `Revision ${change.changed}`]));
  };
  change.cell = h('td', { class: 'optional' }, change.author ?? '');
  return [
    h('tr', { class: change.live ? 'new' : '' },
      h('td', { class: 'optional time' }, change.at ? time(change.at) : ''),
      h('td', { class: 'number' }, change.changed),
      h('td', null, button(what, open, { class: `link what ${what}`, title: 'What is different?' })),
      change.cell,
      h('td', null, h('a', { class: 'name', href: `#/keys/${toAddress(change.key)}` }, label(change.key))),
      h('td', { class: 'fill' }, h('code', null, change.deleted ? '' : summary(change.value)))),
    more,
  ];
}
