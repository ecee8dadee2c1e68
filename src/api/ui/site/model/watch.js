// Changes of keys as they happen, through a streaming answer of the gateway.
import { ApiError, stream } from '../lib/api.js';
import { toBase64 } from '../lib/bytes.js';
import { fromWire } from './kv.js';

const fromEvent = (event) => ({
  deleted: event.type === 'DELETE',
  ...fromWire(event.kv),
  before: event.prev_kv ? fromWire(event.prev_kv) : null,
});

const watchRequest = ({ from, end, next }, id, previous) => ({
  create_request: {
    watch_id: id,
    key: toBase64(from === '' ? '\0' : from),
    range_end: end === undefined ? undefined : toBase64(end),
    start_revision: next || undefined,
    prev_kv: previous,
  },
});

const pause = (ms, signal) =>
  new Promise((resolve) => {
    const timer = setTimeout(resolve, ms);
    signal.addEventListener('abort', () => resolve(clearTimeout(timer)), { once: true });
  });

// Resolves when the page can be seen.
const seen = () =>
  new Promise((resolve) => {
    if (!document.hidden) resolve();
    else document.addEventListener('visibilitychange', resolve, { once: true });
  });

// Follows `ranges`, each { from, end, next } with the first revision that is wanted (default: from now on), on one stream.
// Calls `take` with the events of each revision, until `signal` ends it. After a broken connection it goes on where it
// was; also when the page is seen again, because browsers have only six connections to a server for all their tabs.
// `tell` hears { live } whenever that changes, with an `error` that says why, and `lost` when changes were compacted
// before they could be read.
export async function follow(ranges, { previous = false, take, tell = () => {} }, signal) {
  const kLongestPauseMs = 5000;
  const watches = ranges.map((range) => ({ ...range }));
  for (let pauseMs = 250; !signal.aborted; pauseMs = Math.min(2 * pauseMs, kLongestPauseMs)) {
    await seen();
    const turn = new AbortController();
    const end = () => turn.abort();
    signal.addEventListener('abort', end, { once: true });
    document.addEventListener('visibilitychange', end, { once: true });
    try {
      const requests = watches.map((watch, i) => watchRequest(watch, i + 1, previous));  // the server chooses for id 0
      for await (const result of stream('watch', requests, turn.signal)) {
        const watch = watches[result.watch_id - 1];
        if (result.canceled) {
          if (!result.compact_revision) return tell({ live: false, error: new ApiError(result.cancel_reason) });
          watch.next = Number(result.compact_revision);
          tell({ live: false, lost: true });
          break;
        }
        if (result.created) {
          tell({ live: true });
          pauseMs = 250;
          watch.next ||= Number(result.header.revision) + 1;
        }
        if (!result.events) continue;
        watch.next = Number(result.header.revision) + 1;
        take(result.events.map(fromEvent));
      }
    } catch (error) {
      if (turn.signal.aborted) continue;
      tell({ live: false, error });
      if (error.needsLogin || error.denied) return;
    } finally {
      signal.removeEventListener('abort', end);
      document.removeEventListener('visibilitychange', end);
    }
    await pause(pauseMs, signal);
  }
}
