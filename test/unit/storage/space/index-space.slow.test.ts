/** With tiny objects, the index takes much of the volume, and deletes need space before they free any. */
import { expect, test } from '@jest/globals';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { ballot, bodyId, buildLiveRecord, openStoreOrThrow, storeOptions, tombstone } from '../store-fixture.ts';
import { createTestClock, createTestDisk, waitTicks } from '../test-disk.ts';

const MIB = 2 ** 20;
const BODY_BYTES = 200;
const WRITES_PER_SECOND = 100;

class Volume {
  readonly disk = createTestDisk('index space');
  readonly names: string[] = [];
  store!: LocalStore;
  #clock = createTestClock();

  async open(): Promise<void> {
    const space = { ...storeOptions.space, ballastBytes: MIB, ballastChunkBytes: MIB / 4 };
    const tables = { blockBytes: 1024, fileBytes: MIB, mergeWidth: 8 };
    this.#clock = createTestClock();
    this.store = await openStoreOrThrow(this.disk.boot(), { space, tables }, { clock: this.#clock });
  }

  async fill(): Promise<void> {
    this.disk.setCapacity(6 * MIB);
    await this.open();
    while (this.store.admission.checkCapacity('client') === null) {
      for (let i = 0; i < WRITES_PER_SECOND; i++) void this.#put();
      await this.pass(1);
    }
  }

  async #put(): Promise<void> {
    const name = objectKey(`${this.names.length}`, 48).slice(0, 20);
    const [key, id] = [objectKey(name, 48), bodyId(this.names.push(name))];
    await this.store.registers.promise(key, name, ballot(1), { bodyId: id, bytes: Buffer.alloc(BODY_BYTES) });
    await this.store.registers.accept(key, name, ballot(1), buildLiveRecord(ballot(1), id, BODY_BYTES));
  }

  async delete(names: readonly string[]): Promise<void> {
    for (const [i, name] of names.entries()) {
      void this.store.registers.accept(objectKey(name, 48), name, ballot(2), tombstone(ballot(2)));
      if (i % WRITES_PER_SECOND !== 0) continue;
      await this.pass(1);
      expect({ i, isStalled: this.store.space.view().isStalled }).toEqual({ i, isStalled: false });
    }
    await this.pass(1);
  }

  async pass(seconds: number): Promise<void> {
    for (let i = 0; i < 10 * seconds; i++) {
      this.#clock.advance(100);
      await waitTicks(1);
    }
  }
}

test('a full volume survives deleting all objects in scattered order, and a restart midway', async () => {
  const volume = new Volume();
  await volume.fill();
  expect(volume.store.maintenance.report().checkpointBytes).toBeGreaterThan(MIB);
  const names = volume.names.toSorted();
  await volume.delete(names.splice(0, names.length / 4));
  volume.disk.crash();
  await volume.open();
  await volume.delete(names);
  await volume.pass(30);
  expect(volume.store.totals().objects).toBe(0);
  expect(volume.store.space.view().level).toBe('ample');
  expect(volume.store.diskBytes() / volume.disk.usedBytes()).toBeCloseTo(1, 1);
});
