/**
 * Model-based crash tests. A crash is injected at every disk operation of short workloads and at random points of long
 * workloads. Acknowledged changes must survive, and a crash must never be reported as corruption.
 *
 * The corruption tests flip bits in acknowledged data. Corrupt data must never be served: the store must report it or,
 * if it is in the last batch, truncate that batch.
 */
import { describe, expect, test } from '@jest/globals';
import { compareBallots, ZERO_BALLOT, type Ballot } from '../../../src/common/domain/registers/ballot.ts';
import type { BodyId } from '../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../src/common/domain/cluster/ring-position.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import type { SimDisk } from '../../simulation/harness/sim-disk.ts';
import {
  BATCH_HEADER_BYTES,
  BODY_PREFIX_BYTES,
  computeRecordCrc,
  SEGMENT_HEADER_BYTES,
} from '../../../src/storage/log/log-format.ts';
import type { LocalStore, LocalStoreOptions } from '../../../src/storage/local-store.ts';
import { scaled } from '../../support/long-run.ts';
import {
  createSmallLogOptions,
  tokenRange,
  ballot,
  bodyId,
  DIRECTORY,
  buildKeyAt,
  buildLiveRecord,
  node,
  openStoreOrThrow,
  openStore,
  tombstone,
  TINY_INDEX,
} from './store-fixture.ts';
import { createTestDisk, createTestRandom } from './test-disk.ts';
import { silentLog } from '../../support/silent-log.ts';
import { peek } from '../../support/peek.ts';

const SMALL_LOG_OPTIONS: Partial<LocalStoreOptions> = { ...createSmallLogOptions(20_000), ...TINY_INDEX };

interface RegisterModel {
  promised: Ballot;
  accepted: Ballot;
  bodyId: BodyId | null;
}

/** Lower bound on the store's state. Updated only after a change is acknowledged. */
class Model {
  readonly registers = new Map<ObjectKey, RegisterModel>();
  readonly staged = new Map<ObjectKey, Set<BodyId>>();
  peerBootCount = 0;
  watermark = ZERO_BALLOT;
  position = 0;
  bootCount = 0;

  register(key: ObjectKey): RegisterModel {
    const register = this.registers.get(key) ?? { promised: ZERO_BALLOT, accepted: ZERO_BALLOT, bodyId: null };
    this.registers.set(key, register);
    return register;
  }
}

const makeBody = (n: number): Buffer => Buffer.alloc(1 + ((n * 977) % 3000), n & 255);
const makeKey = (n: number): ObjectKey => buildKeyAt((n * 0x100000001) % 2 ** 48, n);

/** Runs a few concurrent changes on different keys. */
async function step(store: LocalStore, model: Model, n: number, random: Random): Promise<void> {
  const changes = Array.from({ length: 1 + random.intBelow(3) }, async (_, i) => {
    const id = n * 10 + i;
    const key = makeKey(random.intBelow(4) * 3 + i);
    const version = ballot(id);
    const register = model.register(key);
    switch (random.intBelow(6)) {
      case 0:
        await store.registers.promise(key, 'n', version, null);
        break;
      case 1:
        await store.registers.raiseWatermark(tokenRange(0, 0), version);
        model.watermark = version;
        return;
      case 2:
        store.node.recordPeerPosition(node(2), id, id);
        await store.registers.accept(key, 'n', version, tombstone(version));
        model.peerBootCount = Math.max(model.peerBootCount, id);
        if (compareBallots(version, register.accepted) > 0)
          Object.assign(register, { accepted: version, bodyId: null });
        break;
      default: {
        const bytes = makeBody(id);
        await store.registers.promise(key, 'n', version, { bodyId: bodyId(id), bytes });
        await store.registers.accept(key, 'n', version, buildLiveRecord(version, bodyId(id), bytes.length));
        if (compareBallots(version, register.accepted) > 0)
          Object.assign(register, { accepted: version, bodyId: bodyId(id) });
      }
    }
    if (compareBallots(version, register.promised) > 0) register.promised = version;
  });
  await Promise.all(changes);
  model.position = Math.max(model.position, store.node.durablePosition());
}

/** Checks that the store contains everything in the model. It may also contain later, unacknowledged changes. */
async function checkAgainstModel(store: LocalStore, model: Model): Promise<void> {
  expect(store.node.recoveredPosition).toBeGreaterThanOrEqual(model.position);
  expect(store.node.bootCount).toBeGreaterThan(model.bootCount);
  model.bootCount = store.node.bootCount;
  for (const [key, expected] of model.registers) {
    const summary = peek(store).getSummary(key);
    expect(compareBallots(summary?.promised ?? ZERO_BALLOT, expected.promised)).toBeGreaterThanOrEqual(0);
    expect(compareBallots(summary?.accepted ?? ZERO_BALLOT, expected.accepted)).toBeGreaterThanOrEqual(0);
    if (summary === null || summary.kind === 'none') continue;
    const loaded = await store.registers.load(key, summary);
    expect(loaded?.record.version).toEqual(summary.accepted);
    if (summary.bodyId !== null) {
      const read = await store.bodies.readBody(key, summary.bodyId, 0, 1e6);
      expect(read?.bytes.equals(makeBody(Number(`0x${summary.bodyId}`)))).toBe(true);
    }
  }
  expect(compareBallots(store.registers.watermark(makeKey(0)), model.watermark)).toBeGreaterThanOrEqual(0);
  expect(store.node.getPeerPosition(node(2))?.bootCount ?? 0).toBeGreaterThanOrEqual(model.peerBootCount);
}

/**
 * Runs the store from boot until the workload finishes or the disk crashes. After a crash, pending calls never settle.
 */
async function runLifetime(
  disk: SimDisk,
  model: Model,
  random: Random,
  firstStep: number,
  steps: number,
  hasCrashed: () => boolean,
): Promise<void> {
  let isFinished = false;
  const lifetime = (async () => {
    const store = await openStoreOrThrow(disk.boot(), SMALL_LOG_OPTIONS);
    await checkAgainstModel(store, model);
    for (let n = firstStep; n < firstStep + steps; n++) await step(store, model, n, random);
  })().finally(() => {
    isFinished = true;
  });
  while (!isFinished && !hasCrashed()) await new Promise((resolve) => setImmediate(resolve));
  if (isFinished) await lifetime;
}

/** Crashes before operation `crashAt`. With `Infinity`, runs without a crash and returns the operation count. */
async function runWithCrash(seed: string, crashAt: number, steps: number): Promise<number> {
  let operations = 0;
  let hasCrashed = false;
  const disk = createTestDisk(seed, (_operation, count) => {
    operations = count;
    if (count !== crashAt) return;
    hasCrashed = true;
    disk.crash();
  });
  const model = new Model();
  await runLifetime(disk, model, createTestRandom(`${seed} workload`), 1, steps, () => hasCrashed);
  if (crashAt === Infinity) return operations;
  hasCrashed = false;
  await runLifetime(disk, model, createTestRandom(`${seed} second`), 1000, 2, () => false);
  await runLifetime(disk, model, createTestRandom(`${seed} third`), 2000, 0, () => false);
  return operations;
}

describe('crashes', () => {
  test.each(scaled([1], [1, 2, 3, 4]))(
    'a crash at any operation of a short workload loses no acknowledged change (workload %i)',
    async (workload) => {
      const operations = await runWithCrash(`short ${workload}`, Infinity, 8);
      expect(operations).toBeGreaterThan(20);
      for (let crashAt = 1; crashAt <= operations; crashAt++) await runWithCrash(`short ${workload}`, crashAt, 8);
    },
  );

  test('repeated crashes in long workloads lose no acknowledged change', async () => {
    for (let seed = 0; seed < scaled(5, 20); seed++) {
      let crashAt = Infinity;
      let hasCrashed = false;
      const disk = createTestDisk(`long ${seed}`, (_operation, count) => {
        if (count < crashAt) return;
        crashAt = Infinity;
        hasCrashed = true;
        disk.crash();
      });
      let operations = 0;
      const random = createTestRandom(`long ${seed} workload`);
      const model = new Model();
      for (let lifetime = 0; lifetime < 12; lifetime++) {
        hasCrashed = false;
        operations += 200;
        crashAt = random.intBelow(2) === 0 ? operations + random.intBelow(150) : Infinity;
        await runLifetime(disk, model, random, lifetime * 1000, 25, () => hasCrashed);
      }
    }
  });

  test('a torn write is truncated on the first restart and not reported on the next', async () => {
    const warnings: string[] = [];
    for (let seed = 0; seed < 120; seed++) {
      let hasCrashed = false;
      // Only a crash between a write and its sync can tear it. Counting syncs keeps that independent of other I/O.
      let syncsLeft = 5 + (seed % 20);
      const disk = createTestDisk(`torn ${seed}`, (operation) => {
        if (operation !== 'sync' || --syncsLeft !== 0) return;
        hasCrashed = true;
        disk.crash();
      });
      const model = new Model();
      await runLifetime(disk, model, createTestRandom(`torn ${seed}`), 1, 50, () => hasCrashed);
      const store = await openStoreOrThrow(disk.boot(), SMALL_LOG_OPTIONS, {
        log: { ...silentLog, warn: (message) => warnings.push(message) },
      });
      await checkAgainstModel(store, model);
      await store.close();
      const truncationCount = warnings.length;
      await (
        await openStoreOrThrow(disk.boot(), SMALL_LOG_OPTIONS, {
          log: { ...silentLog, warn: (message) => warnings.push(message) },
        })
      ).close();
      expect(warnings.length).toBe(truncationCount);
    }
    expect(warnings.length).toBeGreaterThan(3);
  });
});

describe('corruption', () => {
  const LOG = `${DIRECTORY}/log/000001.seg`;

  /** Writes three batches with one object each. */
  async function writeThreeBatches(isClosed = true): Promise<{ disk: SimDisk; ends: number[] }> {
    const disk = createTestDisk('corruption');
    const store = await openStoreOrThrow(disk.boot());
    const ends: number[] = [];
    for (const n of [1, 2, 3]) {
      await store.registers.promise(makeKey(n), 'n', ballot(n), { bodyId: bodyId(n), bytes: makeBody(n) });
      ends.push(store.node.durablePosition() + SEGMENT_HEADER_BYTES);
    }
    if (isClosed) await store.close();
    else disk.crash();
    return { disk, ends };
  }

  test('corrupt metadata before the last batch fails startup without modifying the disk', async () => {
    const { disk: intact, ends } = await writeThreeBatches();
    const log = intact.snapshot().get(LOG) ?? Buffer.alloc(0);
    const bodies = [1, 2].map((n) => {
      const offset = log.indexOf(makeBody(n));
      return { from: offset - BODY_PREFIX_BYTES, to: offset + makeBody(n).length };
    });
    for (let position = 0; position < (ends[1] ?? 0); position++) {
      if (bodies.some(({ from, to }) => position >= from && position < to)) continue;
      const { disk } = await writeThreeBatches();
      disk.flipBit(LOG, position, position % 8);
      const before = disk.snapshot().get(LOG);
      const outcome = await openStore(disk.boot());
      expect(outcome).toMatchObject({ kind: 'corrupt', file: LOG });
      expect(before !== undefined && disk.snapshot().get(LOG)?.equals(before)).toBe(true);
    }
  });

  test('a corrupt body before the last batch loses only that body', async () => {
    const { disk: intact } = await writeThreeBatches();
    const offset = intact.snapshot().get(LOG)?.indexOf(makeBody(1)) ?? 0;
    for (const position of [offset, offset + 500, offset + makeBody(1).length - 1]) {
      const { disk } = await writeThreeBatches();
      disk.flipBit(LOG, position, 2);
      const store = await openStoreOrThrow(disk.boot());
      expect([1, 2, 3].map((n) => peek(store).hasBody(makeKey(n), bodyId(n)))).toEqual([false, true, true]);
      expect(peek(store).getSummary(makeKey(1))?.promised).toEqual(ballot(1));
      await store.close();
    }
  });

  test('a flipped bit in the last batch is not mistaken for a torn write', async () => {
    const { ends } = await writeThreeBatches();
    for (const position of [ends[1] ?? 0, (ends[1] ?? 0) + BATCH_HEADER_BYTES + 3, (ends[2] ?? 0) - 1]) {
      // After a power failure, only the batch itself shows that it was complete.
      const { disk } = await writeThreeBatches(false);
      disk.flipBit(LOG, position, 3);
      const outcome = await openStore(disk.boot());
      // A corrupt body does not prevent startup.
      if (outcome.kind === 'opened') expect(outcome.store.node.recoveredPosition + SEGMENT_HEADER_BYTES).toBe(ends[2]);
      else expect(outcome.kind).toBe('corrupt');
    }
  });

  test.each([
    ['intact', false],
    ['corrupt', true],
  ])(
    'if a new, empty segment follows the last batch, startup fails only if that batch is corrupt (%s)',
    async (_, isCorrupt) => {
      const { disk, ends } = await writeThreeBatches();
      if (isCorrupt) disk.flipBit(LOG, (ends[1] ?? 0) + BATCH_HEADER_BYTES + 3, 3);
      const mountedDisk = disk.boot();
      await (await mountedDisk.open(`${DIRECTORY}/log/000002.seg`, 'create')).close();
      await mountedDisk.syncDirectory(`${DIRECTORY}/log`);
      // A segment is created only after the previous one is durable, so this cannot be a torn write.
      expect((await openStore(disk.boot())).kind).toBe(isCorrupt ? 'corrupt' : 'opened');
    },
  );

  test('a corrupt identity file fails startup', async () => {
    for (const position of [2, 30, 60, 100, 140]) {
      const { disk } = await writeThreeBatches();
      disk.flipBit(`${DIRECTORY}/node.json`, position, 0);
      expect(await openStore(disk.boot())).toMatchObject({ kind: 'corrupt', file: `${DIRECTORY}/node.json` });
    }
  });

  test('at runtime, a corrupt body is dropped and a corrupt record fails the read', async () => {
    const corruptions: string[] = [];
    const disk = createTestDisk('running');
    const store = await openStoreOrThrow(disk.boot(), SMALL_LOG_OPTIONS, {
      onCorruption: (detail) => corruptions.push(detail),
    });
    const bytes = makeBody(1);
    await store.registers.promise(makeKey(1), 'n', ballot(1), { bodyId: bodyId(1), bytes });
    const bodyEnd = store.node.durablePosition() + SEGMENT_HEADER_BYTES;
    await store.registers.accept(makeKey(1), 'n', ballot(1), buildLiveRecord(ballot(1), bodyId(1), bytes.length));
    disk.flipBit(LOG, bodyEnd - 5, 1);
    expect(await store.bodies.readBody(makeKey(1), bodyId(1), 0, 10)).toBeNull();
    expect(peek(store).hasBody(makeKey(1), bodyId(1))).toBe(false);
    disk.flipBit(LOG, store.node.durablePosition() + SEGMENT_HEADER_BYTES - 5, 1);
    const summary = peek(store).getSummary(makeKey(1));
    await expect(summary === null ? null : store.registers.load(makeKey(1), summary)).rejects.toMatchObject({
      code: 'DHT_ERR_DATA_DAMAGED',
    });
    expect(corruptions.length).toBe(2);
  });

  test('a torn write is not reported as corruption, even if it contains batches from another log', async () => {
    const { disk, ends } = await writeThreeBatches();
    const copied = disk.snapshot().get(LOG)?.subarray(SEGMENT_HEADER_BYTES, ends[2]) ?? Buffer.alloc(0);
    const other = createTestDisk('other');
    const store = await openStoreOrThrow(other.boot(), {}, { random: createTestRandom('another salt') });
    await store.registers.promise(makeKey(1), 'n', ballot(1), { bodyId: bodyId(1), bytes: copied });
    other.crash();
    await (await other.boot().open(LOG, 'update')).writeDurably(SEGMENT_HEADER_BYTES, [Buffer.alloc(448)]);
    expect((await openStore(other.boot(), {}, { random: createTestRandom('another salt') })).kind).toBe('opened');
  });

  test('an unknown record type is reported as corruption instead of being skipped', async () => {
    const { disk } = await writeThreeBatches();
    const mountedDisk = disk.boot();
    const file = await mountedDisk.open(LOG, 'update');
    const offset = SEGMENT_HEADER_BYTES + BATCH_HEADER_BYTES;
    const metaBytes = (await file.read(offset + 6, 4)).readUInt32BE(0);
    const record = await file.read(offset, 10 + metaBytes);
    record[4] = 99;
    record.writeUInt32BE(computeRecordCrc(record), 0);
    await file.write(offset, [record]);
    await file.sync();
    expect(await openStore(disk.boot())).toMatchObject({
      kind: 'corrupt',
      detail: 'unknown log record type 99',
      offset,
    });
  });
});
