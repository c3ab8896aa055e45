/** What a store keeps for plain copies, and what a start and a salvage make of such a copy (protocol#plain-copies). */
import { describe, expect, test } from '@jest/globals';
import { deriveLinkId, type BodyId, type ClusterId } from '../../../../src/common/domain/ids.ts';
import type { LocalStore, LocalStoreOptions } from '../../../../src/storage/local-store.ts';
import { BATCH_MAGIC } from '../../../../src/storage/log/log-format.ts';
import { peek } from '../../../support/peek.ts';
import { buildLayout, buildMember } from '../../../support/builders.ts';
import { LARGE, mountCopy, put, readValues, salvage, toKey, type Files } from '../directory/salvage/salvage-fixture.ts';
import {
  ballot,
  bodyId,
  node,
  openStore,
  openStoreOrThrow,
  storeOptions,
  TINY_INDEX,
  tombstone,
} from '../store-fixture.ts';
import { createTestClock, createTestDisk, waitTicks } from '../test-disk.ts';

const RETENTION_MS = 12 * 3_600_000;
const MIB = 2 ** 20;
const OPTIONS = {
  ...TINY_INDEX,
  segmentBytes: 16 * 1024,
  retentionMs: RETENTION_MS,
  maintenance: { ...storeOptions.maintenance, checkpointBytes: 64 * 1024, settleMs: 1_000 },
};
/** The content of the objects that compaction moves. */
const MOVED = 'moved'.repeat(200);

class Fixture {
  readonly disk = createTestDisk('retention');
  readonly #clock = createTestClock();
  store!: LocalStore;
  #hlc = 0;

  static async create(options: Partial<LocalStoreOptions> = {}): Promise<Fixture> {
    const fixture = new Fixture();
    await fixture.open(options);
    const { nodeId } = fixture.store.node;
    const member = buildMember(nodeId, storeOptions.name, [1]);
    const range = { end: member.tokens[0] as never, old: [nodeId], new: [nodeId], replicaStartEpochs: new Map() };
    const layout = buildLayout([member], [nodeId], [range], { clusterId: node(1) as string as ClusterId, epoch: 1 });
    await fixture.store.node.adoptLayout(layout, []);
    return fixture;
  }

  /** Leaves the first segment kept, for the object `moved`. */
  static async compact(options: Partial<LocalStoreOptions> = {}): Promise<Fixture> {
    const fixture = await Fixture.create(options);
    await fixture.put('moved', MOVED);
    await fixture.churn();
    expect(fixture.store.maintenance.report().compactedSegments).toBeGreaterThan(0);
    return fixture;
  }

  async open(options: Partial<LocalStoreOptions> = {}): Promise<void> {
    this.store = await openStoreOrThrow(this.disk.boot(), { ...OPTIONS, ...options }, { clock: this.#clock });
  }

  put(name: string, value: string | Buffer): Promise<void> {
    return put(this.store, ++this.#hlc, name, value);
  }

  /** Also purges the tombstone. */
  async delete(name: string): Promise<void> {
    const [key, version] = [toKey(name), { ...ballot(++this.#hlc), nodeId: this.store.node.nodeId }];
    await this.store.registers.hold(key, () => this.store.registers.accept(key, name, version, tombstone(version)));
    expect(await this.store.registers.purgeTombstones([{ key, ballot: version }])).toBe(1);
  }

  /** Moves a large object to another key by a hard link, as when a version becomes noncurrent. */
  async move(from: string, to: string): Promise<void> {
    const { bodies, registers, node: self } = this.store;
    const summary = peek(this.store).getSummary(toKey(from));
    const record = summary && (await registers.load(toKey(from), summary))?.record;
    if (record?.kind !== 'object') throw new Error(`${from} is absent`);
    const [key, version] = [toKey(to), { ...ballot(++this.#hlc), nodeId: self.nodeId }];
    const body = { ...record.body, bodyId: deriveLinkId(record.body.bodyId, `${this.#hlc}`.padStart(16, 'f')) };
    expect(await bodies.linkBody(key, toKey(from), record.body.bodyId, body.bodyId)).toBe('stored');
    await registers.hold(key, () => registers.accept(key, to, version, { ...record, version, body }));
    await this.delete(from).then(() => waitTicks(5));
  }

  get bodyFiles(): BodyId[] {
    return [...this.disk.snapshot('/bodies/').keys()].map((path) => path.slice(-32) as BodyId);
  }

  /** Overwrites one key until the earlier segments have been compacted and deleted. */
  async churn(): Promise<void> {
    for (let i = 0; i < 60; i++) await this.put('hot', 'x'.repeat(4_000)).then(() => waitTicks(1));
    await this.wait(1_000);
  }

  async wait(ms: number): Promise<void> {
    for (const delayMs of [ms, 10_000, 10_000]) {
      this.#clock.advance(delayMs);
      await waitTicks(5);
    }
  }

  get firstSegment(): 'kept' | 'summary' | 'gone' {
    const [bytes] = this.disk.snapshot('/000001.seg').values();
    return bytes === undefined ? 'gone' : bytes.includes(MOVED) ? 'kept' : 'summary';
  }

  get warnings(): readonly string[] {
    return this.store.retention?.listWarnings() ?? [];
  }

  /** Lists the files, and reads those that are left after `meanwhile`. */
  async copy(meanwhile: () => Promise<void>): Promise<Files> {
    const listed = new Set(this.disk.snapshot().keys());
    await meanwhile();
    return new Map([...this.disk.snapshot()].filter(([path]) => listed.has(path)));
  }
}

describe('a compacted segment', () => {
  test('is kept for the retention period, also across a restart, and then leaves nothing', async () => {
    const fixture = await Fixture.compact();
    await fixture.store.close();
    await fixture.open();
    await fixture.wait(RETENTION_MS - 100_000);
    expect([fixture.firstSegment, fixture.warnings]).toEqual(['kept', []]);
    await fixture.wait(100_000);
    expect(fixture.firstSegment).toBe('summary');
    await fixture.wait(RETENTION_MS);
    expect([fixture.firstSegment, fixture.store.retention?.keptBytes, fixture.warnings]).toEqual(['gone', 0, []]);
  });

  test('is kept even if it is older than every anchor', async () => {
    const fixture = await Fixture.create();
    const neighbors = Array.from({ length: 20 }, (_, i) => `neighbor-${i}`);
    await fixture.put('moved', MOVED);
    for (const name of neighbors) await fixture.put(name, 'n'.repeat(1_000));
    await fixture.churn();
    await fixture.wait(RETENTION_MS).then(() => fixture.wait(RETENTION_MS));
    for (const name of neighbors) await fixture.delete(name);
    await fixture.churn();
    expect(fixture.firstSegment).toBe('kept');
  });

  test('is kept until all objects that were moved from it are deleted', async () => {
    const fixture = await Fixture.create();
    for (const name of ['first', 'second']) await fixture.put(name, MOVED);
    await fixture.churn();
    await fixture.delete('second').then(() => fixture.wait(0));
    expect(fixture.firstSegment).toBe('kept');
    await fixture.delete('first').then(() => fixture.wait(0));
    expect([fixture.firstSegment, fixture.warnings]).toEqual(['summary', []]);
  });

  test('counts as free space', async () => {
    const { store } = await Fixture.compact();
    const { freeBytes, netFreeBytes } = store.space.view();
    expect(store.retention?.keptBytes).toBeGreaterThan(OPTIONS.segmentBytes);
    for (const bytes of [netFreeBytes - freeBytes, store.maintenance.garbageBytes])
      expect(bytes).toBeGreaterThanOrEqual(store.retention?.keptBytes ?? NaN);
  });

  test('is released at 70% of the volume, and plain copies are unsafe for one period', async () => {
    const fixture = await Fixture.compact();
    fixture.disk.foreignBytes = 0.69 * 2 ** 30;
    await fixture.wait(0);
    expect([fixture.firstSegment, fixture.warnings]).toEqual(['kept', []]);
    fixture.disk.foreignBytes = 0.7 * 2 ** 30;
    await fixture.wait(0);
    expect([fixture.firstSegment, fixture.store.retention?.keptBytes]).toEqual(['gone', 0]);
    expect(fixture.warnings).toEqual([
      expect.stringMatching(/^Plain copies .* unsafe.* 70% full if its reclaimable space/),
    ]);
    fixture.disk.foreignBytes = 0;
    await fixture.wait(0).then(() => fixture.store.close());
    await fixture.open();
    expect(fixture.warnings).toEqual([expect.stringMatching(/^Plain copies .* unsafe/)]);
    await fixture.wait(RETENTION_MS);
    expect(fixture.warnings).toEqual([]);
  });

  test("is released once the kept files take the node's share of a tenth of the volume", async () => {
    const { store } = await Fixture.compact();
    const directoryCount = Math.ceil((0.1 * 2 ** 30) / (store.retention?.keptBytes ?? 0));
    const fixture = await Fixture.compact({ space: { ...storeOptions.space, directoryCount } });
    expect([fixture.firstSegment === 'kept', fixture.warnings.length]).toEqual([false, 1]);
  });

  test('is released before the next sample if an upload needs its space', async () => {
    const fixture = await Fixture.compact({ space: { ...storeOptions.space, reserveMib: 600 } });
    fixture.disk.foreignBytes = 400 * MIB;
    await fixture.store.space.measure();
    await fixture.store.maintenance.paceUpload('file');
    expect(fixture.firstSegment).toBe('gone');
  });

  test('is not replaced during a backup', async () => {
    const fixture = await Fixture.compact();
    const layout = fixture.store.node.layout() as never;
    await fixture.store.backup.begin({ id: 'id', beganAtMs: 1, isManual: true, layout }, RETENTION_MS);
    await fixture.delete('moved').then(() => fixture.wait(0));
    expect(fixture.firstSegment).toBe('kept');
  });
});

describe('the first name of a linked body file', () => {
  async function moveTwice(): Promise<Fixture> {
    const fixture = await Fixture.create();
    await fixture.put('first', LARGE);
    await fixture.move('first', 'second');
    await fixture.wait(RETENTION_MS / 2);
    await fixture.move('second', 'third');
    expect(fixture.bodyFiles).toEqual([bodyId(1), expect.any(String)]);
    return fixture;
  }

  test('is kept for the retention period after the last link', async () => {
    const fixture = await moveTwice();
    await fixture.wait(RETENTION_MS - 100_000);
    expect(fixture.bodyFiles).toContain(bodyId(1));
    await fixture.wait(100_000);
    expect(fixture.bodyFiles).toEqual([expect.not.stringMatching(bodyId(1))]);
  });

  test('is deleted together with the last link', async () => {
    const fixture = await moveTwice();
    await fixture.delete('third').then(() => waitTicks(5));
    expect(fixture.bodyFiles).toEqual([]);
  });

  test('is deleted by a clean stop, which leaves no orphan', async () => {
    const fixture = await moveTwice();
    await fixture.store.close();
    expect(fixture.bodyFiles).toEqual([expect.not.stringMatching(bodyId(1))]);
  });

  test.each(['salvage', 'start'])('lets a %s find a version that moved after the listing', async (step) => {
    const fixture = await Fixture.create();
    await fixture.put('first', LARGE);
    const disk = mountCopy(await fixture.copy(() => fixture.move('first', 'a').then(() => fixture.move('a', 'b'))));
    if (step === 'salvage') expect((await salvage(disk)).findings).toEqual([]);
    const store = await openStoreOrThrow(disk.boot(), OPTIONS);
    await store.whenInventoryEnds.then(() => store.close());
    expect(await readValues(disk, ['first', 'b'])).toEqual({ first: null, b: LARGE.toString() });
  });
});

describe('a start', () => {
  test('refuses an incomplete copy, and changes nothing', async () => {
    const fixture = await Fixture.compact();
    const files = await fixture.copy(() => Promise.resolve());
    const newestRun = [...files.keys()].filter((path) => /\d\.a$/.test(path)).at(-2) ?? '';
    const disk = mountCopy(files, (copies) => {
      for (const path of [newestRun, newestRun.replace(/index(.*)a$/, 'index-b$1b')]) copies.delete(path);
    });
    const before = disk.snapshot();
    expect(await openStore(disk.boot(), OPTIONS)).toMatchObject({ kind: 'corrupt', isCopy: true });
    expect(disk.snapshot()).toEqual(before);
  });

  test('tells a complete copy from a crash, and from the copy of a stopped node', async () => {
    const fixture = await Fixture.compact();
    const isCopy = async (): Promise<boolean> =>
      (await openStoreOrThrow(mountCopy(fixture.disk.snapshot()).boot(), OPTIONS)).isCopy;
    expect(await isCopy()).toBe(true);
    fixture.disk.crash();
    await fixture.open();
    expect(fixture.store.isCopy).toBe(false);
    await fixture.store.close();
    expect([await isCopy(), fixture.disk.snapshot('/origin').size]).toEqual([false, 0]);
  });
});

describe('the salvage of a plain copy', () => {
  test.each(['before', 'after'])('keeps what did not change, with a deletion %s the anchor', async (when) => {
    const fixture = await Fixture.create();
    const dense = Array.from({ length: 20 }, (_, i) => `dense-${i}`);
    for (const name of ['deleted', ...dense]) await fixture.put(name, 'd'.repeat(1_000));
    await fixture.churn();
    if (when === 'before') await fixture.delete('deleted').then(() => fixture.churn());
    await fixture.wait(RETENTION_MS).then(() => fixture.wait(RETENTION_MS));
    if (when === 'after') await fixture.delete('deleted').then(() => fixture.churn());
    await fixture.put('moved', MOVED);
    const disk = mountCopy(await fixture.copy(() => fixture.churn()));
    const { findings, isCopy } = await salvage(disk);
    expect([isCopy, findings]).toEqual([true, []]);
    const expected = { moved: MOVED, deleted: null, 'dense-0': 'd'.repeat(1_000), hot: 'x'.repeat(4_000) };
    expect(await readValues(disk, Object.keys(expected))).toEqual(expected);
  });

  test('reports a key whose segment is gone, instead of serving an older value', async () => {
    const fixture = await Fixture.create();
    for (const name of ['key', ...'abcdefghijklmnopqrst']) await fixture.put(name, 'outdated'.repeat(120));
    await fixture.churn();
    await fixture.put('key', 'old');
    const disk = mountCopy(
      await fixture.copy(async () => {
        for (let i = 0; i < 5; i++) await fixture.put('hot', 'x'.repeat(4_000));
        await fixture.put('key', 'new').then(() => fixture.churn());
      }),
    );
    expect((await salvage(disk)).list('lost')).toContain('key');
    expect(await readValues(disk, ['key'])).toEqual({ key: 'lost' });
  });

  test('reports an object whose file is missing, even if the log is complete', async () => {
    const fixture = await Fixture.create();
    const disk = mountCopy(await fixture.copy(() => fixture.put('late', LARGE)));
    expect((await salvage(disk)).list('body-lost')).toEqual(['late']);
  });

  test('ends the log where it has overtaken the copy', async () => {
    const fixture = await Fixture.create();
    for (const name of ['before', 'missed', 'later']) await fixture.put(name, `${name} value`);
    const disk = mountCopy(fixture.disk.snapshot(), (copies) => {
      const bytes = [...copies.values()].find((content) => content.includes('missed value')) as Buffer;
      const at = bytes.indexOf('missed value');
      bytes.fill(0, bytes.lastIndexOf(BATCH_MAGIC, at), bytes.indexOf(BATCH_MAGIC, at));
    });
    expect((await salvage(disk)).findings).toEqual([]);
    expect(await readValues(disk, ['before', 'later'])).toEqual({ before: 'before value', later: null });
  });
});
