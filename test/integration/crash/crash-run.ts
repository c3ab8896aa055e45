/**
 * Runs a random workload on a simulated disk with a crash or disk error at a chosen operation. A second crash is then
 * injected during recovery, followed by a full recovery. The store is compared with a model at each stage.
 */
import { createHash } from 'node:crypto';
import { ZERO_BALLOT } from '../../../src/common/domain/registers/ballot.ts';
import { BODY_LIMITS } from '../../../src/common/domain/bodies/body-limits.ts';
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import type { Layout } from '../../../src/common/domain/cluster/layout.ts';
import type { ObjectKey } from '../../../src/common/domain/cluster/ring-position.ts';
import type { Disk } from '../../../src/common/ports/disk.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import type { SimDisk, SimDiskOperation } from '../../simulation/harness/sim-disk.ts';
import type { LocalStore, LocalStoreOptions } from '../../../src/storage/local-store.ts';
import {
  tokenRange,
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  openStore,
  tombstone,
  TINY_INDEX,
  makeSingleNodeLayout,
} from '../../unit/storage/store-fixture.ts';
import { createTestClock, createTestRandom, createTestDisk, tick } from '../../unit/storage/test-disk.ts';
import { peek } from '../../support/peek.ts';

const KEY_COUNT = 8;
const CHUNK_BYTES = 300;
const TICK_MS = 20;
const OPTIONS: Partial<LocalStoreOptions> = {
  ...TINY_INDEX,
  segmentBytes: 2048,
  recordCacheBytes: 0,
  bodyCacheBytes: 0,
  bodies: { ...BODY_LIMITS, inlineBytesMax: 300, chunkBytes: CHUNK_BYTES, lagBytesMax: 1200 },
  maintenance: { checkpointBytes: 3000, minLiveFraction: 0.5, bytesPerSecond: Infinity, settleMs: 2 ** 30 },
};

export interface CrashRunOptions {
  readonly steps: number;
  /** Index of the disk operation before which power is lost. */
  readonly crashAt: number;
  readonly fault: { readonly operation: SimDiskOperation; readonly code: string; readonly skip: number } | null;
  /** Wraps the disk that the store uses. */
  readonly wrapDisk: (disk: Disk) => Disk;
  /** Fault applied to one copy of each index file after the crash, if both manifests exist. */
  readonly indexCopy: 'intact' | 'corrupt' | 'missing';
}

export interface CrashRunOutcome {
  readonly operations: number;
  /** Describes the first violation, or null if there was none. */
  readonly failure: string | null;
  /** Number of calls of each disk operation. */
  readonly counts: ReadonlyMap<SimDiskOperation, number>;
  readonly checkpoints: number;
  readonly compactedSegments: number;
  readonly removedSegments: number;
  /** Whether recovery had to use the twins. */
  readonly usedTwins: boolean;
}

/** The Paxos state of one key. */
interface Register {
  readonly promised: number;
  /**
   * Encodes the accepted value: 0 for none, the ballot for a tombstone, `1000 * ballot + body number` for an object.
   */
  readonly accepted: number;
  readonly isTombstone: boolean;
}

/** Expected state of the store. Immutable: each change produces a new model. */
interface Model {
  readonly registers: ReadonlyMap<number, Register>;
  /** Maps the number of each staged (written but uncommitted) body to its key number. */
  readonly staged: ReadonlyMap<number, number>;
  readonly watermark: number;
  readonly epoch: number;
}

const EMPTY_MODEL: Model = { registers: new Map(), staged: new Map(), watermark: 0, epoch: 0 };

/** The step number also serves as the ballot and the body ID. `remove` deletes a key without leaving a tombstone. */
type Change =
  | { readonly kind: 'promise' | 'stage' | 'stage-large' | 'delete'; readonly keyNumber: number; readonly step: number }
  /** Accepts a record that references a staged body. */
  | { readonly kind: 'accept'; readonly keyNumber: number; readonly step: number; readonly body: number }
  | { readonly kind: 'remove'; readonly keyNumber: number; readonly accepted: number }
  | { readonly kind: 'watermark' | 'layout'; readonly step: number };

const makeKey = (keyNumber: number): ObjectKey => buildKeyAt(keyNumber * 2 ** 45 + 1000, keyNumber);
const isLarge = (bodyNumber: number): boolean => bodyNumber % 4 === 3;
const sha256 = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');
const FULL_RING = tokenRange(0, 0);
/** The token range that the store drops on a cluster layout change. It covers the last two keys. */
const DISCARDED_RANGE = tokenRange(6 * 2 ** 45, 2 ** 48 - 1);
const isDiscarded = (keyNumber: number): boolean => keyNumber >= 6;

function makeBody(bodyNumber: number): Buffer {
  const bytes = Buffer.alloc(isLarge(bodyNumber) ? 301 + ((bodyNumber * 97) % 900) : (bodyNumber * 37) % 300);
  for (let i = 0; i < bytes.length; i++) bytes[i] = i + bodyNumber;
  return bytes;
}

const makeLayout = (epoch: number): Layout => makeSingleNodeLayout(epoch, null);

function generateChange(model: Model, random: Random, step: number): Change {
  const keyNumber = random.intBelow(KEY_COUNT);
  const staged = [...model.staged].filter(([, keyNumber]) => keyNumber < KEY_COUNT);
  const [body, owner] = staged[random.intBelow(Math.max(1, staged.length))] ?? [0, 0];
  const register = model.registers.get(keyNumber);
  switch (random.intBelow(12)) {
    case 0:
      return { kind: 'promise', keyNumber, step };
    case 1:
      return { kind: 'delete', keyNumber, step };
    case 2:
      return register === undefined
        ? { kind: 'watermark', step }
        : { kind: 'remove', keyNumber, accepted: register.accepted };
    case 3:
      return random.intBelow(3) === 0 ? { kind: 'layout', step } : { kind: 'watermark', step };
    default:
      return body === 0 || random.intBelow(3) === 0
        ? { kind: isLarge(step) ? 'stage-large' : 'stage', keyNumber, step }
        : { kind: 'accept', keyNumber: owner, step, body };
  }
}

function applyToModel(model: Model, change: Change): Model {
  const registers = new Map(model.registers);
  const staged = new Map(model.staged);
  switch (change.kind) {
    case 'promise': {
      const { accepted = 0, isTombstone = false } = registers.get(change.keyNumber) ?? {};
      return { ...model, registers: registers.set(change.keyNumber, { promised: change.step, accepted, isTombstone }) };
    }
    case 'delete':
      return {
        ...model,
        registers: registers.set(change.keyNumber, { promised: change.step, accepted: change.step, isTombstone: true }),
      };
    case 'stage':
    case 'stage-large':
      return { ...model, staged: staged.set(change.step, change.keyNumber) };
    case 'accept':
      staged.delete(change.body);
      return {
        ...model,
        staged,
        registers: registers.set(change.keyNumber, {
          promised: change.step,
          accepted: change.step * 1000 + change.body,
          isTombstone: false,
        }),
      };
    case 'remove':
      registers.delete(change.keyNumber);
      return { ...model, registers };
    case 'watermark':
      return { ...model, watermark: change.step };
    case 'layout':
      for (const [keyNumber, { accepted, isTombstone }] of model.registers) {
        if (!isDiscarded(keyNumber)) continue;
        registers.delete(keyNumber);
        // The store keeps the dropped key's body as a cache. The model records it under an otherwise unused key number.
        if (accepted !== 0 && !isTombstone) staged.set(accepted % 1000, KEY_COUNT + keyNumber);
      }
      return { ...model, registers, staged, epoch: change.step };
  }
}

async function applyToStore(store: LocalStore, change: Change): Promise<void> {
  switch (change.kind) {
    case 'promise':
      return store.registers.promise(makeKey(change.keyNumber), `key ${change.keyNumber}`, ballot(change.step), null);
    case 'delete':
      return store.registers.accept(
        makeKey(change.keyNumber),
        `key ${change.keyNumber}`,
        ballot(change.step),
        tombstone(ballot(change.step)),
      );
    case 'stage':
      return store.bodies.stage(makeKey(change.keyNumber), bodyId(change.step), makeBody(change.step));
    case 'stage-large': {
      const bytes = makeBody(change.step);
      const writer = await store.bodies.openBody(makeKey(change.keyNumber), bodyId(change.step), 'SHA256');
      if (typeof writer === 'string') throw new Error(writer);
      try {
        for (let offset = writer.length; offset < bytes.length; offset += CHUNK_BYTES)
          await writer.append(bytes.subarray(offset, offset + CHUNK_BYTES));
        await writer.finish({ size: bytes.length, digest: sha256(bytes) });
      } catch (error) {
        await writer.abort('drop');
        throw error;
      }
      return undefined;
    }
    case 'accept': {
      const bytes = makeBody(change.body);
      const record = buildLiveRecord(ballot(change.step), bodyId(change.body), bytes.length);
      return store.registers.accept(makeKey(change.keyNumber), `key ${change.keyNumber}`, ballot(change.step), {
        ...record,
        body: { ...record.body, where: isLarge(change.body) ? 'file' : 'inline', digest: sha256(bytes) },
      });
    }
    case 'remove': {
      const accepted = change.accepted < 1000 ? change.accepted : Math.floor(change.accepted / 1000);
      return store.registers.dropRegisters([
        { key: makeKey(change.keyNumber), accepted: accepted === 0 ? ZERO_BALLOT : ballot(accepted) },
      ]);
    }
    case 'watermark':
      return store.registers.raiseWatermark(FULL_RING, ballot(change.step));
    case 'layout':
      return store.node.adoptLayout(makeLayout(change.step), [DISCARDED_RANGE]);
  }
}

/** Describes the first difference between the store and the model, or returns null if they match. */
async function findDifference(store: LocalStore, model: Model): Promise<string | null> {
  if ((store.node.layout()?.epoch ?? 0) !== model.epoch)
    return `epoch ${store.node.layout()?.epoch ?? 0}, expected ${model.epoch}`;
  // The watermark is the highest ballot of a purged tombstone. This key is outside DISCARDED_RANGE, so layout changes
  // do not clear its watermark. A ballot's `hlc` (hybrid logical clock) field holds the step number.
  if (store.registers.watermark(buildKeyAt(5)).hlc !== model.watermark)
    return `watermark ${store.registers.watermark(buildKeyAt(5)).hlc}, expected ${model.watermark}`;
  const actual = peek(store)
    .listRegisters()
    .map(({ key }) => key);
  const expected = [...model.registers.keys()].map(makeKey).sort();
  if (actual.toSorted().join() !== expected.join()) return `registers ${actual.join()}, expected ${expected.join()}`;
  for (const [keyNumber, register] of model.registers) {
    const entry = peek(store).getSummary(makeKey(keyNumber));
    const body = register.accepted >= 1000 && !register.isTombstone ? register.accepted % 1000 : null;
    const accepted = body === null ? register.accepted : Math.floor(register.accepted / 1000);
    if (entry?.promised.hlc !== register.promised || entry.accepted.hlc !== accepted) {
      return (
        `key ${keyNumber}: ${entry?.promised.hlc}, ${entry?.accepted.hlc}, ` +
        `expected ${register.promised}, ${accepted}`
      );
    }
    if (accepted === 0) continue;
    const loaded = await store.registers.load(makeKey(keyNumber), entry);
    if (loaded?.name !== `key ${keyNumber}` || loaded.record.version.hlc !== accepted)
      return `record of key ${keyNumber}`;
    if (body !== null && !(await hasBody(store, keyNumber, body))) return `body ${body} of key ${keyNumber}`;
  }
  for (const [step, keyNumber] of model.staged)
    if (!(await hasBody(store, keyNumber % KEY_COUNT, step))) return `staged body ${step}`;
  const names = (await store.scanner.scanNames('', null, 1000)).entries.length;
  const acceptedCount = [...model.registers.values()].filter(({ accepted }) => accepted !== 0).length;
  return names === acceptedCount ? null : `${names} names, expected ${acceptedCount}`;
}

async function hasBody(store: LocalStore, keyNumber: number, bodyNumber: number): Promise<boolean> {
  const expected = makeBody(bodyNumber);
  return (await store.bodies.readBody(makeKey(keyNumber), bodyId(bodyNumber), 0, 1e6))?.bytes.equals(expected) === true;
}

/** One process lifetime, from startup to a crash or clean shutdown. Results that arrive after the crash are ignored. */
interface Lifetime {
  hasEnded: boolean;
}

export class CrashRun {
  readonly #seed: string;
  readonly #options: CrashRunOptions;
  readonly #disk: SimDisk;
  #operationCount = 0;
  readonly #counts = new Map<SimDiskOperation, number>();
  #isFirstLifetime = true;
  #crashAt: number;
  #currentLifetime: Lifetime = { hasEnded: false };
  #previousModel: Model = EMPTY_MODEL;
  /** The model including the change in flight. */
  #model: Model = EMPTY_MODEL;
  #isChangeComplete = true;
  #maintenance = { checkpoints: 0, compactedSegments: 0, removedSegments: 0 };

  constructor(seed: string, options: Partial<CrashRunOptions> = {}) {
    this.#seed = seed;
    this.#options = {
      steps: 60,
      crashAt: Infinity,
      fault: null,
      wrapDisk: (disk) => disk,
      indexCopy: 'intact',
      ...options,
    };
    this.#crashAt = this.#options.crashAt;
    this.#disk = createTestDisk(seed, (operation, count) => {
      this.#operationCount = count;
      this.#counts.set(operation, (this.#counts.get(operation) ?? 0) + 1);
      if (count !== this.#crashAt) return;
      this.#crash();
    });
  }

  async run(): Promise<CrashRunOutcome> {
    let failure = await this.#runLifetime((store, lifetime) => this.#runWorkload(store, lifetime));
    const operations = this.#operationCount;
    const counts = new Map(this.#counts);
    this.#disk.clearFaults();
    this.#isFirstLifetime = false;
    const usedTwins = this.#damageIndex();
    if (failure === null && (this.#crashAt !== Infinity || this.#options.fault !== null)) {
      // Crash again at a varying point during recovery, then recover fully.
      this.#crashAt = this.#operationCount + 1 + ((operations * 7) % 25);
      failure =
        (await this.#runLifetime((store, lifetime) => this.#verifyRecovery(store, lifetime))) ??
        (await this.#runLifetime(async (store, lifetime) => {
          const violation = await this.#verifyRecovery(store, lifetime);
          return violation ?? this.#runWorkload(store, lifetime, 5);
        }));
    }
    return { operations, failure, counts, usedTwins, ...this.#maintenance };
  }

  #damageIndex(): boolean {
    const { indexCopy, crashAt } = this.#options;
    const paths = this.#disk.files().map(([path]) => path);
    if (indexCopy === 'intact' || paths.filter((path) => /manifest\.[ab]$/.test(path)).length < 2) return false;
    for (const path of paths.filter((name) => name.endsWith(crashAt % 2 === 0 ? '.a' : '.b')))
      if (indexCopy === 'corrupt') this.#disk.flipBit(path, 20, 1);
      else this.#disk.loseFile(path);
    return true;
  }

  async #runLifetime(work: (store: LocalStore, lifetime: Lifetime) => Promise<string | null>): Promise<string | null> {
    const lifetime: Lifetime = { hasEnded: false };
    this.#currentLifetime = lifetime;
    let outcome: string | null = null;
    let isFinished = false;
    // Keep advancing the clock, because a log that is out of space retries on a timer.
    const clock = createTestClock();
    const run = (async () => {
      const opened = await openStore(this.#options.wrapDisk(this.#disk.boot()), OPTIONS, {
        clock,
        onFailure: () => {
          if (!lifetime.hasEnded) this.#crash();
        },
        onCorruption: (detail) => {
          if (this.#options.indexCopy === 'intact') outcome ??= detail;
        },
      });
      if (opened.kind !== 'opened') return `failed to open the store: ${JSON.stringify(opened)}`;
      const { fault } = this.#options;
      if (fault !== null && this.#isFirstLifetime) this.#disk.failNext(fault.operation, fault.code, fault.skip);
      const violation = await work(opened.store, lifetime);
      await opened.store.close();
      return violation;
    })()
      .catch((error: unknown) => String(error))
      .then((violation) => {
        if (!lifetime.hasEnded) outcome ??= violation;
        isFinished = true;
      });
    while (!isFinished && !lifetime.hasEnded) {
      await tick();
      clock.advance(TICK_MS);
    }
    if (isFinished) await run;
    return outcome;
  }

  async #runWorkload(store: LocalStore, lifetime: Lifetime, steps = this.#options.steps): Promise<string | null> {
    const random = createTestRandom(`${this.#seed} workload ${this.#operationCount}`);
    const first = this.#model === EMPTY_MODEL ? 1 : 500;
    for (let step = first; step < first + steps; step++) {
      const change = generateChange(this.#model, random, step);
      this.#previousModel = this.#model;
      this.#model = applyToModel(this.#model, change);
      this.#isChangeComplete = false;
      try {
        await applyToStore(store, change);
      } catch (error) {
        if (lifetime.hasEnded) return null;
        // A failed body file write or a full disk only rejects the change. Any other error is fatal.
        const isDiskFull = error instanceof DhtError && error.code === 'DHT_ERR_DISK_FULL';
        if (change.kind !== 'stage-large' && !isDiskFull) throw error;
        this.#model = this.#previousModel;
      }
      if (lifetime.hasEnded) return null;
      this.#isChangeComplete = true;
      if (step % 7 === 0) await tick();
      if (lifetime.hasEnded) return null;
    }
    await tick();
    if (lifetime.hasEnded) return null;
    this.#disk.clearFaults();
    this.#maintenance = store.maintenance.report();
    return findDifference(store, this.#model);
  }

  /**
   * Checks that the recovered state matches the model either before or after the interrupted change. The run continues
   * from whichever model matched.
   */
  async #verifyRecovery(store: LocalStore, lifetime: Lifetime): Promise<string | null> {
    this.#model = this.#dropSetAsideBodies(this.#model);
    this.#previousModel = this.#dropSetAsideBodies(this.#previousModel);
    const currentDifference = await findDifference(store, this.#model);
    if (currentDifference === null) return this.#adoptModel(this.#model, lifetime);
    if (this.#isChangeComplete) return currentDifference;
    const previousDifference = await findDifference(store, this.#previousModel);
    return previousDifference === null
      ? this.#adoptModel(this.#previousModel, lifetime)
      : `state matches neither the new model (${currentDifference}) nor the previous one (${previousDifference})`;
  }

  /** After a torn write, a single node moves the files of staged bodies to `salvaged/`. */
  #dropSetAsideBodies(model: Model): Model {
    const paths = this.#disk.files().map(([path]) => path);
    const isSetAside = (body: number): boolean =>
      paths.some((path) => path.includes(`/salvaged/files/${bodyId(body)}`));
    const staged = new Map([...model.staged].filter(([body]) => !isSetAside(body)));
    return staged.size === model.staged.size ? model : { ...model, staged };
  }

  #adoptModel(model: Model, lifetime: Lifetime): null {
    if (lifetime.hasEnded) return null;
    this.#previousModel = model;
    this.#model = model;
    this.#isChangeComplete = true;
    return null;
  }

  #crash(): void {
    this.#currentLifetime.hasEnded = true;
    this.#disk.crash();
  }
}
