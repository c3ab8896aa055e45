/**
 * Frees the read buffers of accepted peer sockets early. Node allocates memory for all that they read: inline bodies,
 * and uploads without a dial-back. V8 schedules minor collections by JavaScript allocations, of which a bulk transfer
 * makes few. The dead buffers would therefore accumulate until they trigger a major collection, which costs far more
 * CPU than a minor one.
 */
import { getGarbageCollector } from '../process/node-heap.ts';

/** Must stay below the growth that starts a major collection, which is about 25 MiB in a node with a small heap. */
const COLLECTION_INTERVAL_BYTES = 8 * 2 ** 20;

let uncollectedBytes = 0;

/** Counts bytes read from a socket, and schedules a minor collection after every `COLLECTION_INTERVAL_BYTES`. */
export function recordSocketRead(byteCount: number): void {
  uncollectedBytes += byteCount;
  if (uncollectedBytes < COLLECTION_INTERVAL_BYTES) return;
  uncollectedBytes = 0;
  setImmediate(() => {
    getGarbageCollector()({ type: 'minor' });
  });
}
