/**
 * Adds a timeout to file reads, because a volume may stall and a pipe may have no writer. A stuck read occupies a
 * thread, so concurrent reads of one path share a single operation.
 */
import type { LocalFiles } from '../../../common/ports/local-files.ts';
import type { Clock } from '../../../common/ports/clock.ts';

export function withReadTimeout(
  files: Pick<LocalFiles, 'read'>,
  clock: Clock,
  timeoutMs: number,
): Pick<LocalFiles, 'read'> {
  const inFlight = new Map<string, Promise<Buffer>>();
  const startRead = (path: string, bytesMax: number): Promise<Buffer> => {
    const pendingRead = files.read(path, bytesMax).finally(() => {
      inFlight.delete(path);
    });
    inFlight.set(path, pendingRead);
    return pendingRead;
  };
  return {
    read: (path, bytesMax) =>
      withFileTimeout(inFlight.get(path) ?? startRead(path, bytesMax), clock, timeoutMs, `Cannot read ${path}`),
  };
}

/** Rejects with ETIMEDOUT if the promise does not settle in time. */
export function withFileTimeout<T>(
  promise: Promise<T>,
  clock: Clock,
  timeoutMs: number,
  messagePrefix: string,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.after(timeoutMs, () => {
      const detail =
        `${messagePrefix}: timed out after ${timeoutMs / 1000} s. ` +
        'Check the volume or, for a pipe, that it has a writer';
      reject(Object.assign(new Error(detail), { code: 'ETIMEDOUT' }));
    });
    promise.then(resolve, reject).finally(() => {
      timer.cancel();
    });
  });
}
