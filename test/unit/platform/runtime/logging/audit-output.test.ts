/** Tests the audit log output when it is slow, full or rotated. */
import { mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { expect, jest, test } from '@jest/globals';
import { openAuditOutput, createBufferedOutput } from '../../../../../src/platform/runtime/logging/audit-output.ts';

const createMockCallbacks = (): { onFailure: jest.Mock; onLost: jest.Mock } => ({
  onFailure: jest.fn(),
  onLost: jest.fn(),
});

test.each(['EAGAIN', 'ENOSPC'])(
  'after %s, buffered entries are written completely and dropped entries are counted',
  async (code) => {
    let [written, freeBytes] = ['', 2];
    const write = (bytes: Buffer): number => {
      if (freeBytes === 0) throw Object.assign(new Error(code), { code });
      const count = Math.min(freeBytes, bytes.length);
      written += bytes.toString('utf8', 0, count);
      freeBytes -= count;
      return count;
    };
    const callbacks = createMockCallbacks();
    const output = createBufferedOutput(write, callbacks, 8);
    for (const line of ['one\n', 'two\n', 'six\n', 'ten\n']) output.write(line);
    await new Promise((resolve) => setTimeout(resolve, 80));
    freeBytes = Infinity;
    await output.flush();
    expect([written, callbacks.onFailure.mock.calls.length, callbacks.onLost.mock.calls]).toEqual([
      'one\ntwo\n',
      1,
      [[2]],
    ]);
  },
);

test('reopens the file after it is renamed', () => {
  const directory = mkdtempSync(path.join(os.tmpdir(), 'dht-audit-'));
  const file = path.join(directory, 'audit');
  const output = openAuditOutput(file, createMockCallbacks());
  output.write('before\n');
  renameSync(file, `${file}.1`);
  const now = jest.spyOn(performance, 'now').mockReturnValue(performance.now() + 2_000);
  output.write('after\n');
  now.mockRestore();
  expect([readFileSync(`${file}.1`, 'utf8'), readFileSync(file, 'utf8')]).toEqual(['before\n', 'after\n']);
  rmSync(directory, { recursive: true });
});
