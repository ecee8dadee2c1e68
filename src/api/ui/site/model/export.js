// Writes keys in the format that `kvctl export` writes and `kvctl import` reads (docs/formats.md, "Exports").
import { call } from '../lib/api.js';
import { decode, toBase64 } from '../lib/bytes.js';
import { hexId } from '../lib/format.js';
import { range } from './kv.js';

// JSON's strings are YAML's too, except for a few characters that YAML takes for line ends.
const quoted = (text) =>
  JSON.stringify(text).replace(/[\u007f-\u009f\u2028\u2029\ufeff]/g, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, '0')}`);

// JSON is easier to read in single quotes, where only these are doubled.
const quotedForYaml = (text) =>
  /["\\]/.test(text) && !/[\0-\x1f\u007f-\u009f\u2028\u2029\ufeff]/.test(text) ? `'${text.replaceAll("'", "''")}'` : quoted(text);

const field = (name, bytes, quote) => {
  const text = decode(bytes);
  return text === null ? [`${name}_base64`, quoted(toBase64(bytes))] : [name, quote(text)];
};

const formats = {
  json: {
    type: 'application/json',
    quote: quoted,
    head: (revision) => `{"kvctl_export":1,"revision":${revision},"prefix":"","keys":[`,
    entry: (fields, first) => `${first ? '' : ','}\n{${fields.map(([name, value]) => `"${name}":${value}`).join(',')}}`,
    foot: (count) => `\n],"count":${count}}\n`,
  },
  yaml: {
    type: 'application/yaml',
    quote: quotedForYaml,
    head: (revision) => `kvctl_export: 1\nrevision: ${revision}\nprefix: ""\nkeys:`,
    entry: (fields) => `\n- ${fields.map(([name, value]) => `${name}: ${value}`).join('\n  ')}`,
    foot: (count) => `${count ? '' : ' []'}\ncount: ${count}\n`,
  },
};

// All keys of the ranges as they were at one revision, as a Blob. `tell` hears how many there are so far.
export async function exportKeys(ranges, format, tell, signal) {
  const { type, quote, head, entry, foot } = formats[format];
  const parts = [];
  const leases = new Map();
  let revision;
  let count = 0;
  const leaseFields = async (lease) => {
    if (!leases.has(lease)) {
      const { TTL } = await call('lease/timetolive', { ID: lease }, { signal });
      leases.set(lease, Number(TTL ?? 0));
    }
    return leases.get(lease) > 0 ? [['lease', `"${hexId(lease)}"`], ['ttl', leases.get(lease)]] : [];
  };
  const kPageBytes = 1 << 20;
  let limit = 16;
  for (const { from, end } of ranges) {
    for (let at = from; ; ) {
      const page = await range({ from: at, end, limit, revision }, signal);
      const size = page.keys.reduce((sum, kv) => sum + kv.value.length, 0);
      limit = size < kPageBytes ? Math.min(2 * limit, 500) : Math.max(limit >> 1, 1);
      revision ??= page.revision;
      for (const kv of page.keys) {
        const fields = [field('key', kv.key, quote), field('value', kv.value, quote)];
        if (kv.lease !== '0') fields.push(...(await leaseFields(kv.lease)));
        parts.push(entry(fields, count++ === 0));
      }
      tell(count);
      if (!page.more) break;
      at = `${page.keys.at(-1).key}\0`;
    }
  }
  return new Blob([head(revision), ...parts, foot(count)], { type });
}
