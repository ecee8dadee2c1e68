// Buttons that save keys as a file.
import { label } from '../lib/bytes.js';
import { button, h } from '../lib/dom.js';
import { count } from '../lib/format.js';
import { exportKeys } from '../model/export.js';
import { complain } from './dialog.js';

export function exportButtons(ranges, signal) {
  return ['json', 'yaml'].map((format) => {
    const start = button(`Export ${format.toUpperCase()}`, async () => {
      const stop = new AbortController();
      signal.addEventListener('abort', () => stop.abort(), { once: true });
      const cancel = button('Cancel', () => stop.abort());
      start.replaceWith(cancel);
      try {
        const tell = (keys) => {
          cancel.textContent = `Cancel (${count(keys, 'key')})`;
        };
        offer(await exportKeys(ranges, format, tell, stop.signal), `${fileName(ranges)}.${format}`);
      } catch (error) {
        complain(error);
      } finally {
        cancel.replaceWith(start);
      }
    });
    return start;
  });
}

// "config-app" for the folder /config/app/.
function fileName(ranges) {
  const words = ranges.length === 1 ? label(ranges[0].from).match(/[\p{L}\p{N}_]+/gu) : null;
  return words?.join('-').slice(0, 100) ?? 'keys';
}

function offer(blob, name) {
  const url = URL.createObjectURL(blob);
  const link = h('a', { href: url, download: name });
  link.click();
  // The browser reads the data soon after the click, and does not tell when.
  setTimeout(() => URL.revokeObjectURL(url), 60000);
}
