// Keys and values, read and written through the gateway. A key is { key, value, lease, created, changed, version }, with
// the revisions at which it was created and last changed.
import { ApiError, call, stream } from '../lib/api.js';
import { fromBase64, toBase64 } from '../lib/bytes.js';

export const fromWire = (kv) => ({
  key: fromBase64(kv.key),
  value: fromBase64(kv.value),
  lease: kv.lease ?? '0',
  created: Number(kv.create_revision ?? 0),
  changed: Number(kv.mod_revision ?? 0),
  version: Number(kv.version ?? 0),
});

// The keys in [from, end). `more` tells whether `limit` has cut the answer off.
export async function range({ from, end, limit, revision, keysOnly, order }, signal) {
  const answer = await call('kv/range', {
    // "\0" is the first key that there can be.
    key: toBase64(from === '' ? '\0' : from),
    range_end: end === undefined ? undefined : toBase64(end),
    limit,
    revision,
    keys_only: keysOnly,
    ...order,
  }, { signal });
  return {
    keys: (answer.kvs ?? []).map(fromWire),
    more: answer.more === true,
    count: Number(answer.count ?? 0),
    revision: Number(answer.header.revision),
  };
}

// All keys in [from, end) at one revision, as arrays. The server limits the bytes of each, and keeps pace with the reader.
export async function* pieces({ from, end, keysOnly }, signal) {
  const request = { key: toBase64(from === '' ? '\0' : from), range_end: toBase64(end), keys_only: keysOnly };
  for await (const { range_response: piece } of stream('kv/rangestream', [request], signal)) {
    yield (piece.kvs ?? []).map(fromWire);
    if (piece.header) return;  // only the last one has it
  }
  throw new ApiError('The answer was cut off', 14, 0);
}

// The key as it was at a revision (default: now), or null.
export async function get(key, revision, signal) {
  return (await range({ from: key, revision }, signal)).keys[0] ?? null;
}

// How many keys each of these ranges has.
export async function counts(ranges, signal) {
  const kMostAtOnce = 100;  // below the server's --max-txn-ops
  const found = [];
  for (let at = 0; at < ranges.length; at += kMostAtOnce) {
    const success = ranges.slice(at, at + kMostAtOnce).map(({ from, end }) => ({
      request_range: { key: toBase64(from === '' ? '\0' : from), range_end: toBase64(end), count_only: true },
    }));
    const answer = await call('kv/txn', { success }, { signal });
    for (const { response_range } of answer.responses) found.push(Number(response_range.count ?? 0));
  }
  return found;
}

const unchangedSince = (key, revision) => ({ key: toBase64(key), target: 'MOD', result: 'EQUAL', mod_revision: revision });

// Runs `request` if the key is still as at revision `base` (0: there was none). Returns { done, revision }, and when
// someone was faster, what there is now in `current`.
async function ifUnchanged(key, base, request) {
  const answer = await call('kv/txn', {
    compare: [unchangedSince(key, base)],
    success: [request],
    failure: [{ request_range: { key: toBase64(key) } }],
  });
  const now = answer.responses?.[0]?.response_range?.kvs?.[0];
  return {
    done: answer.succeeded === true,
    revision: Number(answer.header.revision),
    current: now ? fromWire(now) : null,
  };
}

// A key that exists keeps its lease; `lease` is for a new one.
export const save = (key, value, base, lease) =>
  ifUnchanged(key, base, {
    request_put: { key: toBase64(key), value: toBase64(value), lease, ignore_lease: base > 0 },
  });

export const remove = (key, base) => ifUnchanged(key, base, { request_delete_range: { key: toBase64(key) } });

export async function removeRange({ from, end }) {
  const answer = await call('kv/deleterange', { key: toBase64(from === '' ? '\0' : from), range_end: toBase64(end) });
  return Number(answer.deleted ?? 0);
}
