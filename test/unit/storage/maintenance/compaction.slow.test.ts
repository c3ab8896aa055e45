/**
 * Compaction must bound the log size under overwrites, change only the location of data, and never undo a concurrent
 * change.
 */
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { compactSegments } from '../../../../src/storage/maintenance/log-compaction.ts';
import { WriteAheadLog } from '../../../../src/storage/log/write-ahead-log.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import { SEGMENT_HEADER_BYTES } from '../../../../src/storage/log/log-format.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import { scaled } from '../../../support/long-run.ts';
import { dumpStore } from '../store-dump.ts';
import {
  createSmallLogOptions,
  ballot,
  bodyId,
  DIRECTORY,
  buildKeyAt,
  buildLiveRecord,
  openStoreOrThrow,
} from '../store-fixture.ts';
import { createTestClock, createTestRandom, createTestDisk, waitTicks, tick } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const CHECKPOINT_BYTES = 20_000;
const OPTIONS: Partial<LocalStoreOptions> = createSmallLogOptions(CHECKPOINT_BYTES, 8192);
const KEY_COUNT = 150;
const BODY_BYTES = 400;
const OVERWRITES = 20;

const makeKey = (n: number): ObjectKey => buildKeyAt((n * 0x1234_5678_9ab) % 2 ** 48, n);
const makeBody = (n: number): Buffer => Buffer.alloc(BODY_BYTES, n & 255);

async function put(store: LocalStore, key: ObjectKey, n: number): Promise<void> {
  void store.registers.promise(key, `name of ${key}`, ballot(n), { bodyId: bodyId(n), bytes: makeBody(n) });
  await store.registers.accept(key, `name of ${key}`, ballot(n), buildLiveRecord(ballot(n), bodyId(n), BODY_BYTES));
}

const listSegments = (disk: SimDisk): string[] =>
  [...disk.snapshot().keys()].filter((path) => path.endsWith('.seg')).sort();
const getLogBytes = (disk: SimDisk): number =>
  listSegments(disk).reduce((sum, path) => sum + (disk.snapshot().get(path)?.length ?? 0), 0);

describe('compaction', () => {
  test.each(['random order', 'sequential order'] as const)(
    'bounds the log at twice the live data plus a few checkpoint intervals under overwrites in %s',
    async (order) => {
      const disk = createTestDisk('short');
      const store = await openStoreOrThrow(disk.boot(), OPTIONS);
      const random = createTestRandom('short');
      let peakBytes = 0;
      for (let n = 0; n < OVERWRITES * KEY_COUNT; n++) {
        await put(store, makeKey(order === 'random order' ? random.intBelow(KEY_COUNT) : n % KEY_COUNT), n + 1);
        // The bound excludes what is written during a round, whose fixed cost exceeds this tiny interval.
        if (n % 15 === 0) await tick();
        if (n % KEY_COUNT === 0) peakBytes = Math.max(peakBytes, getLogBytes(disk));
      }
      await waitTicks(20);
      const { liveBytes, compactedSegments, removedSegments, copiedBytes } = store.maintenance.report();
      expect(liveBytes).toBeGreaterThan(KEY_COUNT * BODY_BYTES);
      expect(getLogBytes(disk)).toBeLessThan(2 * liveBytes + 3 * CHECKPOINT_BYTES);
      expect(peakBytes).toBeLessThan(2 * liveBytes + 4 * CHECKPOINT_BYTES);
      expect(removedSegments).toBeGreaterThan(50);
      // Compaction copies no more than it reclaims.
      expect(copiedBytes).toBeLessThanOrEqual(store.node.recoveredPosition + removedSegments * 8192);
      if (order === 'random order') expect(compactedSegments).toBeGreaterThan(5);
      const dump = await dumpStore(store);
      await store.close();
      const reopened = await openStoreOrThrow(disk.boot(), OPTIONS);
      expect(await dumpStore(reopened)).toEqual(dump);
    },
  );

  test('keeps up with a writer that never pauses', async () => {
    const store = await openStoreOrThrow(createTestDisk('busy').boot(), OPTIONS);
    const random = createTestRandom('busy');
    const peaks: number[] = [];
    for (let n = 0; peaks.length < 3;) {
      let peakBytes = 0;
      for (const end = n + OVERWRITES * KEY_COUNT; n < end; n++) {
        await put(store, makeKey(random.intBelow(KEY_COUNT)), n + 1);
        peakBytes = Math.max(peakBytes, store.totals().logBytes);
      }
      peaks.push(peakBytes);
    }
    // What is written during a round raises the level, but must not accumulate.
    expect(Math.max(...peaks)).toBeLessThan(Math.min(5 * store.maintenance.report().liveBytes, 1.1 * (peaks[0] ?? 0)));
  });

  test('preserves staged (uploaded but uncommitted) bodies', async () => {
    const disk = createTestDisk('staged');
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    await store.bodies.stage(makeKey(9999), bodyId(77_777), makeBody(7));
    for (let n = 0; n < 10 * KEY_COUNT; n++) await put(store, makeKey(n % KEY_COUNT), n + 1);
    await waitTicks(20);
    expect(listSegments(disk)[0]).not.toBe(`${DIRECTORY}/log/000001.seg`);
    expect((await store.bodies.readBody(makeKey(9999), bodyId(77_777), 0, BODY_BYTES))?.bytes).toEqual(makeBody(7));
    await store.registers.accept(
      makeKey(9999),
      'late',
      ballot(1),
      buildLiveRecord(ballot(1), bodyId(77_777), BODY_BYTES),
    );
    await store.close();
    const reopened = await openStoreOrThrow(disk.boot(), OPTIONS);
    expect((await reopened.bodies.readBody(makeKey(9999), bodyId(77_777), 0, BODY_BYTES))?.bytes).toEqual(makeBody(7));
  });

  test('never undoes a concurrent Paxos promise, accept or key removal', async () => {
    for (let seed = 0; seed < scaled(1, 4); seed++) {
      const disk = createTestDisk(`races ${seed}`);
      const random = createTestRandom(`races ${seed}`);
      const store = await openStoreOrThrow(disk.boot(), OPTIONS);
      const promised = new Map<ObjectKey, number>();
      const accepted = new Map<ObjectKey, number>();
      for (let n = 1; n < 1500; n++) {
        const key = makeKey(random.intBelow(KEY_COUNT));
        const roll = random.intBelow(10);
        // A change to a held key applies at once.
        await store.registers.hold(key, () => {
          if (roll < 2) {
            void store.registers.promise(key, `name of ${key}`, ballot(n), null);
            promised.set(key, n);
          } else if (roll === 2) {
            void store.registers.dropRegisters([{ key, accepted: ballot(accepted.get(key) ?? 0) }]);
            const isRemoved = peek(store).getSummary(key) === null;
            if (isRemoved) {
              promised.delete(key);
              accepted.delete(key);
            }
          } else {
            void put(store, key, n);
            promised.set(key, n);
            accepted.set(key, n);
          }
        });
        if (random.intBelow(8) === 0) await tick();
      }
      await store.registers.waitForFlush();
      await waitTicks(10);
      expect(store.maintenance.report().compactedSegments).toBeGreaterThan(0);
      const check = (candidate: LocalStore): void => {
        for (let k = 0; k < KEY_COUNT; k++) {
          const indexEntry = peek(candidate).getSummary(makeKey(k));
          expect([indexEntry?.promised.hlc ?? 0, indexEntry?.accepted.hlc ?? 0]).toEqual([
            promised.get(makeKey(k)) ?? 0,
            accepted.get(makeKey(k)) ?? 0,
          ]);
        }
      };
      check(store);
      const dump = await dumpStore(store);
      await store.close();
      const reopened = await openStoreOrThrow(disk.boot(), OPTIONS);
      check(reopened);
      expect(await dumpStore(reopened)).toEqual(dump);
    }
  });

  test('an index entry read before compaction still loads its record, unless the record was overwritten', async () => {
    const disk = createTestDisk('readers');
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    for (let n = 0; n < KEY_COUNT; n++) await put(store, makeKey(n), n + 1);
    const unchangedEntry = peek(store).getSummary(makeKey(1));
    const overwrittenEntry = peek(store).getSummary(makeKey(2));
    for (let n = KEY_COUNT; n < 12 * KEY_COUNT; n++) await put(store, makeKey(2 + (n % (KEY_COUNT - 2))), n + 1);
    await waitTicks(20);
    if (unchangedEntry === null || overwrittenEntry === null) throw new Error('no index entry');
    expect((await store.registers.load(makeKey(1), unchangedEntry))?.record.version).toEqual(ballot(2));
    expect(await store.registers.load(makeKey(2), overwrittenEntry)).toBeNull();
  });

  test('reports corrupt data without copying it, and keeps its segment', async () => {
    const disk = createTestDisk('corruption');
    const corruptKeys: (ObjectKey | null)[] = [];
    const store = await openStoreOrThrow(disk.boot(), OPTIONS, { onCorruption: (_, key) => corruptKeys.push(key) });
    for (let n = 0; n < 3; n++) await put(store, makeKey(1000 + n), n + 1);
    await store.registers.waitForFlush();
    const firstSegment = `${DIRECTORY}/log/000001.seg`;
    const stored = disk.snapshot().get(firstSegment) ?? Buffer.alloc(0);
    // Corrupt the body of the first object and the record of the second.
    disk.flipBit(firstSegment, stored.indexOf(makeBody(1)) + 5, 1);
    const recordOffset = (peek(store).getSummary(makeKey(1001))?.recordLocation as { position: number }).position;
    disk.flipBit(firstSegment, SEGMENT_HEADER_BYTES + recordOffset + 40, 1);
    for (let n = 10; n < 10 * KEY_COUNT; n++) await put(store, makeKey(n % KEY_COUNT), n + 1);
    await waitTicks(20);
    // The keys are reported so that repair starts immediately instead of waiting for scrub.
    expect(new Set(corruptKeys)).toEqual(new Set([makeKey(1000), makeKey(1001)]));
    expect(corruptKeys).toHaveLength(2);
    await store.registers.verify(makeKey(1000), () => Promise.resolve());
    expect(peek(store).hasPartialBody(makeKey(1000), bodyId(1))).toBe(true);
    expect(listSegments(disk)[0]).toBe(firstSegment);
    const indexEntry = peek(store).getSummary(makeKey(1001));
    if (indexEntry === null) throw new Error('no index entry');
    await expect(store.registers.load(makeKey(1001), indexEntry)).rejects.toThrow();
    expect((await store.bodies.readBody(makeKey(1002), bodyId(3), 0, BODY_BYTES))?.bytes).toEqual(makeBody(3));
  });
});

describe('compaction of one segment of a large index', () => {
  afterEach(() => void jest.restoreAllMocks());

  /** Key 1 is overwritten, key 2 is live, and body 3 is staged. */
  async function createFixture() {
    const disk = createTestDisk('large');
    const store = await openStoreOrThrow(disk.boot());
    const append = jest.spyOn(WriteAheadLog.prototype, 'append');
    for (const n of [1, 2]) await put(store, makeKey(n), n);
    await store.bodies.stage(makeKey(3), bodyId(3), makeBody(3));
    const log = append.mock.contexts[0] as WriteAheadLog;
    const { state } = store;
    state.index.totals.registers = 10_000;
    const walk = jest.spyOn(state.index, 'walk');
    const throttle = jest.fn((_bytes: number) => tick());
    const deps = { log, state, now: createTestClock().monotonicNow, throttle, isBehind: () => false };
    let version = 10;
    const compact = async (index: number) => {
      log.requestRotation();
      await put(store, makeKey(1), version++);
      append.mockClear();
      walk.mockClear();
      let copiedBytes = 0;
      const corruptSegments = await compactSegments(
        { ...deps, onCorruption: jest.fn(), onCopy: (bytes) => void (copiedBytes += bytes) },
        log.segments.all().slice(index, index + 1),
      );
      const bodies = append.mock.calls.flatMap(([, body]) => body?.[0] ?? []).sort((a, b) => a - b);
      return { copiedBytes, corruptSegments, walks: walk.mock.calls.length, bodies };
    };
    const acceptStaged = (key: ObjectKey): Promise<void> =>
      store.registers.accept(key, 'late', ballot(3), buildLiveRecord(ballot(3), bodyId(3), BODY_BYTES));
    return { disk, store, log, throttle, compact, acceptStaged };
  }

  test('copies all live data without a walk', async () => {
    const { compact } = await createFixture();
    expect(await compact(0)).toMatchObject({ walks: 0, bodies: [2, 3] });
    expect(await compact(0)).toMatchObject({ walks: 1, copiedBytes: 0 });
  });

  test('parses a large batch in slices', async () => {
    const { store, log, throttle, compact } = await createFixture();
    store.state.index.totals.registers = 1e6;
    log.requestRotation();
    const accept = (n: number): Promise<void> =>
      store.registers.accept(makeKey(5), 'x'.repeat(400), ballot(n), buildLiveRecord(ballot(n), bodyId(n), 0));
    const accepts = Array.from({ length: 3500 }, (_, i) => accept(100 + i));
    await Promise.all([...accepts, store.bodies.stage(makeKey(6), bodyId(6), makeBody(6))]);
    expect(await compact(log.segments.all().length - 1)).toMatchObject({ walks: 0, bodies: [6] });
    expect(throttle.mock.calls.length).toBeGreaterThan(3);
  });

  test('walks after damage in dead data, and for a body that was moved without its key', async () => {
    const { disk, compact, acceptStaged } = await createFixture();
    disk.flipBit(`${DIRECTORY}/log/000001.seg`, SEGMENT_HEADER_BYTES + 60, 1);
    expect(await compact(0)).toMatchObject({ walks: 1, bodies: [2, 3], corruptSegments: new Set() });
    await acceptStaged(makeKey(3));
    expect(await compact(1)).toMatchObject({ walks: 1, bodies: [2, 3] });
  });

  test('finds a body that another key has accepted at the second attempt', async () => {
    const { compact, acceptStaged } = await createFixture();
    await acceptStaged(makeKey(4));
    expect([(await compact(0)).bodies, (await compact(0)).bodies]).toEqual([[2], [3]]);
  });

  test('continues after a damaged index entry, and keeps the segment', async () => {
    const { store, compact } = await createFixture();
    const { index } = store.state;
    const hold = index.hold.bind(index);
    index.hold = (keys, run) =>
      keys.includes(makeKey(2)) ? Promise.reject(new DhtError('DHT_ERR_DATA_DAMAGED', 'lost block')) : hold(keys, run);
    expect(await compact(0)).toMatchObject({ bodies: [3], corruptSegments: new Set([1]) });
  });
});
