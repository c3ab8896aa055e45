import { beforeEach, describe, expect, test } from '@jest/globals';
import { EMPTY_UPDATE } from '../../../src/cluster/layout/layout-update.ts';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { ZERO_BALLOT } from '../../../src/common/domain/registers/ballot.ts';
import type { ClusterId } from '../../../src/common/domain/ids.ts';
import { MAX_INLINE_BODY_BYTES, STAGING_TTL_MS } from '../../../src/common/domain/limits.ts';
import type { Position } from '../../../src/common/domain/cluster/ring-position.ts';
import { readIdentity, writeIdentity } from '../../../src/storage/directory/identity-file.ts';
import { renewIdentity } from '../../../src/storage/directory/identity-renewal.ts';
import { MAX_LOG_BATCH_BYTES } from '../../../src/storage/log/log-format.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import { applyUpdate } from '../../support/blocking-layouts.ts';
import {
  makeSingleNodeLayout,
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
} from './store-fixture.ts';
import { createTestClock, createTestRandom, createTestDisk } from './test-disk.ts';
import type { SimDisk } from '../../simulation/harness/sim-disk.ts';
import { buildInitialLayout, buildJoiningNode } from '../cluster/ring/ring-fixture.ts';
import { buildMember } from '../../support/builders.ts';
import { peek } from '../../support/peek.ts';

const key = buildKeyAt(0x123456789abc, 7);
const body = Buffer.from('the body of an object');

async function put(store: LocalStore, targetKey = key, n = 1, bytes = body): Promise<void> {
  await store.registers.promise(targetKey, `name ${n}`, ballot(n), { bodyId: bodyId(n), bytes });
  await store.registers.accept(targetKey, `name ${n}`, ballot(n), buildLiveRecord(ballot(n), bodyId(n), bytes.length));
}

/** Closes the store cleanly and reopens it on the same disk. */
async function restart(store: LocalStore, disk: SimDisk): Promise<LocalStore> {
  await store.close();
  return openStoreOrThrow(disk.boot());
}

let disk: SimDisk;

beforeEach(() => {
  disk = createTestDisk('1');
});

describe('registers', () => {
  test('an unknown key has no index entry', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    expect(peek(store).getSummary(key)).toBeNull();
    expect(store.registers.watermark(key)).toEqual(ZERO_BALLOT);
  });

  test('a change is visible before it is durable', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    const done = store.registers.promise(key, 'n', ballot(5), { bodyId: bodyId(1), bytes: body });
    expect(peek(store).getSummary(key)).toMatchObject({
      promised: ballot(5),
      accepted: ZERO_BALLOT,
      kind: 'none',
      bodyId: null,
    });
    expect(peek(store).hasBody(key, bodyId(1))).toBe(true);
    expect(store.node.durablePosition()).toBe(0);
    await done;
    expect(store.node.durablePosition()).toBeGreaterThan(0);
  });

  test('an accepted record is readable before and after a restart', async () => {
    let store = await openStoreOrThrow(disk.boot());
    await put(store);
    for (const isRestarted of [false, true]) {
      if (isRestarted) store = await restart(store, disk);
      const indexEntry = peek(store).getSummary(key);
      expect(indexEntry).toMatchObject({
        promised: ballot(1),
        accepted: ballot(1),
        kind: 'object',
        bodyId: bodyId(1),
        size: body.length,
      });
      expect(indexEntry === null ? null : await store.registers.load(key, indexEntry)).toEqual({
        name: 'name 1',
        record: buildLiveRecord(ballot(1), bodyId(1), body.length),
      });
      expect(await store.bodies.readBody(key, bodyId(1), 4, 4)).toEqual({
        bytes: Buffer.from('body'),
        size: body.length,
      });
      expect(await store.bodies.readBody(key, bodyId(1), 0, 1000)).toEqual({ bytes: body, size: body.length });
      expect(store.totals()).toMatchObject({ registers: 1, objects: 1, bodyBytes: body.length });
    }
  });

  test('reads from disk when caching is disabled', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), { recordCacheBytes: 0, bodyCacheBytes: 0 });
    await put(store);
    const indexEntry = peek(store).getSummary(key);
    expect(indexEntry === null ? null : (await store.registers.load(key, indexEntry))?.name).toBe('name 1');
    expect((await store.bodies.readBody(key, bodyId(1), 0, 100))?.bytes).toEqual(body);
  });

  test('stores an empty body', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), { bodyCacheBytes: 0 });
    await put(store, key, 1, Buffer.alloc(0));
    expect(peek(store).hasBody(key, bodyId(1))).toBe(true);
    expect(await store.bodies.readBody(key, bodyId(1), 0, 10)).toEqual({ bytes: Buffer.alloc(0), size: 0 });
  });

  test('a tombstone replaces an object and drops its body', async () => {
    let store = await openStoreOrThrow(disk.boot());
    await put(store);
    await store.registers.promise(key, 'name 1', ballot(2), null);
    await store.registers.accept(key, 'name 1', ballot(2), tombstone(ballot(2)));
    store = await restart(store, disk);
    expect(peek(store).getSummary(key)).toMatchObject({
      kind: 'tombstone',
      accepted: ballot(2),
      bodyId: null,
      size: 0,
    });
    expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
    expect(await store.bodies.readBody(key, bodyId(1), 0, 10)).toBeNull();
    expect(store.totals()).toMatchObject({ registers: 1, objects: 0, bodyBytes: 0 });
  });

  test('accepting a record again at a higher ballot keeps its body', async () => {
    let store = await openStoreOrThrow(disk.boot());
    await put(store);
    await store.registers.accept(key, 'name 1', ballot(8), buildLiveRecord(ballot(1), bodyId(1), body.length));
    store = await restart(store, disk);
    expect(peek(store).getSummary(key)).toMatchObject({ accepted: ballot(8) });
    expect((await store.bodies.readBody(key, bodyId(1), 0, 100))?.bytes).toEqual(body);
  });

  test('a record accepted without its body reports the body as missing until it is staged', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    await store.registers.accept(key, 'n', ballot(1), buildLiveRecord(ballot(1), bodyId(1), body.length));
    expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
    await store.bodies.stage(key, bodyId(1), body);
    expect((await store.bodies.readBody(key, bodyId(1), 0, 100))?.bytes).toEqual(body);
  });

  test('the promised ballot never decreases', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    await store.registers.promise(key, 'n', ballot(5), null);
    await store.registers.promise(key, 'n', ballot(3), null);
    expect(peek(store).getSummary(key)?.promised).toEqual(ballot(5));
  });

  test('does not stage a second copy of the accepted body', async () => {
    const store = await openStoreOrThrow(disk.boot());
    await put(store);
    await store.bodies.stage(key, bodyId(1), body);
    await store.registers.promise(key, 'name 1', ballot(2), { bodyId: bodyId(1), bytes: body });
    expect(store.unreferenced.listUnreferenced(0)).toEqual([]);
    expect(peek(store).getSummary(key)?.promised).toEqual(ballot(2));
    expect((await store.bodies.readBody(key, bodyId(1), 0, 100))?.bytes).toEqual(body);
  });

  test('staged (uncommitted) bodies survive a restart and expire after their TTL', async () => {
    const clock = createTestClock();
    let store = await openStoreOrThrow(disk.boot());
    await store.bodies.stage(key, bodyId(1), body);
    await store.close();
    store = await openStoreOrThrow(disk.boot(), {}, { clock });
    clock.advance(STAGING_TTL_MS - 1);
    expect(peek(store).hasBody(key, bodyId(1))).toBe(true);
    clock.advance(1);
    expect(peek(store).hasBody(key, bodyId(1))).toBe(false);
  });

  test('evicts the oldest staged bodies above the limit', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), { stagedBodiesMax: 2 });
    for (const n of [1, 2, 3]) await store.bodies.stage(key, bodyId(n), body);
    expect([1, 2, 3].map((n) => peek(store).hasBody(key, bodyId(n)))).toEqual([false, true, true]);
  });

  test('`whenDurable` waits only for changes to its own key', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    const order: string[] = [];
    const done = store.registers.promise(key, 'n', ballot(1), null).then(() => order.push('durable'));
    const durable = store.registers.whenDurable(key).then(() => order.push('durable'));
    await store.registers.whenDurable(buildKeyAt(1));
    order.push('other');
    await Promise.all([done, durable, store.registers.waitForFlush()]);
    expect(order).toEqual(['other', 'durable', 'durable']);
  });

  test('rejects an unencodable change without side effects', async () => {
    let store = await openStoreOrThrow(disk.boot());
    const first = store.registers.promise(key, 'n', ballot(1), null);
    await expect(store.registers.promise(key, 'x'.repeat(2000), ballot(2), null)).rejects.toThrow(RangeError);
    await expect(store.registers.promise(key, 'n', ballot(2, 2 ** 40), null)).rejects.toThrow(RangeError);
    await expect(store.bodies.stage(key, 'not hex' as never, body)).rejects.toThrow(RangeError);
    await first;
    store = await restart(store, disk);
    expect(peek(store).getSummary(key)?.promised).toEqual(ballot(1));
  });

  test('rejects writes that exceed the log batch limit with DHT_ERR_OVERLOADED, without side effects', async () => {
    let store = await openStoreOrThrow(disk.boot());
    const bytes = Buffer.alloc(MAX_INLINE_BODY_BYTES);
    const count = MAX_LOG_BATCH_BYTES / MAX_INLINE_BODY_BYTES + 10;
    const outcomes = await Promise.allSettled(
      Array.from({ length: count }, (_, i) =>
        store.registers.promise(buildKeyAt(i + 1), 'n', ballot(1), { bodyId: bodyId(i + 1), bytes }),
      ),
    );
    const rejected = outcomes.flatMap((outcome, i) =>
      outcome.status === 'rejected' ? [{ i, reason: outcome.reason as unknown }] : [],
    );
    expect(rejected.length).toBeGreaterThan(9);
    expect(rejected.length).toBeLessThan(20);
    for (const { reason } of rejected) expect(reason).toMatchObject({ name: 'DhtError', code: 'DHT_ERR_OVERLOADED' });
    await store.registers.promise(buildKeyAt(5000), 'n', ballot(1), { bodyId: bodyId(5000), bytes });
    store = await restart(store, disk);
    for (const { i } of rejected) expect(peek(store).getSummary(buildKeyAt(i + 1))).toBe(null);
    expect(peek(store).getSummary(buildKeyAt(5000))?.promised).toEqual(ballot(1));
  });

  test('purges only matching tombstones and persists the highest purged ballot as the watermark', async () => {
    let store = await openStoreOrThrow(disk.boot());
    for (const [i, record] of [tombstone(ballot(1)), tombstone(ballot(2)), tombstone(ballot(3))].entries()) {
      await store.registers.accept(buildKeyAt(i * 2 ** 32), `n${i}`, record.version, record);
    }
    await store.registers.promise(buildKeyAt(2 ** 32), 'n1', ballot(9), null);
    await put(store, buildKeyAt(3 * 2 ** 32), 4);
    expect(store.totals()).toMatchObject({ registers: 4, objects: 1, tombstones: 3 });
    const purgedCount = await store.registers.purgeTombstones([
      { key: buildKeyAt(0), ballot: ballot(1) },
      { key: buildKeyAt(2 ** 32), ballot: ballot(2) },
      { key: buildKeyAt(2 * 2 ** 32), ballot: ballot(2) },
      { key: buildKeyAt(3 * 2 ** 32), ballot: ballot(4) },
      { key: buildKeyAt(4 * 2 ** 32), ballot: ballot(5) },
    ]);
    expect(purgedCount).toBe(1);
    for (const _ of [1, 2]) {
      expect([0, 1, 2, 3].map((i) => peek(store).getSummary(buildKeyAt(i * 2 ** 32))?.kind)).toEqual([
        undefined,
        'tombstone',
        'tombstone',
        'object',
      ]);
      expect([
        store.registers.watermark(buildKeyAt(0)),
        store.registers.watermark(buildKeyAt(7)),
        store.registers.watermark(buildKeyAt(2 ** 32)),
        store.registers.watermark(buildKeyAt(4 * 2 ** 32)),
      ]).toEqual([ballot(1), ballot(1), ZERO_BALLOT, ZERO_BALLOT]);
      expect(store.totals()).toMatchObject({ registers: 3, objects: 1, tombstones: 2 });
      expect((await store.scanner.scanNames('n0', null, 1)).entries).toEqual([]);
      store = await restart(store, disk);
    }
  });

  test('scans tombstones in pages', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    for (const i of [0, 1, 2, 3, 4, 5]) {
      if (i % 3 === 1) await store.registers.accept(buildKeyAt(i), `n${i}`, ballot(i), tombstone(ballot(i)));
      else await put(store, buildKeyAt(i), i + 1);
    }
    const first = await store.scanner.scanTombstones(tokenRange(0xffffffffffff, 0xffffffffffff), null, 4);
    expect(first).toEqual({
      entries: [{ key: buildKeyAt(1), accepted: ballot(1), version: ballot(1) }],
      promises: [],
      next: buildKeyAt(3),
    });
    const second = await store.scanner.scanTombstones(tokenRange(0xffffffffffff, 0xffffffffffff), first.next, 4);
    expect(second).toEqual({
      entries: [{ key: buildKeyAt(4), accepted: ballot(4), version: ballot(4) }],
      promises: [],
      next: null,
    });
  });

  test('drops a key only if its accepted ballot is unchanged', async () => {
    let store = await openStoreOrThrow(disk.boot());
    await put(store, buildKeyAt(1), 1);
    await put(store, buildKeyAt(2), 2);
    await store.registers.dropRegisters([
      { key: buildKeyAt(1), accepted: ballot(1) },
      { key: buildKeyAt(2), accepted: ballot(1) },
    ]);
    store = await restart(store, disk);
    expect(peek(store).getSummary(buildKeyAt(1))).toBeNull();
    expect(peek(store).getSummary(buildKeyAt(2))).not.toBeNull();
  });
});

describe('token ranges', () => {
  const positions = [0, 1, 0x0000ffffffff, 0x000100000000, 0x800000000000, 0xffffffffffff];

  test('scans clockwise in pages and wraps around 0', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    for (const position of positions) await store.registers.promise(buildKeyAt(position), 'n', ballot(1), null);
    const scanPositions = async (from: number, to: number, limit: number): Promise<number[]> => {
      const result: number[] = [];
      for (let after = null as ReturnType<typeof buildKeyAt> | null, isLast = false; !isLast;) {
        const page = await store.scanner.scan(tokenRange(from, to), after, limit);
        result.push(...page.entries.map((entry) => parseInt(entry.key.slice(0, 12), 16)));
        after = page.entries.at(-1)?.key ?? after;
        isLast = page.isLast;
      }
      return result;
    };
    for (const limit of [1, 2, 100]) {
      expect(await scanPositions(0, 0x000100000000, limit)).toEqual([1, 0x0000ffffffff, 0x000100000000]);
      expect(await scanPositions(0x000100000000, 1, limit)).toEqual([0x800000000000, 0xffffffffffff, 0, 1]);
      expect(await scanPositions(1, 1, limit)).toEqual([
        0x0000ffffffff, 0x000100000000, 0x800000000000, 0xffffffffffff, 0, 1,
      ]);
      expect(await scanPositions(0xffffffffffff, 0xffffffffffff, limit)).toEqual(positions);
      expect(await scanPositions(2, 3, limit)).toEqual([]);
    }
  });

  test('scans keys at the same position in hash order', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot(), { keyBits: 8 });
    const keys = Array.from({ length: 50 }, (_, i) => buildKeyAt(200, (i * 7919) % 1000, 8));
    for (const scannedKey of keys) await store.registers.promise(scannedKey, 'n', ballot(1), null);
    expect((await store.scanner.scan(tokenRange(199, 200), null, 100)).entries.map((entry) => entry.key)).toEqual(
      keys.toSorted(),
    );
    expect((await store.scanner.scan(tokenRange(200, 199), null, 100)).entries).toEqual([]);
  });

  test('raising the watermark of a token range affects every hash bucket that the range overlaps', async () => {
    let store = await openStoreOrThrow(disk.boot());
    await store.registers.raiseWatermark(tokenRange(0x0001ffffffff, 0x000300000000), ballot(9));
    await store.registers.raiseWatermark(tokenRange(0x0001ffffffff, 0x000300000000), ballot(4));
    store = await restart(store, disk);
    const watermarks = [0x0001, 0x0002, 0x0003, 0x0004].map(
      (bucket) => store.registers.watermark(buildKeyAt(bucket * 2 ** 32)).hlc,
    );
    expect(watermarks).toEqual([0, 9, 9, 0]);
    expect(store.registers.getRangeWatermark(tokenRange(0x0003ffffffff, 0x0001ffffffff))).toEqual(ZERO_BALLOT);
    expect(store.registers.getRangeWatermark(tokenRange(0x000300000000, 0x000300000001))).toEqual(ballot(9));
  });

  test('adopting a cluster layout drops the keys and watermarks of discarded ranges, but not the bodies', async () => {
    let store = await openStoreOrThrow(disk.boot());
    const inside = buildKeyAt(0x0002_0000_0005);
    const outside = buildKeyAt(0x0003_8000_0000);
    await put(store, inside, 1);
    await put(store, outside, 2);
    await store.registers.raiseWatermark(tokenRange(0, 0), ballot(7));
    await store.node.saveLayoutPaxosState({
      promised: ballot(3),
      accepted: { ballot: ballot(3), value: makeSingleNodeLayout(2) },
    });
    await store.node.adoptLayout(makeSingleNodeLayout(1), [
      tokenRange(0x0001ffffffff, 0x00020fffffff),
      tokenRange(0x00020fffffff, 0x00037fffffff),
    ]);
    store = await restart(store, disk);
    expect(peek(store).getSummary(inside)).toBeNull();
    expect(peek(store).getSummary(outside)).not.toBeNull();
    expect(
      [0x0001, 0x0002, 0x0003].map((bucket) => store.registers.watermark(buildKeyAt(bucket * 2 ** 32)).hlc),
    ).toEqual([7, 0, 7]);
    expect((await store.bodies.readBody(inside, bodyId(1), 0, 100))?.bytes).toEqual(body);
    expect(store.node.layout()).toEqual(makeSingleNodeLayout(1));
    expect(store.node.getLayoutSlot()).toEqual({ promised: ZERO_BALLOT, accepted: null });
  });
});

describe('node state', () => {
  test('survives a restart, which increments the boot count', async () => {
    const storeBeforeRestart = await openStoreOrThrow(disk.boot());
    await storeBeforeRestart.node.savePromisedBootstrapNode(node(4));
    await storeBeforeRestart.node.adoptLayout(makeSingleNodeLayout(1), []);
    await storeBeforeRestart.node.saveLayoutPaxosState({
      promised: ballot(5),
      accepted: { ballot: ballot(5), value: makeSingleNodeLayout(2) },
    });
    storeBeforeRestart.node.recordPeerPosition(node(2), 3, 1000);
    storeBeforeRestart.node.recordPeerPosition(node(2), 2, 9000);
    await storeBeforeRestart.node.saveCaughtUpRanges(1, new Set([5 as Position]));
    await storeBeforeRestart.node.saveCaughtUpRanges(0, new Set([6 as Position]));
    const store = await restart(storeBeforeRestart, disk);
    expect(store.node.promisedBootstrapNode()).toBe(node(4));
    expect(store.node.layout()).toEqual(makeSingleNodeLayout(1));
    expect(store.node.getLayoutSlot()).toEqual({
      promised: ballot(5),
      accepted: { ballot: ballot(5), value: makeSingleNodeLayout(2) },
    });
    expect(store.node.getPeerPosition(node(2))).toEqual({ bootCount: 3, position: 1000 });
    expect(store.node.caughtUpRanges()).toEqual(new Set([5]));
    expect(store.node.nodeId).toBe(storeBeforeRestart.node.nodeId);
    expect([storeBeforeRestart.node.bootCount, store.node.bootCount]).toEqual([1, 2]);
    expect(store.node.recoveredPosition).toBe(storeBeforeRestart.node.durablePosition());
  });

  test('abandonLayout clears the layout only for a matching cluster ID', async () => {
    const store = await openStoreOrThrow(createTestDisk('1').boot());
    await store.node.adoptLayout(makeSingleNodeLayout(1), []);
    await store.node.abandonLayout(node(8) as string as ClusterId);
    expect(store.node.layout()).not.toBeNull();
    await store.node.abandonLayout(makeSingleNodeLayout(1).clusterId);
    expect(store.node.layout()).toBeNull();
  });
});

describe('opening a store', () => {
  test('rejects a directory that is in use or has a different node name or number of key bits', async () => {
    const diskHandle = disk.boot();
    const store = await openStoreOrThrow(diskHandle);
    expect(await openStore(diskHandle)).toEqual({ kind: 'in-use' });
    await store.close();
    expect(await openStore(diskHandle, { name: 'other:1' })).toEqual({
      kind: 'foreign',
      name: '127.0.0.1:7001',
      keyBits: 48,
    });
    expect(await openStore(diskHandle, { keyBits: 16 })).toEqual({
      kind: 'foreign',
      name: '127.0.0.1:7001',
      keyBits: 48,
    });
    expect((await openStore(diskHandle)).kind).toBe('opened');
  });

  test('a wiped disk gets a new node ID', async () => {
    const store = await openStoreOrThrow(disk.boot());
    await store.close();
    disk.wipe();
    expect((await openStoreOrThrow(disk.boot(), {}, { random: createTestRandom('other') })).node.nodeId).not.toBe(
      store.node.nodeId,
    );
  });

  test('fails if the identity file is missing but the log exists', async () => {
    const store = await openStoreOrThrow(disk.boot());
    await put(store);
    await store.close();
    const diskHandle = disk.boot();
    await diskHandle.remove(`${DIRECTORY}/node.json`);
    expect(await openStore(diskHandle)).toMatchObject({ kind: 'corrupt', file: `${DIRECTORY}/node.json` });
  });

  test.each(['immediately', 'after another restart'])(
    'fails if the log is missing but the identity file exists: %s',
    async (when) => {
      const disk = createTestDisk('1');
      let store = await openStoreOrThrow(disk.boot());
      await put(store);
      await store.close();
      if (when === 'after another restart') {
        store = await openStoreOrThrow(disk.boot());
        await store.close();
      }
      const diskHandle = disk.boot();
      for (const path of [...disk.snapshot().keys()].filter((path) => path.startsWith(`${DIRECTORY}/log/`)))
        await diskHandle.remove(path);
      await diskHandle.syncDirectory(`${DIRECTORY}/log`);
      expect(await openStore(diskHandle)).toMatchObject({
        kind: 'corrupt',
        file: `${DIRECTORY}/log`,
        nodeId: store.node.nodeId,
      });
    },
  );

  test('accepts an identity file from an older release and sets its `hasLog` flag', async () => {
    const store = await openStoreOrThrow(disk.boot());
    await put(store);
    await store.close();
    const diskHandle = disk.boot();
    const result = await readIdentity(diskHandle, DIRECTORY);
    if (result.kind !== 'identity') throw new Error(result.kind);
    expect(result.identity.hasLog).toBe(true);
    await writeIdentity(diskHandle, DIRECTORY, { ...result.identity, hasLog: false });
    const reopened = await openStoreOrThrow(disk.boot());
    expect(peek(reopened).getSummary(key)?.kind).toBe('object');
    await reopened.close();
    expect(await readIdentity(disk.boot(), DIRECTORY)).toMatchObject({
      identity: { hasLog: true, nodeId: store.node.nodeId },
    });
  });

  test.each([false, true])(
    'each empty disk gets a distinct node ID unless `reuseIdAfterWipe` is set (set: %j)',
    async (reusesId) => {
      const ids = [1, 2].map(async (disk) => {
        const store = await openStoreOrThrow(
          createTestDisk('1').boot(),
          { reuseIdAfterWipe: reusesId },
          { random: createTestRandom(`${disk}`) },
        );
        await store.close();
        return store.node.nodeId;
      });
      expect(new Set(await Promise.all(ids)).size).toBe(reusesId ? 1 : 2);
    },
  );

  test('a request that outlasts the store fails with an expected error', async () => {
    await put(await openStoreOrThrow(disk.boot()));
    const store = await openStoreOrThrow(disk.boot());
    const results = await store.registers.hold(key, async () => {
      const summary = assertDefined(store.registers.getSummary(key), 'the register');
      await store.close();
      return Promise.allSettled([
        store.registers.load(key, summary),
        store.bodies.readBody(key, bodyId(1), 0, 1),
        store.registers.verify(key, () => Promise.resolve()),
        store.registers.whenDurable(key),
        store.registers.promise(key, 'name 1', ballot(2), null),
      ]);
    });
    expect(results).toMatchObject(results.map(() => ({ reason: { code: 'DHT_ERR_NOT_READY' } })));
  });

  test('reopens a store that was closed before its first write', async () => {
    const store = await openStoreOrThrow(disk.boot());
    await store.close();
    const reopened = await openStoreOrThrow(disk.boot());
    expect(reopened.node.nodeId).toBe(store.node.nodeId);
    await put(reopened);
    await reopened.close();
    expect((await openStore(disk.boot())).kind).toBe('opened');
  });

  test('reports a missing segment as corruption', async () => {
    const store = await openStoreOrThrow(disk.boot(), { segmentBytes: 200 });
    for (const n of [1, 2, 3]) await put(store, buildKeyAt(n), n);
    await store.close();
    const diskHandle = disk.boot();
    await diskHandle.remove(`${DIRECTORY}/log/000002.seg`);
    expect(await openStore(diskHandle)).toMatchObject({ kind: 'corrupt', detail: 'segment 2 is missing' });
  });

  test('reports the member addresses of a log that has lost every layout', async () => {
    const store = await openStoreOrThrow(disk.boot());
    const layout = makeSingleNodeLayout(1);
    await store.node.adoptLayout({ ...layout, members: [...layout.members, buildMember(node(9), 'b:1', [9])] }, []);
    await store.close();
    const diskHandle = disk.boot();
    await diskHandle.remove(`${DIRECTORY}/log/000001.seg`);
    expect(await openStore(diskHandle)).toMatchObject({ kind: 'corrupt', addresses: ['a.example:7001', 'b:1'] });
  });

  test('reports only the latest member addresses of a corrupt log, not those of an earlier rejoin', async () => {
    await (await openStoreOrThrow(disk.boot())).close();
    await renewIdentity({ disk: disk.boot(), random: createTestRandom('renewal') }, DIRECTORY, ['original:7001']);
    const store = await openStoreOrThrow(disk.boot(), { segmentBytes: 200 });
    await store.node.adoptLayout(makeSingleNodeLayout(1), []);
    for (const n of [1, 2, 3, 4]) await put(store, buildKeyAt(n), n);
    await store.close();
    const diskHandle = disk.boot();
    await diskHandle.remove(`${DIRECTORY}/log-${store.node.nodeId}/000003.seg`);
    expect(await openStore(diskHandle)).toMatchObject({ kind: 'corrupt', addresses: ['a.example:7001'] });
  });

  const readFormat = (): string | undefined =>
    /"layoutFormat":(\d+)/.exec(String(disk.snapshot('node.json').get(`${DIRECTORY}/node.json`)))?.[1];

  test('raises the format before it logs a coded layout, and keeps the order of the changes', async () => {
    const store = await openStoreOrThrow(disk.boot());
    const plain = buildInitialLayout([buildJoiningNode('a.example:7001')], { keyBits: 48 });
    await store.node.adoptLayout(plain, []);
    expect(readFormat()).toBe('3');
    const coded = assertDefined(applyUpdate(plain, { ...EMPTY_UPDATE, code: { dataShards: 2, parityShards: 1 } }), '');
    const vote = store.node.saveLayoutPaxosState({
      promised: ballot(1),
      accepted: { ballot: ballot(1), value: coded },
    });
    const adoption = store.node.adoptLayout({ ...plain, epoch: 2 }, []);
    expect(store.node.getLayoutSlot().accepted).toBeNull();
    await Promise.all([vote, adoption]);
    expect(store.node.getLayoutSlot().accepted).toBeNull();
    await store.node.adoptLayout({ ...coded, epoch: 3 }, []);
    expect((await restart(store, disk)).node.layout()).toEqual({ ...coded, epoch: 3 });
    expect(readFormat()).toBe('4');
  });

  test('raises the format to the minimum version of a layout, and keeps it', async () => {
    const store = await openStoreOrThrow(disk.boot());
    const layout = { ...makeSingleNodeLayout(1), minVersion: 11 };
    await store.node.adoptLayout(layout, []);
    expect(readFormat()).toBe('11');
    expect((await restart(store, disk)).node.layout()).toEqual(layout);
    expect(readFormat()).toBe('11');
  });

  test.each([5, 99])('rejects a directory in the unknown format %d', async (version) => {
    const diskHandle = disk.boot();
    await (await openStoreOrThrow(diskHandle)).close();
    const file = await diskHandle.open(`${DIRECTORY}/node.json`, 'update');
    await file.write(0, [Buffer.from(`{"format":${version}}\n`)]);
    await file.close();
    expect(await openStore(diskHandle)).toEqual({ kind: 'unsupported-version', version });
  });
});

describe('disk failure', () => {
  test.each(['EIO', 'EROFS'])(
    'a failed log write (%s) is reported once and rejects all pending and later changes',
    async (code) => {
      const failures: unknown[] = [];
      const disk = createTestDisk('1');
      const store = await openStoreOrThrow(disk.boot(), {}, { onFailure: (error) => failures.push(error) });
      await put(store);
      disk.failNext(code === 'EIO' ? 'sync' : 'write', code, 0, '.seg');
      const position = store.node.durablePosition();
      const first = store.registers.promise(key, 'n', ballot(2), null);
      const second = store.registers.promise(buildKeyAt(1), 'n', ballot(2), null);
      await expect(first).rejects.toThrow('failed to persist a write');
      await expect(second).rejects.toThrow('failed to persist a write');
      await expect(store.registers.promise(buildKeyAt(2), 'n', ballot(2), null)).rejects.toThrow(
        'failed to persist a write',
      );
      await expect(store.registers.whenDurable(key)).rejects.toThrow('failed to persist a write');
      await expect(store.registers.waitForFlush()).rejects.toThrow('failed to persist a write');
      expect(failures).toMatchObject([{ code }]);
      expect(store.node.durablePosition()).toBe(position);
      expect(peek(store).getSummary(buildKeyAt(2))).toBeNull();
    },
  );
});
