import { expect, jest, test } from '@jest/globals';
import { DriveIo, type IoKind } from '../../../../../src/platform/runtime/disk/drive-io.ts';

const nextTurn = (): Promise<unknown> => new Promise(setImmediate);

/** A drive whose operations return only when a test says so. */
class Drive {
  readonly io = new DriveIo(4);
  readonly running = new Map<string, () => void>();
  readonly settled: string[] = [];

  submit(kind: IoKind, ...names: readonly string[]): void {
    for (const name of names)
      void this.io
        .call<null>(kind, (done) => this.running.set(name, () => done(null, null)))
        .then(() => this.settled.push(name));
  }

  /** Returns the operations that run afterward. */
  finish(...names: readonly string[]): string[] {
    for (const name of names) {
      this.running.get(name)?.();
      this.running.delete(name);
    }
    return [...this.running.keys()];
  }
}

test('reads leave a quarter of the threads to other operations, which then go first', () => {
  const drive = new Drive();
  drive.submit('read', 'r1', 'r2', 'r3', 'r4');
  drive.submit('other', 'w1', 'w2');
  expect(drive.finish()).toEqual(['r1', 'r2', 'r3', 'w1']);
  expect(drive.finish('r1')).toEqual(['r2', 'r3', 'w1', 'w2']);
  expect(drive.finish('w1')).toEqual(['r2', 'r3', 'w2', 'r4']);
});

test('constant writes do not starve a read', () => {
  const drive = new Drive();
  drive.submit('other', 'w1', 'w2', 'w3', 'w4', 'w5');
  drive.submit('read', 'r1');
  expect(drive.finish('w1')).toEqual(['w2', 'w3', 'w4', 'r1']);
});

test('an operation that throws gives its thread back', async () => {
  const io = new DriveIo(1);
  await expect(io.call('other', () => BigInt('x'))).rejects.toThrow(SyntaxError);
  expect(await io.run('other', () => Promise.resolve(1))).toBe(1);
});

test('a closed drive starts and settles nothing, and keeps its lock until the running operations return', async () => {
  const drive = new Drive();
  const [lock, closedFile] = [jest.fn(() => Promise.resolve()), jest.fn(() => Promise.resolve())];
  drive.io.own(lock);
  drive.io.own(closedFile)();
  drive.submit('other', 'w1', 'w2', 'w3', 'w4', 'queued');
  const closing = drive.io.close();
  drive.submit('other', 'late');
  expect(drive.finish('w1', 'w2', 'w3')).toEqual(['w4']);
  await nextTurn();
  expect(lock).not.toHaveBeenCalled();
  expect(drive.finish('w4')).toEqual([]);
  await closing;
  expect([lock.mock.calls.length, closedFile.mock.calls.length, drive.settled]).toEqual([1, 0, []]);
});
