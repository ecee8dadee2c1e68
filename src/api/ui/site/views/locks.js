// Locks, elections and semaphores: who has them, and who waits.
import { label, summary, toAddress } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, duration, hexId } from '../lib/format.js';
import { listLeases, queueNames, queues, readLeases } from '../model/leases.js';
import { every } from '../parts/every.js';
import { limitsOf } from './leases.js';

const kMostLeases = 1000;
const kMostNames = 1000;

export function locksView(_, __, signal) {
  const cards = h('div', { class: 'cards' });
  const state = h('p', { class: 'quiet', role: 'status' }, 'Reading…');
  const read = async () => {
    const list = await listLeases(signal);
    const leases = await readLeases(list.leases.slice(0, kMostLeases), signal);
    const left = new Map(leases.map((lease) => [lease.id, lease.left]));
    const names = queueNames(leases);
    const found = await queues(names.slice(0, kMostNames), signal);
    cards.replaceChildren(...found.map((queue) => card(queue, left)));
    const all = list.leases.length;
    const hint = all > kMostLeases ? ` Of ${count(all, 'lease')}, the first ${kMostLeases} were looked at.` : '';
    const more = names.length > kMostNames ? ` Of ${count(names.length, 'name')}, the first ${kMostNames} are shown.` : '';
    state.textContent = `${found.length ? '' : 'There are no locks and no elections.'}${hint}${more} ${limitsOf(list)}`.trim();
  };
  every(3000, read, state, signal);
  return { element: h('div', { class: 'page' }, h('header', null, h('h1', null, 'Locks and elections')), state, cards) };
}

const words = { lock: ['Lock', 'held by'], election: ['Election', 'led by'], semaphore: ['Semaphore', 'held by'] };

function card({ kind, name, permits, holders, waiters, count: places }, left) {
  const [title, by] = words[kind];
  const place = (kv) => h('li', null,
    h('a', { class: 'name', href: `#/keys/${toAddress(kv.key)}` }, kv.value ? summary(kv.value, 60) : `lease ${hexId(kv.lease)}`),
    h('span', { class: 'quiet' }, `revision ${kv.created}`, left.has(kv.lease) && ` · ${duration(left.get(kv.lease))} left`));
  return h('section', { class: 'card' },
    h('h2', null, label(name), h('small', null, permits ? `${title} · ${holders.length} of ${permits}` : title)),
    h('h3', null, by), h('ol', null, holders.map(place)),
    h('h3', null, waiters.length ? `${places - holders.length} waiting` : 'none waiting'), h('ol', null, waiters.slice(0, 10).map(place)));
}
