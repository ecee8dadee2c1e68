// The server refuses a whole range if the user may not read a part of it. So the console asks for the parts.
import { ApiError, session } from '../lib/api.js';
import { prefixEnd } from '../lib/bytes.js';
import { counts } from './kv.js';
import { permissionsOfUser } from './users.js';

const kNoEnd = '\u0100';  // greater than any key; requests write it as '\0'
const endOf = ({ end }) => (end === '\0' ? kNoEnd : end);

export const contains = (range, key) => range.from <= key && key < endOf(range);

// For catch(): null in place of what the user may not read.
export function nullIfDenied(error) {
  if (!error.denied) throw error;
  return null;
}

// The ranges { from, end } with this prefix that the user may read, in order and without overlap. Throws if there are none.
export async function readableRanges(prefix, signal) {
  const all = { from: prefix, end: prefixEnd(prefix) };
  // The caller's own request will report any other error.
  const denied = session.user && await counts([all], signal).then(() => false, (error) => error.denied);
  if (!denied) return [all];
  const permitted = (await permissionsOfUser(session.user, signal)).filter(({ type }) => type !== 'WRITE')
    .map(({ key, end }) => ({ from: key, end: end || `${key}\0` }));
  const parts = joined(permitted.map((range) => overlap(range, all)).filter(Boolean));
  if (!parts.length) throw new ApiError(prefix ? 'You may not read any keys with this prefix' : 'You may not read any keys', 7, 403);
  return parts;
}

function overlap(a, b) {
  const both = { from: a.from > b.from ? a.from : b.from, end: endOf(a) < endOf(b) ? a.end : b.end };
  return both.from < endOf(both) ? both : null;
}

function joined(ranges) {
  const apart = [];
  for (const range of ranges.sort((a, b) => (a.from > b.from) - (a.from < b.from))) {
    const last = apart.at(-1);
    if (!last || !contains(last, range.from)) apart.push(range);
    else if (endOf(range) > endOf(last)) last.end = range.end;
  }
  return apart;
}
