// Leases: what is deleted when they end, and how long they have left.
import { label, toAddress } from '../lib/bytes.js';
import { button, h } from '../lib/dom.js';
import { count, duration, hexId } from '../lib/format.js';
import { listLeases, readLeases, revokeLease } from '../model/leases.js';
import { complain, confirm } from '../parts/dialog.js';
import { every } from '../parts/every.js';

const kPage = 50;
const kKeysShown = 5;

// What a user must know about a list of leases that is not complete.
export function limitsOf({ partial, cut }) {
  if (!partial) return '';
  return `Only keys that you may read were looked at${cut ? ', and of large ranges only the first' : ''}.`;
}

export function leasesView([, wanted], { readOnly }, signal) {
  const rows = h('tbody');
  const state = h('p', { class: 'quiet', role: 'status' }, 'Reading…');
  const more = button('More', () => {
    shown += kPage;
    read().catch(complain);
  }, { hidden: true });
  let shown = kPage;

  const revoke = async (lease) => {
    const keys = `${lease.partial ? 'At least ' : ''}${count(lease.keys.length, 'key')}`;
    const text = lease.keys.length ? `${keys} attached to it will be deleted.` : 'It has no keys.';
    if (!await confirm({ title: 'End this lease now?', text, action: 'End lease' })) return;
    await revokeLease(lease.id).catch(complain);
    await read();
  };
  const read = async () => {
    const list = await listLeases(signal);
    // A lease that another page links to comes first.
    const all = list.leases.sort((a, b) => (hexId(b.id) === wanted) - (hexId(a.id) === wanted));
    const leases = await readLeases(all.slice(0, shown), signal);
    rows.replaceChildren(...leases.map((lease) => row(lease, hexId(lease.id) === wanted, readOnly ? null : revoke)));
    state.textContent = `${all.length ? count(all.length, 'lease') : 'There are no leases'}. ${limitsOf(list)}`;
    more.hidden = all.length <= shown;
  };
  every(3000, read, state, signal);
  return {
    element: h('div', { class: 'page' }, h('header', null, h('h1', null, 'Leases')), state,
      h('table', { class: 'leases' }, h('thead', null, h('tr', null, h('th', null, 'Lease'), h('th', null, 'Time left'), h('th', null, 'Keys'), h('th'))), rows), more),
  };
}

function row(lease, current, revoke) {
  const keys = lease.keys.slice(0, kKeysShown).map((key) => h('a', { class: 'name', href: `#/keys/${toAddress(key)}` }, label(key)));
  const rest = lease.keys.length - keys.length;
  const gauge = h('span', { class: 'gauge' });
  gauge.style.setProperty('--part', `${(100 * lease.left) / lease.granted}%`);
  return h('tr', { 'aria-current': current },
    h('td', null, h('code', null, hexId(lease.id))),
    h('td', null, h('span', { class: 'left' }, gauge, `${duration(lease.left)} of ${duration(lease.granted)}`)),
    h('td', { class: 'fill list' }, keys, rest > 0 && h('span', { class: 'quiet' }, `and ${count(rest, 'other')}`), !lease.keys.length && h('span', { class: 'quiet' }, 'none')),
    h('td', null, revoke && button('End', () => revoke(lease), { class: 'small' })));
}
