/**
 * Golden test for storage format version 1. The fixture must stay readable, and the same operations must encode to the
 * same bytes. A format change needs a new version and a new fixture; never edit the existing fixture.
 */
import { describe, expect, test } from '@jest/globals';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { toUpperBoundBallot, ZERO_BALLOT } from '../../../src/common/domain/registers/ballot.ts';
import type { ClusterId } from '../../../src/common/domain/ids.ts';
import type { Layout } from '../../../src/common/domain/cluster/layout.ts';
import type { Position } from '../../../src/common/domain/cluster/ring-position.ts';
import { BinaryReader } from '../../../src/common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../../src/common/encoding/binary-writer.ts';
import { readLogRecord, getRecordTypeNumber, writeLogRecord } from '../../../src/storage/log/log-record.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import {
  tokenRange,
  ballot,
  bodyId,
  DIRECTORY,
  buildKeyAt,
  buildLiveRecord,
  node,
  openStoreOrThrow,
  tombstone,
} from '../storage/store-fixture.ts';
import { convertToCurrentVersion } from './directory-version.ts';
import { createTestDisk } from '../storage/test-disk.ts';
import { peek } from '../../support/peek.ts';

const GOLDEN = path.join(import.meta.dirname, 'store-v1.json');
/** Maps relative file paths to hex contents, without trailing zeros. */
const loadGolden = (): Readonly<Record<string, string>> =>
  JSON.parse(readFileSync(GOLDEN, 'utf8')) as Record<string, string>;

const makeLayout = (epoch: number): Layout => ({
  clusterId: node(1) as string as ClusterId,
  epoch,
  keyBits: 48,
  replicas: 3,
  tokensPerNode: 1,
  candidatesPerToken: 1,
  members: [
    {
      nodeId: node(1),
      name: '127.0.0.1:7001',
      advertise: 'a.example:7001',
      tokens: [100 as Position],
      zone: 'z1',
      machine: '',
      weight: 1,
      state: 'member',
    },
    {
      nodeId: node(2),
      name: '127.0.0.1:7002',
      advertise: 'b.example:7002',
      tokens: [200 as Position],
      zone: '',
      machine: '',
      weight: 0.5,
      state: 'joining',
    },
  ],
  voters: [node(1)],
  phase: 'moving',
  ranges: [
    { end: 100 as Position, old: [node(1)], new: [node(1), node(2)], replicaStartEpochs: new Map([[node(2), epoch]]) },
    { end: 200 as Position, old: [node(1)], new: [node(2), node(1)], replicaStartEpochs: new Map() },
  ],
  recoveries: [],
});

/** Writes each type of log record, including inline and empty bodies. */
async function writeAllRecordTypes(store: LocalStore): Promise<void> {
  await store.node.savePromisedBootstrapNode(node(1));
  await store.node.adoptLayout(makeLayout(1), [tokenRange(100, 200)]);
  await store.node.saveLayoutPaxosState({ promised: ballot(3), accepted: { ballot: ballot(3), value: makeLayout(2) } });
  await store.node.saveCaughtUpRanges(1, new Set([100 as Position, 200 as Position]));
  store.node.recordPeerPosition(node(2), 4, 12_345);
  await store.registers.promise(buildKeyAt(1), 'käse.txt', ballot(10), {
    bodyId: bodyId(1),
    bytes: Buffer.from('one'),
  });
  await store.registers.accept(buildKeyAt(1), 'käse.txt', ballot(10), buildLiveRecord(ballot(10), bodyId(1), 3));
  await Promise.all([
    store.registers.promise(buildKeyAt(2), 'gone', ballot(11), null),
    store.registers.accept(buildKeyAt(2), 'gone', ballot(11), tombstone(ballot(11))),
  ]);
  await store.bodies.stage(buildKeyAt(3), bodyId(3), Buffer.alloc(0));
  await store.registers.raiseWatermark(tokenRange(0, 2 ** 32), ballot(9));
  await store.registers.promise(buildKeyAt(4), 'left', ballot(12), null);
  await store.registers.dropRegisters([{ key: buildKeyAt(4), accepted: ZERO_BALLOT }]);
  await store.node.abandonLayout(node(7) as string as ClusterId);
  await store.registers.accept(buildKeyAt(5), 'erased', ballot(13), tombstone(ballot(13)));
  await store.registers.purgeTombstones([{ key: buildKeyAt(5), ballot: ballot(13) }]);
}

describe('storage format version 1', () => {
  test('reads the golden files', async () => {
    const disk = createTestDisk('golden').boot();
    await disk.makeDirectory(`${DIRECTORY}/log`);
    for (const [name, hex] of Object.entries(convertToCurrentVersion(loadGolden()))) {
      const file = await disk.open(`${DIRECTORY}/${name}`, 'create');
      await file.write(0, [Buffer.from(hex, 'hex')]);
      await file.close();
    }
    const store = await openStoreOrThrow(disk, { recordCacheBytes: 0, bodyCacheBytes: 0 });
    expect(store.node.bootCount).toBe(2);
    expect(store.node.promisedBootstrapNode()).toBe(node(1));
    expect(store.node.layout()).toEqual(makeLayout(1));
    expect(store.node.getLayoutSlot()).toEqual({
      promised: ballot(3),
      accepted: { ballot: ballot(3), value: makeLayout(2) },
    });
    expect(store.node.caughtUpRanges()).toEqual(new Set([100, 200]));
    expect(store.node.getPeerPosition(node(2))).toEqual({ bootCount: 4, position: 12_345 });
    expect(store.registers.watermark(buildKeyAt(2 ** 32))).toEqual(ballot(9));
    expect(store.registers.watermark(buildKeyAt(5))).toEqual(ballot(13));
    expect(peek(store).getSummary(buildKeyAt(5))).toBe(null);
    expect(store.totals()).toMatchObject({ registers: 2, objects: 1, bodyBytes: 3 });
    for (const [key, name, record] of [
      [buildKeyAt(1), 'käse.txt', buildLiveRecord(ballot(10), bodyId(1), 3)],
      [buildKeyAt(2), 'gone', tombstone(ballot(11))],
    ] as const) {
      const summary = peek(store).getSummary(key);
      expect(summary === null ? null : await store.registers.load(key, summary)).toEqual({ name, record });
    }
    expect(await store.bodies.readBody(buildKeyAt(1), bodyId(1), 0, 10)).toEqual({
      bytes: Buffer.from('one'),
      size: 3,
    });
    expect(peek(store).hasBody(buildKeyAt(3), bodyId(3))).toBe(true);
  });

  test('writes bytes identical to the golden files', async () => {
    const disk = createTestDisk('golden');
    const store = await openStoreOrThrow(disk.boot());
    await writeAllRecordTypes(store);
    await store.close();
    const written = Object.fromEntries(
      [...disk.snapshot()]
        .filter(([file]) => !file.endsWith('.tmp'))
        .map(([file, bytes]) => [file.slice(DIRECTORY.length + 1), bytes.toString('hex').replace(/(00)+$/, '')]),
    );
    expect(written).toEqual(
      Object.fromEntries(
        Object.entries(
          convertToCurrentVersion(loadGolden(), {
            members: ['a.example:7001', 'b.example:7002'],
            logEnd: store.node.durablePosition(),
          }),
        ).map(([name, hex]) => [name, hex.replace(/(00)+$/, '')]),
      ),
    );
  });
});

test('version 2 adds the `ceiling` record, an upper bound on promised Paxos ballots', () => {
  const record = { kind: 'ceiling', ballot: toUpperBoundBallot({ epoch: 3, hlc: 5 }) } as const;
  const writer = new BinaryWriter(64);
  writeLogRecord(writer, record);
  const bytes = writer.finish();
  expect([getRecordTypeNumber('ceiling'), bytes.toString('hex')]).toEqual([
    15,
    `${'3'.padStart(16, '0')}${'5'.padStart(16, '0')}${'f'.repeat(32)}`,
  ]);
  expect(readLogRecord(15, new BinaryReader(bytes))).toEqual(record);
});
