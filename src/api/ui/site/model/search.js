// Finds a text in keys and values, by reading all of them.
import { decode } from '../lib/bytes.js';
import { readableRanges } from './access.js';
import { counts, pieces } from './kv.js';

// A function that finds `text` in bytes: { text, begin, end }, or null. Capital and small letters are the same unless
// `exact`.
export function finder(text, exact) {
  const wanted = exact ? text : text.toLowerCase();
  return (bytes) => {
    const all = decode(bytes) ?? bytes;
    const begin = (exact ? all : all.toLowerCase()).indexOf(wanted);
    return begin < 0 ? null : { text: all, begin, end: begin + text.length };
  };
}

// Yields { found, read, total, done } after each piece: its keys that match, how many were read so far, and of how many.
// Without `values`, only keys are read.
export async function* search(find, { prefix, values }, signal) {
  const ranges = await readableRanges(prefix, signal);
  const total = (await counts(ranges, signal)).reduce((sum, keys) => sum + keys);
  let read = 0;
  for (const range of ranges) {
    for await (const keys of pieces({ ...range, keysOnly: !values }, signal)) {
      read += keys.length;
      const found = keys.filter((kv) => find(kv.key) || (values && find(kv.value)));
      yield { found, read, total: Math.max(total, read), done: false };
    }
  }
  yield { found: [], read, total: read, done: true };
}
