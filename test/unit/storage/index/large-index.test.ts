/** Background work on a large index must take bounded steps, and must decode only the entries that it needs. */
import { hash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import { deriveLinkId, type BodyId } from '../../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import { CHECKPOINT_BLOCK_BYTES } from '../../../../src/storage/checkpoint/checkpoint-format.ts';
import { writeCheckpoint } from '../../../../src/storage/checkpoint/checkpoint-writer.ts';
import { COMPACT_FORMAT, NOTHING_ACCEPTED } from '../../../../src/storage/index/entry-format.ts';
import { LogSegments, type SegmentFiles } from '../../../../src/storage/log/log-segments.ts';
import type { WriteAheadLog } from '../../../../src/storage/log/write-ahead-log.ts';
import { StoreState } from '../../../../src/storage/store-state.ts';
import { assignSlot, putShard, SHARD_OPTIONS } from '../shard-fixture.ts';
import { ballot, bodyId, buildKeyAt, buildLiveRecord, node, openStoreOrThrow, storeOptions } from '../store-fixture.ts';
import { createTestDisk } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const SEGMENT_BYTES = 1_000_000;
const ENTRY_LOG_BYTES = 100;

const makeKey = (bucket: number, n = 0): ObjectKey => buildKeyAt(bucket * 2 ** 32, n);
const makeBodyId = (n: number): BodyId => hash('md5', String(n)) as BodyId;

/** Entry `n` is in bucket `n % bucketCount`, and its body is at log position `(n + 1) * ENTRY_LOG_BYTES`. */
function createState(entryCount: number, bucketCount: number): StoreState {
  const state = new StoreState(storeOptions);
  const common = { ...NOTHING_ACCEPTED, kind: 'object', accepted: ballot(1), version: ballot(1) } as const;
  for (let n = 0; n < entryCount; n++) {
    const bodyAt = (n + 1) * ENTRY_LOG_BYTES;
    const entry = { ...common, bodyId: makeBodyId(n), size: 1, bodyAt, recordAt: bodyAt + 10, recordBytes: 10 };
    state.index.setAccepted(makeKey(n % bucketCount, n), entry);
  }
  state.finishLoading();
  return state;
}

function createLog(segmentCount: number): WriteAheadLog {
  const segments = Array.from({ length: segmentCount }, (_, number) => {
    return { number, position: number * SEGMENT_BYTES, end: (number + 1) * SEGMENT_BYTES };
  });
  const log: Partial<WriteAheadLog> = {
    segments: new LogSegments({} as SegmentFiles, segments),
    durablePosition: Infinity,
    commit: () => Promise.resolve(),
    runAtBatchBoundary: (callback) => callback({ position: segmentCount * SEGMENT_BYTES, sequence: 1 }),
  };
  return log as WriteAheadLog;
}

describe('a large index', () => {
  test('a checkpoint buffers a bounded amount while writes touch buckets faster than its rate limit', async () => {
    const [bucketCount, bucketBytes] = [64, CHECKPOINT_BLOCK_BYTES / 2];
    const state = createState(0, 1);
    const bytes = Buffer.alloc(bucketBytes);
    for (let at = 0; at < bucketBytes; at += COMPACT_FORMAT.bytes) bytes.writeUInt32BE(at + 1, at);
    for (let bucket = 0; bucket < bucketCount; bucket++) state.index.loadBucket(bucket, { bytes, fullAt: bucketBytes });
    let untouchedBuckets = bucketCount;
    const throttle = (pausedBytes: number): Promise<void> => {
      for (let n = 0; n < (2 * pausedBytes) / bucketBytes && untouchedBuckets > 0; n++)
        state.index.setPromised(makeKey(--untouchedBuckets), ballot(1));
      return Promise.resolve();
    };
    const writeSizes: number[] = [];
    const done = (): Promise<void> => Promise.resolve();
    const write = (_: number, [buffer]: Buffer[]): void => void writeSizes.push(buffer?.length ?? 0);
    const file = { write, sync: done, close: done };
    const disk = { open: () => file, remove: done, rename: done, syncDirectory: done } as unknown as Disk;
    const result = await writeCheckpoint(
      { disk, log: createLog(1), state, throttle, syncUnlinks: done, waitUnlessStalled: (work) => work },
      { directory: '/log', nodeId: node(1), keyBits: 48, salt: Buffer.alloc(16) },
    );
    expect(result?.checkpoint.bytes).toBeGreaterThan(bucketCount * bucketBytes);
    expect(Math.max(...writeSizes)).toBeLessThan(4 * CHECKPOINT_BLOCK_BYTES);
  });

  test.each([[makeKey(1)], [null]])('lists every link of a body with the key %s', async (key) => {
    const store = await openStoreOrThrow(createTestDisk('links').boot());
    const links = [1, 2].map((n) => ({
      key: makeKey(1, n),
      bodyId: deriveLinkId(makeBodyId(1), String(n).repeat(16)),
    }));
    for (const link of links)
      await store.accept(link.key, 'name', ballot(1), buildLiveRecord(ballot(1), link.bodyId, 5));
    expect(await store.findReferences([{ key, bodyId: makeBodyId(1) }], 'any')).toEqual(links);
    await store.close();
  });

  test('needs no scan for missing bodies until one is missing or coded', async () => {
    const store = await openStoreOrThrow(createTestDisk('bodies').boot(), SHARD_OPTIONS);
    const key = makeKey(1);
    await store.accept(key, 'name', ballot(1), buildLiveRecord(ballot(1), bodyId(1), 5));
    expect(store.mayLackBodies()).toBe(true);
    await store.stage(key, bodyId(2), Buffer.alloc(5));
    await store.accept(key, 'name', ballot(2), buildLiveRecord(ballot(2), bodyId(2), 5));
    expect(store.mayLackBodies()).toBe(false);
    await assignSlot(store);
    await putShard(store, key, bodyId(3), 3);
    await assignSlot(store, 0);
    expect([peek(store).hasBody(key, bodyId(3)), store.mayLackBodies()]).toEqual([false, true]);
    await store.close();
  });
});
