/** Entry point of the threads of hash-thread.ts. */
import { parentPort } from 'node:worker_threads';
import { handleDecoderRequest, type DecoderRequest } from './thread-decoders.ts';
import { handleSealerRequest, type SealerRequest } from './worker-sealers.ts';

parentPort?.on('message', (request: SealerRequest | DecoderRequest) => {
  if ('sealerId' in request) return handleSealerRequest(request, (...reply) => parentPort?.postMessage(...reply));
  const reply = handleDecoderRequest(request);
  if (reply !== null) parentPort?.postMessage(reply, [reply.buffer]);
});

// Skipping a message would yield wrong digests.
parentPort?.on('messageerror', (error) => {
  throw error;
});
