/**
 * Injects a crash at every disk operation of workloads with large bodies (object data). An acknowledged body must stay
 * readable until its record is replaced, no file may be unlinked before its replacement is durable, and a crash must
 * not be reported as corruption.
 */
import { describe, expect, test } from '@jest/globals';
import { createHash } from 'node:crypto';
import { compareBallots } from '../../../../src/common/domain/registers/ballot.ts';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { ObjectRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import type { Random } from '../../../../src/common/ports/random.ts';
import type { SimDisk } from '../../../simulation/harness/sim-disk.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import { scaled } from '../../../support/long-run.ts';
import {
  createSmallLogOptions,
  ballot,
  bodyId,
  DIRECTORY,
  buildKeyAt,
  buildLiveRecord,
  openStoreOrThrow,
  tombstone,
} from '../store-fixture.ts';
import { createTestRandom, createTestDisk, tick } from '../test-disk.ts';
import { peek } from '../../../support/peek.ts';

const CHUNK_BYTES = 300;
const OPTIONS: Partial<LocalStoreOptions> = {
  ...createSmallLogOptions(2000),
  bodies: { ...BODY_LIMITS, inlineBytesMax: 300, chunkBytes: CHUNK_BYTES, lagBytesMax: 1200 },
};

const isInline = (n: number): boolean => n % 3 === 0;
const makeKey = (n: number): ObjectKey => buildKeyAt(n * 0x100000001, n);
const makeBody = (n: number): Buffer => {
  // Some bodies are large enough to trigger a background fsync.
  const size = isInline(n) ? (n * 37) % 300 : n % 7 === 0 ? 20_000 + n : 301 + ((n * 977) % 3000);
  const bytes = Buffer.alloc(size);
  for (let i = 0; i < size; i++) bytes[i] = i + n + (i >> 8);
  return bytes;
};
const sha256 = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');

function makeRecord(n: number): ObjectRecord {
  const record = buildLiveRecord(ballot(n), bodyId(n), makeBody(n).length);
  return { ...record, body: { ...record.body, where: isInline(n) ? 'inline' : 'file', digest: sha256(makeBody(n)) } };
}

/** Acknowledged state: the latest accepted write of each key, and the staged bodies that no record references. */
class Model {
  readonly accepted = new Map<ObjectKey, { n: number; isTombstone: boolean }>();
  readonly staged = new Map<number, ObjectKey>();
}

/** Even numbers are uploads, which are written in place. Odd numbers are downloads. */
async function stage(store: LocalStore, key: ObjectKey, n: number): Promise<void> {
  const bytes = makeBody(n);
  if (isInline(n)) return store.bodies.stage(key, bodyId(n), bytes);
  const check = n % 2 === 0 ? 'size' : 'SHA256';
  const writer = await store.bodies.openBody(key, bodyId(n), check);
  if (typeof writer === 'string') throw new Error(writer);
  for (let offset = writer.length; offset < bytes.length; offset += CHUNK_BYTES) {
    await writer.append(bytes.subarray(offset, offset + CHUNK_BYTES));
    // Some transfers are interrupted and resumed.
    if (n % 5 === 0 && offset === CHUNK_BYTES) {
      await writer.abort('keep');
      return stage(store, key, n);
    }
  }
  if ((await writer.finish({ size: bytes.length, digest: sha256(bytes) })) !== 'stored') throw new Error('mismatch');
}

async function runStep(store: LocalStore, model: Model, n: number, random: Random): Promise<void> {
  const key = makeKey(random.intBelow(3));
  if (random.intBelow(4) === 0) {
    await store.registers.accept(key, `key ${key}`, ballot(n), tombstone(ballot(n)));
    model.accepted.set(key, { n, isTombstone: true });
    return;
  }
  await stage(store, key, n);
  model.staged.set(n, key);
  expect(peek(store).hasBody(key, bodyId(n))).toBe(true);
  if (random.intBelow(4) === 0) return;
  const acceptPromise = store.registers.accept(key, `key ${key}`, ballot(n), makeRecord(n));
  model.staged.delete(n);
  await acceptPromise;
  model.accepted.set(key, { n, isTombstone: false });
}

async function verifyStore(store: LocalStore, model: Model): Promise<void> {
  for (const [key, expected] of model.accepted) {
    const summary = peek(store).getSummary(key);
    expect(compareBallots(summary?.accepted ?? ballot(0), ballot(expected.n))).toBeGreaterThanOrEqual(0);
    if (summary?.bodyId === null || summary === null) continue;
    expect(peek(store).hasBody(key, summary.bodyId)).toBe(true);
    const n = Number(`0x${summary.bodyId}`);
    expect((await store.bodies.readBody(key, summary.bodyId, 0, 1e6))?.bytes.equals(makeBody(n))).toBe(true);
  }
  for (const [n, key] of model.staged) {
    expect((await store.bodies.readBody(key, bodyId(n), 0, 1e6))?.bytes.equals(makeBody(n))).toBe(true);
  }
  const names = (await store.scanner.scanNames('', null, 100)).entries.map(({ key }) => key).sort();
  const accepted = [0, 1, 2]
    .map(makeKey)
    .filter((key) => peek(store).getSummary(key) !== null && peek(store).getSummary(key)?.kind !== 'none');
  expect(names).toEqual(accepted.sort());
}

/**
 * Runs the store from startup until the workload finishes or crashes. After a crash, the store's promises never settle.
 */
async function runProcess(
  disk: SimDisk,
  model: Model,
  random: Random,
  first: number,
  steps: number,
  hasCrashed: () => boolean,
): Promise<void> {
  let isFinished = false;
  const lifetime = (async () => {
    const store = await openStoreOrThrow(disk.boot(), OPTIONS, {
      onCorruption: (detail) => {
        throw new Error(detail);
      },
      onFailure: (error) => {
        throw error as Error;
      },
    });
    await verifyStore(store, model);
    for (let n = first; n < first + steps; n++) await runStep(store, model, n, random);
    await verifyStore(store, model);
    await store.close();
  })().finally(() => {
    isFinished = true;
  });
  while (!isFinished && !hasCrashed()) await new Promise((resolve) => setImmediate(resolve));
  if (isFinished) await lifetime;
}

/** Checks that there is exactly one body file per stored large body. */
function expectNoLeftovers(disk: SimDisk, model: Model): void {
  const files = [...disk.snapshot().keys()].filter((path) => path.startsWith(`${DIRECTORY}/bodies/`)).length;
  const referencedCount = [...model.accepted.values()].filter(
    ({ n, isTombstone }) => !isTombstone && !isInline(n),
  ).length;
  const staged = [...model.staged.keys()].filter((n) => !isInline(n)).length;
  expect(files).toBe(referencedCount + staged);
}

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
  await runProcess(disk, model, createTestRandom(`${seed} workload`), 1, steps, () => hasCrashed);
  if (crashAt === Infinity) {
    expectNoLeftovers(disk, model);
    return operations;
  }
  hasCrashed = false;
  await runProcess(disk, model, createTestRandom(`${seed} second`), 1000, 3, () => false);
  await runProcess(disk, model, createTestRandom(`${seed} third`), 2000, 0, () => false);
  return operations;
}

describe('crashes with large bodies', () => {
  test.each(scaled([1], [1, 2, 3]))(
    `a crash at ${scaled('every seventh', 'any')} operation loses no acknowledged change (workload %i)`,
    async (workload) => {
      const operations = await runWithCrash(`bodies ${workload}`, Infinity, 8);
      expect(operations).toBeGreaterThan(100);
      for (let crashAt = 1; crashAt <= operations; crashAt += scaled(7, 1))
        await runWithCrash(`bodies ${workload}`, crashAt, 8);
    },
    60_000,
  );

  test('repeated crashes lose no acknowledged change', async () => {
    for (let seed = 0; seed < scaled(4, 15); seed++) {
      let crashAt = Infinity;
      let hasCrashed = false;
      let operations = 0;
      const disk = createTestDisk(`lives ${seed}`, (_operation, count) => {
        operations = count;
        if (count < crashAt) return;
        crashAt = Infinity;
        hasCrashed = true;
        disk.crash();
      });
      const random = createTestRandom(`lives ${seed} workload`);
      const model = new Model();
      for (let lifetime = 1; lifetime < 8; lifetime++) {
        hasCrashed = false;
        crashAt = random.intBelow(3) > 0 ? operations + 10 + random.intBelow(600) : Infinity;
        await runProcess(disk, model, random, lifetime * 1000, 10, () => hasCrashed);
      }
    }
  }, 60_000);

  test('detects data loss if files are unlinked before their replacement is durable', async () => {
    let lostCount = 0;
    for (let seed = 0; seed < 20; seed++) {
      const disk = createTestDisk(`early ${seed}`);
      const store = await openStoreOrThrow(disk.boot(), { ...OPTIONS, unlinkBeforeSync: true });
      await stage(store, makeKey(1), 1);
      await store.registers.accept(makeKey(1), 'n', ballot(1), makeRecord(1));
      // Blocks the log until the crash.
      disk.failNext('write', 'ENOSPC', 0, '.seg');
      void store.registers.accept(makeKey(1), 'n', ballot(2), tombstone(ballot(2)));
      await tick();
      const reopened = await openStoreOrThrow(disk.boot(), OPTIONS);
      if (peek(reopened).getSummary(makeKey(1))?.kind === 'object' && !peek(reopened).hasBody(makeKey(1), bodyId(1)))
        lostCount++;
    }
    expect(lostCount).toBeGreaterThan(0);
  });
});
