/** Entry point of the threads of digest-worker-pool.ts. */
import type { MessagePort } from 'node:worker_threads';
import type { DigestAlgorithm, Digests } from '../../common/domain/digests.ts';
import { DigestSet } from '../../common/encoding/digest-set.ts';

export interface DigestTask {
  readonly algorithms: readonly DigestAlgorithm[];
  /** Receives each batch of the body and sends it back once it is hashed. Null marks the end of the body. */
  readonly port: MessagePort;
}

export function digestStream({ algorithms, port }: DigestTask): Promise<Digests> {
  const digests = new DigestSet(algorithms);
  return new Promise((resolve, reject) => {
    const hashBatch = (batch: Uint8Array<ArrayBuffer> | null): void => {
      if (batch === null) return resolve(digests.finish());
      digests.update(batch);
      port.postMessage(batch, [batch.buffer]);
    };
    // Node delivers up to 1,000 messages from one port before it serves the next, including those that arrive
    // meanwhile. Hashing in the listener would let one fast upload starve the others on this thread.
    port.on('message', (batch: Uint8Array<ArrayBuffer> | null) => setImmediate(hashBatch, batch));
    port.on('messageerror', reject);
  });
}
