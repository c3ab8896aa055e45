/**
 * Reads small files, but not for ever: a volume may not answer, and a pipe may have no writer. A read that hangs keeps
 * a thread, so the same file isn't read a second time beside it.
 */
import type { LocalFiles } from '../../common/ports/local-files.ts';
import type { Clock } from '../../common/ports/clock.ts';

export function timelyFiles(
  files: Pick<LocalFiles, 'read'>,
  clock: Clock,
  timeoutMs: number,
): Pick<LocalFiles, 'read'> {
  const underWay = new Map<string, Promise<Buffer>>();
  const begin = (path: string, bytesMax: number): Promise<Buffer> => {
    const reading = files.read(path, bytesMax).finally(() => {
      underWay.delete(path);
    });
    underWay.set(path, reading);
    return reading;
  };
  return {
    read: (path, bytesMax) =>
      inTime(underWay.get(path) ?? begin(path, bytesMax), clock, timeoutMs, `${path} can't be read`),
  };
}

/** Rejects when there is no outcome in time; `failure` says of what, in words. */
export function inTime<T>(outcome: Promise<T>, clock: Clock, timeoutMs: number, failure: string): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.after(timeoutMs, () => {
      const detail =
        `${failure}: there was no answer for ${timeoutMs / 1000} s. Look at its volume; a pipe needs somebody who ` +
        'writes to it';
      reject(Object.assign(new Error(detail), { code: 'ETIMEDOUT' }));
    });
    outcome.then(resolve, reject).finally(() => {
      timer.cancel();
    });
  });
}
