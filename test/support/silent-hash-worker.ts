/** A hash worker that never replies. */
import { parentPort } from 'node:worker_threads';

parentPort?.on('message', () => undefined);
