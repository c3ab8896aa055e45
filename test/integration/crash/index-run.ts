/**
 * Runs pipelined changes on a store with a tiny index and a slow disk, so that they race with flushes, merges, discards
 * and compaction. After each restart, the index must equal the model after a prefix of the changes that includes every
 * acknowledged one.
 */
import assert from 'node:assert/strict';
import type { ObjectKey } from '../../../src/common/domain/cluster/ring-position.ts';
import type { BodyId } from '../../../src/common/domain/ids.ts';
import { ZERO_BALLOT, type Ballot } from '../../../src/common/domain/registers/ballot.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import type { RegisterSummary } from '../../../src/storage/io/store.ts';
import { SimDisk, type SimDiskOperation } from '../../simulation/harness/sim-disk.ts';
import { assertIndexConsistent } from '../../unit/storage/index/index-consistency.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  createSmallLogOptions,
  makeSingleNodeLayout,
  openStoreOrThrow,
  TINY_INDEX,
  tokenRange,
  tombstone,
} from '../../unit/storage/store-fixture.ts';
import { createTestClock, createTestRandom, tick, type TestClock } from '../../unit/storage/test-disk.ts';

export type Fault = 'crash' | 'kill' | 'ENOSPC';
type Register = Pick<RegisterSummary, 'promised' | 'accepted' | 'kind' | 'bodyId' | 'hasWork' | 'isHidden'>;
type Model = Map<ObjectKey, Register>;

const KEY_COUNT = 32;
const KEY_SPACING = 2 ** 48 / KEY_COUNT;
const OPTIONS = { ...createSmallLogOptions(8000, 2048), ...TINY_INDEX, indexBytesMax: 20 * 1024 };
const WRITES: readonly SimDiskOperation[] = ['write', 'sync', 'rename', 'remove', 'sync-directory'];
const EMPTY: Register = {
  promised: ZERO_BALLOT,
  accepted: ZERO_BALLOT,
  kind: 'none',
  bodyId: null,
  hasWork: false,
  isHidden: false,
};
const RETRY_MS = 100;
const MAX_TICKS = 100_000;

const makeKey = (n: number): ObjectKey => buildKeyAt((n % KEY_COUNT) * KEY_SPACING + 1);
const makeName = (key: ObjectKey): string => `name ${key[1]}${key[0]}`;
const makeBody = (id: BodyId): Buffer => Buffer.from(id.repeat(3));

function formatModel(model: Model): string {
  const rows = [...model].map(([key, r]) =>
    JSON.stringify([key, r.promised, r.accepted, r.kind, r.bodyId, r.hasWork, r.isHidden]),
  );
  return rows.sort().join('\n');
}

export class IndexRun {
  /** The disk operations of the last lifetime at which a fault could have been injected. */
  writes = 0;
  store: LocalStore | null = null;
  readonly #disk: SimDisk;
  readonly #random: Random;
  #clock: TestClock = createTestClock();
  #onWrite: (operation: SimDiskOperation) => void = () => undefined;
  /** The model after the last acknowledged change, and after each later one. */
  #history: Model[] = [new Map<ObjectKey, Register>()];
  /** Their loss is not logged, so a restart may bring them back. */
  readonly #lostBodies = new Set<BodyId>();
  #step = 0;

  constructor(seed: string) {
    this.#random = createTestRandom(seed);
    const clock: TestClock = { ...this.#clock, after: (ms, run) => this.#clock.after(ms, run) };
    const onOperation = (operation: SimDiskOperation): void => {
      if (WRITES.includes(operation)) this.#onWrite(operation);
    };
    this.#disk = new SimDisk(
      { clock, random: this.#random.fork('disk'), onOperation },
      { capacityBytes: 2 ** 30, syncLatency: { minMs: 0, maxMs: 12 }, otherLatency: { minMs: 0, maxMs: 4 } },
    );
  }

  /** Starts the store, checks it, and makes changes. It is never closed. Rejects on a violation. */
  async runLifetime(steps: number, fault: Fault = 'crash', faultAt = Infinity): Promise<void> {
    const status = { hasEnded: false, errors: [] as unknown[] };
    const onError = (error: unknown): void => void status.errors.push(error);
    this.#clock = createTestClock();
    this.#disk.clearFaults();
    this.writes = 0;
    this.store = null;
    this.#onWrite = (operation) => {
      if (++this.writes !== faultAt) return;
      status.hasEnded = fault !== 'ENOSPC';
      if (fault !== 'ENOSPC') this.#disk[fault]();
      else if (this.store !== null) this.#disk.failNext(operation === 'rename' ? operation : 'write', fault);
    };
    void this.#runStore(steps, onError).then(() => (status.hasEnded = true), onError);
    for (let ticks = 0; !status.hasEnded && status.errors.length === 0; ticks++) {
      assert(ticks < MAX_TICKS, 'the store hangs');
      this.#clock.advance(3);
      await tick();
    }
    if (status.errors.length > 0) throw new Error(`${fault} at write ${faultAt}`, { cause: status.errors[0] });
  }

  async #runStore(steps: number, onError: (error: unknown) => void): Promise<void> {
    const deps = { clock: this.#clock, onFailure: onError, onCorruption: onError };
    const store = await openStoreOrThrow(this.#disk.boot(), OPTIONS, deps);
    this.store = store;
    this.#history = [await this.#verify(store, this.#history)];
    for (let i = 0; i < steps; i++) {
      const key = makeKey(this.#random.intBelow(KEY_COUNT));
      const { done } = await store.registers.hold(key, () => ({ done: this.#applyChange(store, key).catch(onError) }));
      if (this.#random.intBelow(3) === 0) await done;
    }
    if (steps > 0) await this.#verify(store, this.#history.slice(-1));
  }

  async #applyChange(store: LocalStore, key: ObjectKey): Promise<void> {
    // New node IDs keep appearing, because base entries refer to them by number.
    const version = ballot(++this.#step, 1, 1 + this.#random.intBelow(this.#step));
    const model = new Map(this.#history.at(-1));
    const position = store.node.appendedPosition();
    const roll = this.#random.intBelow(20);
    if (roll === 0) return this.#loseBody(store, key);
    const done = roll < 5 ? this.#remove(store, key, model) : this.#write(store, key, model, version);
    // A log that waits for space rejects writes.
    if (store.node.appendedPosition() === position)
      return done.catch(() => new Promise((resolve) => void this.#clock.after(RETRY_MS, resolve)));
    this.#history.push(model);
    await done;
    // A promise below the ceiling is acknowledged before it is durable.
    if (model.get(key)?.promised === version && model.get(key)?.accepted !== version) return;
    this.#history.splice(0, this.#history.indexOf(model));
  }

  #write(store: LocalStore, key: ObjectKey, model: Model, version: Ballot): Promise<void> {
    const roll = this.#random.intBelow(8);
    const register = { ...EMPTY, promised: version, accepted: version };
    if (roll === 0) {
      model.set(key, { ...(model.get(key) ?? EMPTY), promised: version });
      return store.registers.promise(key, makeName(key), version, null);
    }
    if (roll === 1) {
      model.set(key, { ...register, kind: 'tombstone' });
      return store.registers.accept(key, makeName(key), version, tombstone(version));
    }
    const id = bodyId(version.hlc);
    const flags = { hasWork: roll % 2 === 0, isHidden: roll % 3 === 0 };
    model.set(key, { ...register, kind: 'object', bodyId: id, ...flags });
    // A volume that has just run out of space rejects bodies.
    store.bodies.stage(key, id, makeBody(id)).catch(() => this.#lostBodies.add(id));
    return store.registers.accept(key, makeName(key), version, {
      ...buildLiveRecord(version, id, makeBody(id).length),
      ...flags,
    });
  }

  async #remove(store: LocalStore, key: ObjectKey, model: Model): Promise<void> {
    if (this.#random.intBelow(3) === 0) {
      const [first, count] = [this.#random.intBelow(KEY_COUNT), 1 + this.#random.intBelow(KEY_COUNT / 2)];
      for (let i = 0; i < count; i++) model.delete(makeKey(first + i));
      const range = tokenRange(first * KEY_SPACING, ((first + count) % KEY_COUNT) * KEY_SPACING);
      return store.node.adoptLayout(makeSingleNodeLayout(this.#step), [range]);
    }
    const { kind, promised, accepted } = model.get(key) ?? EMPTY;
    model.delete(key);
    if (kind === 'object') await store.registers.dropRegisters([{ key, accepted }]);
    else await store.registers.purgeTombstones([{ key, ballot: promised }]);
  }

  #loseBody({ state }: LocalStore, key: ObjectKey): void {
    const { bodyId: id = null, bodyAt = 0 } = state.index.findStored(key) ?? {};
    if (id === null) return;
    this.#lostBodies.add(id);
    state.markBodyLost(key, id, bodyAt);
  }

  /** Returns the candidate that the store matches. */
  async #verify(store: LocalStore, candidates: readonly Model[]): Promise<Model> {
    const { entries } = await store.scanner.scan(tokenRange(0, 0), null, Infinity);
    const model: Model = new Map(entries.map((entry) => [entry.key, entry]));
    const actual = formatModel(model);
    const expected = candidates.map(formatModel);
    if (!expected.includes(actual)) assert.equal(actual, expected.at(-1));
    const { entries: listed } = await store.scanner.scanNames('', null, Infinity);
    assert.equal(listed.length, entries.filter(({ kind }) => kind !== 'none').length);
    const checks = listed.map(async (entry) => {
      const { key, accepted } = entry;
      const [record] = await store.registers.loadListed([entry]);
      assert.deepEqual([entry.name, record?.version], [makeName(key), accepted]);
      const id = model.get(key)?.bodyId ?? null;
      if (id !== null && !this.#lostBodies.has(id))
        assert.deepEqual((await store.bodies.readBody(key, id, 0, 1000))?.bytes, makeBody(id));
    });
    await Promise.all(checks);
    assertIndexConsistent(store, this.#disk);
    return model;
  }
}
