/** With room to spare, half-dead segments must return without further writes, and no others may be copied. */
import { describe, expect, test } from '@jest/globals';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import type { DiskSnapshot } from '../../../simulation/harness/sim-disk.ts';
import { dumpStore } from '../store-dump.ts';
import {
  ballot,
  bodyId,
  buildKeyAt,
  buildLiveRecord,
  DIRECTORY,
  openStoreOrThrow,
  storeOptions,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestDisk, createTestRandom, waitTicks } from '../test-disk.ts';

const SETTLE_MS = 100;
const BODY_BYTES = 4096;
const { segmentBytes: SEGMENT_BYTES } = storeOptions;
const KEYS = Array.from({ length: 600 }, (_, n) => buildKeyAt((n * 0x1234_5678_9ab) % 2 ** 48, n));

const selectEvery = (step: number): readonly ObjectKey[] => KEYS.filter((_, n) => n % step === 0);
const selectAllBut = (step: number): readonly ObjectKey[] => KEYS.filter((_, n) => n % step !== step - 1);

class Fixture {
  onOperation: ((operation: string) => void) | null = null;
  readonly disk = createTestDisk('shrink', (operation) => this.onOperation?.(operation));
  store!: LocalStore;
  #clock = createTestClock();
  #writes = 0;

  static async fill(bodyBytes = BODY_BYTES, settleMs = SETTLE_MS): Promise<Fixture> {
    const fixture = new Fixture();
    await fixture.open(settleMs);
    await fixture.put(KEYS, bodyBytes);
    await fixture.wait();
    return fixture;
  }

  async open(settleMs = SETTLE_MS): Promise<void> {
    this.#clock = createTestClock();
    const maintenance = { ...storeOptions.maintenance, checkpointBytes: 4 * SEGMENT_BYTES, settleMs };
    const options = { maintenance, recordCacheBytes: 0, bodyCacheBytes: 0 };
    this.store = await openStoreOrThrow(this.disk.boot(), options, { clock: this.#clock });
  }

  async put(keys: readonly ObjectKey[], bytes = BODY_BYTES): Promise<void> {
    for (const key of keys) {
      const n = ++this.#writes;
      void this.store.registers.promise(key, 'name', ballot(n), { bodyId: bodyId(n), bytes: Buffer.alloc(bytes, n) });
      await this.store.registers.accept(key, key.slice(-4), ballot(n), buildLiveRecord(ballot(n), bodyId(n), bytes));
    }
  }

  async delete(keys: readonly ObjectKey[]): Promise<void> {
    const version = ballot(++this.#writes);
    await Promise.all(keys.map((key) => this.store.registers.accept(key, key.slice(-4), version, tombstone(version))));
  }

  async purge(keys: readonly ObjectKey[]): Promise<void> {
    await this.store.registers.purgeTombstones(keys.map((key) => ({ key, ballot: ballot(this.#writes) })));
  }

  async wait(intervals = 10): Promise<void> {
    for (let i = 0; i < intervals; i++) {
      this.#clock.advance(SETTLE_MS);
      await waitTicks(3);
    }
  }

  async expectNoWrites(): Promise<void> {
    const position = this.store.node.durablePosition();
    const { checkpoints } = this.store.maintenance.report();
    await this.wait(40);
    expect([this.store.node.durablePosition(), this.store.maintenance.report().checkpoints]).toEqual([
      position,
      checkpoints,
    ]);
  }
}

describe('the log shrinks', () => {
  test.each([
    [Infinity, 1024],
    [3, 1024],
    [Infinity, BODY_BYTES],
    [3, BODY_BYTES],
    [10, 4 * BODY_BYTES],
  ])('after all but 1 in %d objects of %i bytes are deleted, and then stays unchanged', async (step, bytes) => {
    const fixture = await Fixture.fill(bytes);
    const usedBytes = fixture.disk.usedBytes();
    const deleted = selectAllBut(step);
    await fixture.delete(deleted);
    const dump = await dumpStore(fixture.store);
    await fixture.wait();
    expect(usedBytes - fixture.disk.usedBytes()).toBeGreaterThan(0.9 * bytes * deleted.length);
    await fixture.expectNoWrites();
    fixture.disk.crash();
    fixture.disk.loseFile(`${DIRECTORY}/log/index/manifest.a`);
    await fixture.open();
    expect(await dumpStore(fixture.store)).toEqual(dump);
  });

  test('after overwrites by smaller objects, during a trickle of writes and deletes', async () => {
    const fixture = await Fixture.fill();
    const usedBytes = fixture.disk.usedBytes();
    await fixture.put(selectAllBut(3), BODY_BYTES / 2);
    for (let n = 2; n < 60; n += 6) {
      await fixture.put(KEYS.slice(n, n + 1));
      await fixture.delete(KEYS.slice(n + 3, n + 4));
      await fixture.wait(1);
    }
    expect(usedBytes - fixture.disk.usedBytes()).toBeGreaterThan((0.9 * BODY_BYTES * KEYS.length) / 3 - SEGMENT_BYTES);
  });

  test('again after tombstones are purged, and so does the index', async () => {
    const fixture = await Fixture.fill();
    await fixture.delete(KEYS);
    await fixture.wait();
    const usedBytes = fixture.disk.usedBytes();
    await fixture.purge(KEYS);
    await fixture.wait();
    expect(fixture.disk.usedBytes()).toBeLessThan(usedBytes / 2);
    expect(fixture.store.totals().logBytes).toBeLessThan(1024);
  });

  test('after a restart at any stage', async () => {
    const fixture = await Fixture.fill();
    const maxBytes = fixture.disk.usedBytes() - 0.9 * BODY_BYTES * selectAllBut(3).length;
    await fixture.delete(selectAllBut(3));
    const snapshots: DiskSnapshot[] = [];
    let operations = 0;
    fixture.onOperation = () => {
      if (operations++ % 29 === 0) snapshots.push(fixture.disk.takeSnapshot());
    };
    await fixture.wait();
    expect(snapshots.length).toBeGreaterThan(10);
    for (const snapshot of snapshots) {
      const restarted = new Fixture();
      restarted.disk.restore(snapshot);
      await restarted.open();
      await restarted.wait();
      expect(restarted.disk.usedBytes()).toBeLessThan(maxBytes);
    }
  });

  test('only once the deletes have subsided', async () => {
    const fixture = await Fixture.fill();
    fixture.store.maintenance.requestCheckpoint();
    for (let part = 0; part < 10; part++) {
      await fixture.delete(KEYS.filter((_, n) => n % 10 === part));
      if (part > 0) await fixture.wait(1);
    }
    await fixture.wait();
    expect(fixture.store.maintenance.report().copiedBytes).toBeLessThan(SEGMENT_BYTES);
  });
});

describe('write amplification', () => {
  test('of overwrites is the same as without shrinking, despite pauses and restarts', async () => {
    const measure = async (settleMs: number): Promise<number> => {
      const fixture = await Fixture.fill(BODY_BYTES, settleMs);
      const random = createTestRandom('overwrites');
      for (let burst = 1; burst <= 12; burst++) {
        await fixture.put(KEYS.filter(() => random.float() < 0.2));
        await fixture.wait();
        if (burst % 4 !== 0) continue;
        await fixture.store.close();
        await fixture.open(settleMs);
        await fixture.wait();
      }
      return fixture.store.node.durablePosition();
    };
    // A restart shifts the later rounds, which moves the total by about 1% either way.
    expect(await measure(SETTLE_MS)).toBeLessThan(1.03 * (await measure(Infinity)));
  });

  test.each([20, 3])('of deleting 1 in %i objects is below one, and the rest counts as reclaimable', async (step) => {
    const fixture = await Fixture.fill();
    const deletedBytes = selectEvery(step).length * BODY_BYTES;
    await fixture.delete(selectEvery(step));
    await fixture.wait();
    expect(fixture.store.maintenance.report().copiedBytes).toBeLessThan(Math.min(deletedBytes, SEGMENT_BYTES));
    expect(fixture.store.maintenance.garbageBytes).toBeGreaterThan(deletedBytes - SEGMENT_BYTES);
    await fixture.store.close();
    await fixture.open();
    await fixture.expectNoWrites();
  });
});
