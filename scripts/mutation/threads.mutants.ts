/** Mutants for the event loop's side of the byte threads. A mutant does not reach a thread. */
import { createMutants, type Mutant } from './mutant.ts';

const THREADS = 'src/platform/runtime/threads';
const REQUESTS = ['test/integration/threads/thread-requests.test.ts'];
const STREAMS = ['test/integration/contract/byte-network.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/platform/runtime/http/http-server.ts', REQUESTS, [
    ['a flood queues on a thread without limit', 'this.#unadoptedCount++;', ''],
  ]),
  ...createMutants(`${THREADS}/http/proxy-socket.ts`, REQUESTS, [
    ['an upload completes after its socket was destroyed', 'this.#exchange?.abort();', ''],
    ['an unread response keeps its connection busy', 'return slot.setBusy(false);', 'return;'],
  ]),
  ...createMutants(`${THREADS}/sealing/proxy-sealing.ts`, REQUESTS, [
    ['the waiting cells of an aborted upload stay allocated', 'this.#progress?.stripes.flat().forEach(freeBody);', ''],
  ]),
  ...createMutants(`${THREADS}/http/proxy-response.ts`, REQUESTS, [
    ['a download has no backpressure', 'return !this.writableNeedDrain;', 'return true;'],
  ]),
  ...createMutants(`${THREADS}/peers/proxy-stream.ts`, STREAMS, [
    ['a close overtakes the received bytes', ' && this.#incoming.length === 0', ''],
  ]),
];
