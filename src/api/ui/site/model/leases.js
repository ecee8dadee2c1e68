// Leases, and the locks and elections that are built on them.
import { call } from '../lib/api.js';
import { fromBase64, prefixEnd } from '../lib/bytes.js';
import { nullIfDenied, readableRanges } from './access.js';
import { pieces, range } from './kv.js';

// { leases, partial, cut }. A lease is { id }. The server lists them only for users who may read all their keys. Others get
// the `partial` list of those that their own keys have, as { id, keys }; it is `cut` if not all keys were looked at.
export async function listLeases(signal) {
  const answer = await call('lease/leases', {}, { signal }).catch(nullIfDenied);
  return answer ? { leases: (answer.leases ?? []).map(({ ID }) => ({ id: ID })) } : leasesOfReadableKeys(signal);
}

async function leasesOfReadableKeys(signal) {
  const byId = new Map();
  let cut = false;
  for (const part of await readableRanges('', signal)) {
    const { keys, more } = await firstKeys(part, signal);
    cut ||= more;
    for (const { key, lease: id } of keys.filter((kv) => kv.lease !== '0')) {
      if (!byId.has(id)) byId.set(id, { id, keys: [] });
      byId.get(id).keys.push(key);
    }
  }
  return { leases: [...byId.values()], partial: true, cut };
}

// An answer without values has no leases either. So the values are read, but only as many as are read quickly.
async function firstKeys(part, signal) {
  const kMostKeys = 5000;
  const kMostBytes = 1 << 20;
  let keys = [];
  let size = 0;
  for await (const piece of pieces(part, signal)) {
    if (piece.length && (keys.length >= kMostKeys || size >= kMostBytes)) return { keys, more: true };
    keys = keys.concat(piece);
    size += piece.reduce((sum, kv) => sum + kv.value.length, 0);
  }
  return { keys, more: false };
}

// { id, granted, left, keys, partial }, with seconds. `left` is negative when the lease has ended.
async function readLease({ id, keys }, signal) {
  const answer = await call('lease/timetolive', { ID: id, keys: !keys }, { signal });
  return { id, granted: Number(answer.grantedTTL ?? 0), left: Number(answer.TTL ?? 0),
    keys: keys ?? (answer.keys ?? []).map(fromBase64), partial: Boolean(keys) };
}

// Some at a time: browsers open few connections to a server. What the user may not read is left out.
async function readEach(all, read) {
  const kAtOnce = 4;
  const found = [];
  const work = async () => {
    for (let i; (i = found.length) < all.length; ) {
      found.push(null);
      found[i] = await read(all[i]).catch(nullIfDenied);
    }
  };
  await Promise.all(Array.from({ length: kAtOnce }, work));
  return found.filter(Boolean);
}

// Reads leases of listLeases().
export async function readLeases(listed, signal) {
  return (await readEach(listed, (lease) => readLease(lease, signal))).filter((lease) => lease.left >= 0);
}

export const revokeLease = (id) => call('lease/revoke', { ID: id });

// Each contender for a lock or an election has a key NAME/LEASE, with its lease's id in hexadecimal (docs/api.md, "Locks and
// elections"). So leases lead to all of them, however many other keys there are.
export function queueNames(leases) {
  const names = new Set();
  for (const { id, keys } of leases) {
    const mine = `/${BigInt(id).toString(16)}`;
    for (const key of keys) if (key.endsWith(mine)) names.add(key.slice(0, -mine.length));
  }
  return [...names].sort();
}

export const queues = (names, signal) => readEach(names, (name) => queue(name, signal));

// The oldest key holds the lock, or leads. Of a semaphore, which has its number of permits beside the queue, as many do.
async function queue(name, signal) {
  const prefix = `${name}/`;
  const order = { sort_target: 'CREATE', sort_order: 'ASCEND' };
  const { keys, count } = await range({ from: prefix, end: prefixEnd(prefix), limit: 100, order }, signal);
  const places = keys.filter((kv) => kv.lease !== '0');
  const semaphore = name.endsWith('/queue') ? name.slice(0, -'/queue'.length) : null;
  const permits = semaphore && (await range({ from: `${semaphore}/permits` }, signal)).keys[0];
  if (permits) {
    const held = Number(permits.value);
    return { kind: 'semaphore', name: semaphore, permits: held, holders: places.slice(0, held), waiters: places.slice(held), count };
  }
  // Locks have no values; in an election, a value says who stands.
  const kind = places.some((kv) => kv.value) ? 'election' : 'lock';
  return { kind, name, holders: places.slice(0, 1), waiters: places.slice(1), count };
}
