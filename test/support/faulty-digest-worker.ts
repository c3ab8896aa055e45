/** A hash worker whose thread crashes on the first batch. */
import type { DigestTask } from '../../src/platform/runtime/digest-worker.ts';

export function digestStream({ port }: DigestTask): Promise<never> {
  port.on('message', () => {
    throw new Error('injected crash');
  });
  return new Promise(() => undefined);
}
