/**
 * A caller that waits for the end of a log batch (`runAtBatchBoundary`) must not depend on another caller to commit it.
 */
import { setImmediate as nextTick } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { WriteAheadLog } from '../../../../src/storage/log/write-ahead-log.ts';
import { LogSegments, type SegmentFiles } from '../../../../src/storage/log/log-segments.ts';
import { DIRECTORY, ballot, buildKeyAt, node } from '../store-fixture.ts';
import { createTestDisk } from '../test-disk.ts';

test('runAtBatchBoundary commits the open batch if it contains uncommitted records', async () => {
  const disk = createTestDisk('boundary').boot();
  await disk.makeDirectory(DIRECTORY);
  const log = new WriteAheadLog(
    {
      disk,
      onSeal: () => undefined,
      onDurable: () => undefined,
      retryUntilSpace: (write) => write(),
      verifyOwnership: () => Promise.resolve(),
      onFailure: (error) => {
        throw error as Error;
      },
    },
    { directory: DIRECTORY, nodeId: node(1), keyBits: 48, salt: Buffer.alloc(16), segmentBytes: 4096 },
    new LogSegments({} as SegmentFiles),
    { position: 0, sequence: 1, fileBytes: 0 },
  );
  log.append({ kind: 'promise', key: buildKeyAt(1), name: 'n', ballot: ballot(1), staged: null }, null, 'none');
  let position: number | null = null;
  log.runAtBatchBoundary((boundary) => {
    position = boundary?.position ?? null;
  });
  for (let tick = 0; tick < 50; tick++) await nextTick();
  expect(position).toBeGreaterThan(0);
  expect(log.durablePosition).toBe(position);
});
