/** A hash worker whose thread crashes on the first batch. */
import { parentPort } from 'node:worker_threads';

parentPort?.on('message', () => {
  throw new Error('injected crash');
});
