// Keys and values are any bytes. Here they are binary strings: one character for each byte, so that `<` compares them as
// the server does, and atob() and btoa() translate them.

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export const fromBase64 = (text) => atob(text ?? '');
export const toBase64 = (bytes) => btoa(bytes);

export function fromArray(array) {
  let bytes = '';
  for (let at = 0; at < array.length; at += 8192) bytes += String.fromCharCode(...array.subarray(at, at + 8192));
  return bytes;
}

export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let i = 0; i < bytes.length; ++i) array[i] = bytes.charCodeAt(i);
  return array;
}

export const encode = (text) => fromArray(new TextEncoder().encode(text));

// The text that the bytes are in UTF-8, or null.
export function decode(bytes) {
  if (!/[\x80-\xff]/.test(bytes)) return bytes;
  try {
    return utf8.decode(toArray(bytes));
  } catch {
    return null;
  }
}

// The first key after all that begin with `prefix`; '\0', which requests take for "to the last key", if no key can follow.
export function prefixEnd(prefix) {
  for (let last = prefix.length - 1; last >= 0; --last) {
    const byte = prefix.charCodeAt(last);
    if (byte < 0xff) return prefix.slice(0, last) + String.fromCharCode(byte + 1);
  }
  return '\0';
}

const hex = (number, digits) => number.toString(16).padStart(digits, '0');
// Characters that can't be seen, or that change the order in which others are shown.
const hidden = /[\p{Cc}\p{Cf}\p{Co}\u2028\u2029]/gu;
const escape = (character) => {
  const code = character.codePointAt(0);
  return code < 0x100 ? `\\x${hex(code, 2)}` : `\\u{${hex(code, 4)}}`;
};

// A browser takes seconds to lay out a long line of combining marks, or of letters in both directions.
const kLabelHead = 800;
const kLabelTail = 200;

// For people, on one line: hidden characters and bytes that are not text are shown as escapes. A very long one loses
// its middle.
export function label(bytes) {
  const text = decode(bytes);
  const whole = text ?? bytes;
  const cut = whole.length > kLabelHead + kLabelTail ? [whole.slice(0, kLabelHead), whole.slice(-kLabelTail)] : [whole];
  return cut.map((part) => part.replace(text === null ? /[^\x20-\x7e]/g : hidden, escape)).join('…');
}

// The same for a text of several lines.
export const visible = (text) => text.replace(hidden, (c) => (c === '\n' || c === '\t' ? c : escape(c)));

// The beginning of a value, on one line.
export function summary(bytes, length = 160) {
  let cut = bytes.slice(0, length);
  // A character may be cut at its end.
  while (decode(cut) === null && cut.length > length - 4 && bytes.length > length) cut = cut.slice(0, -1);
  const text = decode(cut);
  const line = text === null ? label(cut) : text.replace(/\s+/g, ' ').replace(hidden, escape);
  return bytes.length > length ? `${line}…` : line;
}

// For addresses: the same bytes after a round trip, and readable where they are plain.
export const toAddress = (bytes) =>
  bytes.replace(/[^\w\-.~/:@]/g, (c) => `%${hex(c.charCodeAt(0), 2)}`);
export const fromAddress = (text) =>
  text.replace(/%([0-9a-fA-F]{2})/g, (_, digits) => String.fromCharCode(parseInt(digits, 16)));

// ---- as hexadecimal digits ----

export const toHex = (bytes) =>
  bytes.replace(/[^]{1,16}/g, (line) => `${[...line].map((c) => hex(c.charCodeAt(0), 2)).join(' ')}\n`).trimEnd();

// Throws an Error that says what is wrong.
export function fromHex(text) {
  const wrong = text.match(/[^0-9a-fA-F\s]/);
  if (wrong) {
    const line = text.slice(0, wrong.index).split('\n').length;
    throw new Error(`Line ${line}: “${wrong[0]}” is not a hexadecimal digit`);
  }
  const digits = text.replace(/\s+/g, '');
  if (digits.length % 2) throw new Error('The last byte has only one digit');
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

// Position, digits and characters, 16 bytes a line.
export function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const line = bytes.slice(at, at + 16);
    const digits = [...line].map((c) => hex(c.charCodeAt(0), 2)).join(' ');
    lines.push(`${hex(at, 8)}  ${digits.padEnd(47)}  ${line.replace(/[^\x20-\x7e]/g, '·')}`);
  }
  return lines.join('\n');
}
