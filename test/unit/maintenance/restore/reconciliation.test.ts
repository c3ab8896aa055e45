/** Each test assembles a merged cut by hand: some registers are rolled back to an earlier time, and others are not. */
import { beforeEach, describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { parseBallot } from '../../../../src/common/domain/registers/ballot.ts';
import { DhtError, type ErrorCode } from '../../../../src/common/domain/errors/error-catalog.ts';
import { formatSalvageName, SALVAGED_ROW_TAG } from '../../../../src/common/domain/cluster/restore.ts';
import type { WallMs } from '../../../../src/common/domain/instant.ts';
import { encodeRow } from '../../../../src/model/records/record-codec.ts';
import type { Head } from '../../../../src/model/records/records.ts';
import { parseRowName, toVersionRow, type Table } from '../../../../src/model/records/row-names.ts';
import { toSeq } from '../../../../src/model/records/seq.ts';
import { reconcileSnapshots } from '../../../../src/maintenance/restore/reconciliation.ts';
import { KeyRegisters } from '../../../../src/model/transaction/key-registers.ts';
import type { MemoryObjects } from '../../../support/memory-objects.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { BUCKET, LEGAL_HOLD, PLAIN_OBJECT, StoreFixture } from '../../../support/store-fixture.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import {
  AUTHZ,
  collectAll,
  completeParts,
  createUpload,
  listRows,
  putPart,
} from '../../model/uploads/upload-fixture.ts';
import { bodyId, buildLiveRecord } from '../../storage/store-fixture.ts';

type Snapshot = MemoryObjects['entries'];

const HOUR_MS = 3_600_000;
let fixture: StoreFixture;
/** Each restore takes effect once per epoch. */
let restoreEpoch = 1;

/** The state before each completed upload, whose head the replicas pin (C9). */
let pinned: Snapshot[];

beforeEach(() => void (pinned = []));

const takeSnapshot = (): Snapshot => new Map(fixture.registers.entries);

function rollBack(snapshot: Snapshot, ...tables: readonly (Table | 'head')[]): void {
  const { entries } = fixture.registers;
  for (const name of [...entries.keys()]) {
    if (!tables.some((table) => (table === 'head' ? name === AUTHZ.name : parseRowName(name)?.table === table)))
      continue;
    const entry = snapshot.get(name);
    if (entry === undefined) entries.delete(name);
    else entries.set(name, entry);
  }
}

/** Salvages the snapshot's version rows that have since been deleted, as the merge does. */
function salvageDeletedRows(snapshot: Snapshot): void {
  const { entries } = fixture.registers;
  for (const [name, entry] of snapshot) {
    const row = parseRowName(name);
    if (row?.table === 'version' && entry.record.kind === 'object' && entries.get(name)?.record.kind === 'tombstone')
      entries.set(formatSalvageName(AUTHZ.name, SALVAGED_ROW_TAG + row.id), entry);
  }
}

/** @param salvaged - The snapshots whose head lost the merge. Null if the snapshots of the partition agree. */
async function reconcile(salvaged: readonly Snapshot[] | null = [], atMs = fixture.clock.wallNow()): Promise<void> {
  const { registers, clock } = fixture;
  for (const [i, snapshot] of (salvaged === null ? [] : [...salvaged, ...pinned.splice(0)]).entries()) {
    const { record, body } = assertDefined(snapshot.get(AUTHZ.name), 'head');
    const visible =
      record.kind === 'object' ? { ...record, isHidden: false } : buildLiveRecord(record.version, bodyId(i), 0);
    registers.entries.set(formatSalvageName(AUTHZ.name, String(i)), { record: visible, body });
  }
  if (salvaged !== null)
    await registers.update({ name: formatSalvageName(AUTHZ.name, ''), opId: null, change: () => encodeRow({}) });
  const restore = { epoch: ++restoreEpoch, atMs };
  const deps = { registers, restore, clock, log: silentLog, isResponsible: () => true, onProgress: () => undefined };
  await fixture.run(reconcileSnapshots({ ...deps, scope: createTestScope(clock) }));
  expect(listRows(fixture, 'salvage')).toEqual([]);
}

async function putMultipart(body: string, number = 1): Promise<string> {
  const upload = await createUpload(fixture);
  await putPart(fixture, upload, number, body);
  if (fixture.registers.entries.has(AUTHZ.name)) pinned.push(takeSnapshot());
  return (await completeParts(fixture, upload, [number], {})).id;
}

async function copyInPlace(): Promise<string> {
  const options = { wantBody: true, versionId: null, customerKey: null } as const;
  const authz = await fixture.authorize();
  const source = await fixture.peer.reader.get(authz, options);
  if (source.kind !== 'found') throw new Error('Expected an object.');
  return (await fixture.peer.objects.copy(authz, source, { ...PLAIN_OBJECT, checksumAlgorithm: null })).version.id;
}

describe('in a versioned bucket', () => {
  beforeEach(async () => {
    fixture = await StoreFixture.create({ versioning: 'enabled' });
  });

  test('archives a version whose row is on no snapshot, even across a lost version', async () => {
    await fixture.put('old');
    const early = takeSnapshot();
    await fixture.put('lost');
    await fixture.put('new');
    rollBack(early, 'version');
    await reconcile([early]);
    expect(await fixture.listVersionBodies()).toEqual(['new', 'old']);
  });

  test('the row of a version whose head is from before it became archivable is deleted with it', async () => {
    await fixture.configure({ versioning: 'suspended' });
    const id = await fixture.delete();
    await fixture.configure({ versioning: 'enabled' });
    const early = takeSnapshot();
    await fixture.put('undone');
    rollBack(early, 'head');
    await reconcile();
    await fixture.deleteVersion(id);
    expect(listRows(fixture, 'version')).toEqual([]);
  });

  test('keeps a legal hold that was set after the version was promoted', async () => {
    const id = await fixture.put('old');
    await fixture.deleteVersion(await fixture.put('deleted'));
    await fixture.update(id, LEGAL_HOLD);
    const early = takeSnapshot();
    await fixture.put('new');
    rollBack(early, 'version');
    await reconcile([early]);
    await expect(fixture.deleteVersion(id)).rejects.toMatchObject({ code: 'ObjectLocked' });
  });

  test.each([
    ['its tombstone exists', 0],
    ['its tombstone was purged', HOUR_MS],
  ])('a stale head does not bring back a deleted version if %s', async (_name, ageMs) => {
    const id = await fixture.put('deleted');
    const stale = takeSnapshot();
    await fixture.put('kept');
    await fixture.deleteVersion(id);
    await fixture.advance(ageMs);
    if (ageMs > 0) rollBack(stale, 'version');
    await reconcile([stale]);
    expect(await fixture.listVersionBodies()).toEqual(['kept']);
  });

  test.each([
    ['does not bring back a version whose tombstone was purged', true, ['new']],
    ['restores a version that was replaced after the last purge', false, ['new', 'old']],
  ])('the head of a previous replica %s', async (_name, isDeleted, expected) => {
    const first = await fixture.put('purged');
    const id = await fixture.put('old');
    await fixture.deleteVersion(first);
    fixture.registers.purgeTombstones();
    const stale = takeSnapshot();
    await fixture.put('new');
    if (isDeleted) await fixture.deleteVersion(id);
    else rollBack(stale, 'version');
    fixture.registers.purgeTombstones();
    // A volume that has long been down makes every later write recent.
    await reconcile([stale]);
    expect(await fixture.listVersionBodies()).toEqual(expected);
  });

  test.each([
    ['takes its body from the deleted row', true, ['promoted', 'old']],
    ['is dropped if every snapshot has the deletion of its row', false, ['old']],
  ])('a promoted version %s', async (_name, hasRow, expected) => {
    await fixture.put('old');
    const id = await fixture.put('promoted');
    await fixture.deleteVersion(await fixture.delete());
    const early = takeSnapshot();
    await fixture.deleteVersion(id);
    rollBack(early, 'head');
    if (hasRow) salvageDeletedRows(early);
    await reconcile();
    expect(await fixture.listVersionBodies()).toEqual(expected);
  });

  test.each(['missing', 'outdated'])('a promoted version keeps its body and lock if its row is %s', async (state) => {
    const id = await fixture.put('old');
    const early = takeSnapshot();
    await fixture.deleteVersion(await fixture.delete());
    const promoted = takeSnapshot();
    await fixture.update(id, LEGAL_HOLD);
    rollBack(state === 'missing' ? early : promoted, 'version');
    await reconcile([early]);
    await fixture.put('new');
    expect(await fixture.listVersionBodies()).toEqual(['new', 'old']);
    await expect(fixture.deleteVersion(id)).rejects.toMatchObject({ code: 'ObjectLocked' });
  });

  test('deletes the row of a version that the head has dropped', async () => {
    await fixture.put('kept');
    const id = await fixture.put('deleted');
    const promoter = await fixture.put('deleted too');
    const early = takeSnapshot();
    await fixture.deleteVersion(promoter);
    await fixture.deleteVersion(id);
    await fixture.put('new');
    rollBack(early, 'version');
    await reconcile([early]);
    expect([await fixture.listVersionBodies(), await fixture.read(id)]).toEqual([['new', 'kept'], null]);
  });

  test('keeps the parts of a version whose deletion is lost', async () => {
    await putMultipart('parts');
    const early = takeSnapshot();
    await fixture.deleteVersion(await findCurrentId());
    rollBack(early, 'head', 'version');
    await reconcile();
    await collectAll(fixture);
    expect(await fixture.listVersionBodies()).toEqual(['parts']);
  });

  test('counts the reference of a copy', async () => {
    await putMultipart('parts');
    const early = takeSnapshot();
    const copyId = await copyInPlace();
    rollBack(early, 'upload');
    await reconcile();
    await fixture.deleteVersion(copyId);
    await collectAll(fixture);
    expect(await fixture.listVersionBodies()).toEqual(['parts']);
  });

  test.each<Table>(['upload', 'manifest', 'part'])('drops a recent version without its %s row', async (table) => {
    const id = await fixture.put('old');
    const early = takeSnapshot();
    await putMultipart('incomplete');
    rollBack(early, table);
    await reconcile();
    await collectAll(fixture);
    expect([await fixture.listVersionBodies(), listRows(fixture)]).toEqual([['old'], []]);
    // Bucket replication compares the revision with its copy of the dropped version.
    const { head } = await new KeyRegisters(fixture.registers, AUTHZ.name).readHead();
    expect(toSeq(assertDefined(parseBallot(head.revision), 'revision'))).toBe(id);
  });

  test('checks the parts in other partitions even if the snapshots of the key agree', async () => {
    await fixture.put('old');
    const early = takeSnapshot();
    await putMultipart('incomplete', 17);
    rollBack(early, 'part');
    await reconcile(null);
    expect(await fixture.listVersionBodies()).toEqual(['old']);
  });

  test('leaves a version alone that was damaged long before the snapshots', async () => {
    const early = takeSnapshot();
    const id = await putMultipart('damaged');
    rollBack(early, 'part');
    await fixture.advance(HOUR_MS);
    await reconcile();
    expect(await findCurrentId()).toBe(id);
  });

  test('finishes, and keeps the version, if its manifest is corrupt on every replica', async () => {
    const id = await putMultipart('damaged');
    const { registers } = fixture;
    const get = registers.get.bind(registers);
    let failureCount = 0;
    registers.get = (request) => {
      if (parseRowName(request.name)?.table !== 'manifest') return get(request);
      if (++failureCount > 3) throw new Error('The reconciliation keeps retrying.');
      return Promise.resolve({ kind: 'unavailable', code: 'DHT_ERR_DATA_LOST', detail: '' });
    };
    await reconcile();
    expect(await findCurrentId()).toBe(id);
  });

  test('an open upload whose abort is lost can be listed and completed', async () => {
    const upload = await fixture.startUpload('parts');
    const early = takeSnapshot();
    await fixture.peer.uploads.abort(upload);
    rollBack(early, 'head', 'upload');
    await reconcile();
    expect(listRows(fixture, 'upload-entry')).toHaveLength(1);
    await fixture.complete(upload);
    expect(await fixture.read()).toBe('parts');
  });

  test('a paused reconciler keeps the writes of later clients', async () => {
    await fixture.put('a');
    const write = async (): Promise<void> => {
      for (const body of ['b', 'c']) await fixture.put(body);
    };
    fixture.runBefore((operation, name) => operation === 'list' && parseRowName(name)?.table === 'version', write);
    await reconcile();
    expect(await fixture.listVersionBodies()).toEqual(['c', 'b', 'a']);
  });
});

describe('in an unversioned bucket', () => {
  beforeEach(async () => {
    fixture = await StoreFixture.create();
  });

  test('an overwritten value stays overwritten', async () => {
    await fixture.put('old');
    const early = takeSnapshot();
    await fixture.put('new');
    await reconcile([early]);
    expect([await fixture.listVersionBodies(), listRows(fixture, 'version')]).toEqual([['new'], []]);
  });

  test.each([
    ['was never chosen', false, ['old']],
    ['was chosen', true, []],
  ])('an overwrite whose parts are lost follows a salvaged deletion that %s', async (_name, isChosen, expected) => {
    await fixture.put('old');
    const early = takeSnapshot();
    await fixture.advance(1_000);
    if (isChosen) await fixture.delete();
    const name = formatSalvageName(AUTHZ.name, 'f');
    await fixture.registers.update({ name, opId: null, change: () => encodeRow({}) });
    await putMultipart('incomplete');
    rollBack(early, 'part');
    await reconcile([early]);
    expect(await fixture.listVersionBodies()).toEqual(expected);
  });

  test.each([
    ['small', () => fixture.put('deleted')],
    ['multipart', () => putMultipart('deleted')],
  ])('a %s value stays deleted although the first snapshot has missed its deletion', async (_name, put) => {
    await put();
    const stale = takeSnapshot();
    await fixture.delete();
    await fixture.advance(1_000);
    await putMultipart('incomplete');
    rollBack(stale, 'part');
    await reconcile([stale]);
    expect(await fixture.listVersionBodies()).toEqual([]);
  });

  test.each([
    ['stays deleted', true, []],
    ['returns if only the overwrite has deleted it', false, ['old']],
  ])('a null version that was noncurrent %s', async (_name, isDeleted, expected) => {
    await fixture.put('old');
    const stale = takeSnapshot();
    await fixture.configure({ versioning: 'enabled' });
    const id = await fixture.put('newer');
    if (isDeleted) await fixture.deleteVersion('null');
    await fixture.configure({ versioning: 'suspended' });
    await putMultipart('incomplete');
    await fixture.deleteVersion(id);
    await fixture.advance(1_000);
    rollBack(stale, 'part');
    await reconcile([stale]);
    expect(await fixture.listVersionBodies()).toEqual(expected);
  });

  test('a delete marker that followed the overwrite does not count as a deletion of the value', async () => {
    await fixture.put('old');
    const early = takeSnapshot();
    await putMultipart('incomplete');
    await fixture.advance(1_000);
    await fixture.configure({ versioning: 'enabled' });
    await fixture.deleteVersion(await fixture.delete());
    rollBack(early, 'part');
    await reconcile([early]);
    expect(await fixture.listVersionBodies()).toEqual(['old']);
  });

  test.each([
    ['stays deleted', true, ['marker']],
    ['returns if it was not deleted', false, ['marker', 'old']],
  ])('a value whose key is created again after the overwrite %s', async (_name, isDeleted, expected) => {
    await fixture.put('old');
    const stale = takeSnapshot();
    await fixture.advance(1_000);
    if (isDeleted) await fixture.delete();
    await putMultipart('incomplete');
    const middle = takeSnapshot();
    await fixture.advance(1_000);
    await fixture.configure({ versioning: 'enabled' });
    await fixture.delete();
    await putMultipart('incomplete too');
    rollBack(stale, 'part');
    await reconcile([stale, middle]);
    expect(await fixture.listVersionBodies()).toEqual(expected);
  });

  test('a value behind a delete marker returns although no snapshot has its row', async () => {
    await fixture.put('old');
    const early = takeSnapshot();
    await fixture.advance(1_000);
    await fixture.configure({ versioning: 'enabled' });
    await fixture.delete();
    await fixture.configure({ versioning: 'suspended' });
    await putMultipart('incomplete');
    rollBack(early, 'part');
    const { entries } = fixture.registers;
    for (const [name, { record }] of entries)
      if (parseRowName(name)?.table === 'version' && record.kind === 'tombstone') entries.delete(name);
    await reconcile([early]);
    expect(await fixture.listVersionBodies()).toEqual(['marker', 'old']);
  });

  test('a null delete marker survives an overwrite whose parts are lost', async () => {
    await fixture.configure({ versioning: 'suspended' });
    await fixture.delete();
    const early = takeSnapshot();
    await fixture.advance(1_000);
    await putMultipart('incomplete');
    rollBack(early, 'part');
    await reconcile([early]);
    expect(await fixture.listVersionBodies()).toEqual(['marker']);
  });

  test('a value of a deleted bucket does not appear in its successor', async () => {
    await fixture.put('secret');
    const early = takeSnapshot();
    await fixture.delete();
    await fixture.recreateBucket({ owner: 'anna' });
    await putMultipart('incomplete');
    rollBack(early, 'part');
    await reconcile([early]);
    expect(await fixture.listVersionBodies()).toEqual([]);
  });

  test.each([
    ['small', () => fixture.put('old')],
    ['multipart', () => putMultipart('old')],
  ])('a %s value survives an overwrite whose parts are lost', async (_name, put) => {
    await put();
    const early = takeSnapshot();
    await putMultipart('incomplete');
    rollBack(early, 'part');
    await reconcile([early]);
    await collectAll(fixture);
    expect(await fixture.listVersionBodies()).toEqual(['old']);
    await fixture.delete();
    await collectAll(fixture);
    expect(fixture.registers.listLiveKeys().filter((name) => name.includes(`${BUCKET}/a`))).toEqual([]);
  });
});

describe.each([
  ['small', (body: string) => fixture.put(body)],
  ['multipart', putMultipart],
])('a %s noncurrent null version in a suspended bucket', (_name, put) => {
  let newerId: string;
  let early: Snapshot;
  /** The last write that the first snapshot has. It can have missed later ones that were acknowledged before it. */
  let atMs: WallMs;

  beforeEach(async () => {
    fixture = await StoreFixture.create();
    await put('old');
    await fixture.configure({ versioning: 'enabled' });
    newerId = await fixture.put('newer');
    await fixture.configure({ versioning: 'suspended' });
    [early, atMs] = [takeSnapshot(), fixture.clock.wallNow()];
    await fixture.advance(1_000);
  });

  async function restore(...later: readonly Snapshot[]): Promise<unknown> {
    rollBack(early, 'part');
    salvageDeletedRows(early);
    await reconcile([early, ...later], atMs);
    await collectAll(fixture);
    return await fixture.listVersionBodies();
  }

  test('survives an overwrite whose parts are lost', async () => {
    await putMultipart('incomplete');
    expect([await restore(), await fixture.read('null')]).toEqual([['newer', 'old'], 'old']);
  });

  test('survives two such overwrites', async () => {
    await putMultipart('incomplete');
    const middle = takeSnapshot();
    await putMultipart('incomplete too');
    expect(await restore(middle)).toEqual(['newer', 'old']);
  });

  test('survives again if a restore has made it current above the tombstone of its row', async () => {
    await fixture.deleteVersion(newerId);
    early = takeSnapshot();
    await putMultipart('incomplete');
    expect(await restore()).toEqual(['old']);
    [early, atMs] = [takeSnapshot(), fixture.clock.wallNow()];
    await putMultipart('incomplete');
    rollBack(early, 'version');
    expect(await restore()).toEqual(['old']);
  });

  test('survives although no snapshot has the head of its overwrite', async () => {
    await fixture.put('new');
    rollBack(early, 'head');
    expect(await restore()).toEqual(['newer', 'old']);
  });

  describe('behind a head of release 0.3.0', () => {
    async function removeHeadField(changes: Partial<Head> = {}): Promise<void> {
      const key = new KeyRegisters(fixture.registers, AUTHZ.name);
      const snapshot = await key.readHead();
      await key.replaceHead(snapshot, { ...snapshot.head, isNullDeleted: null, ...changes });
    }

    beforeEach(async () => {
      await removeHeadField();
      early = takeSnapshot();
    });

    test.each([1, 2])('survives %i overwrites whose parts are lost', async (count) => {
      for (let i = 0; i < count; i++) await putMultipart('incomplete');
      expect(await restore()).toEqual(['newer', 'old']);
    });

    test('survives although no snapshot has the head of its overwrite', async () => {
      await fixture.put('new');
      rollBack(early, 'head');
      expect(await restore()).toEqual(['newer', 'old']);
    });

    test('stays deleted if that release has deleted it', async () => {
      await fixture.deleteVersion('null');
      await removeHeadField({ pending: [] });
      expect(await restore()).toEqual(['newer']);
    });

    test('stays deleted if the head still lists the deletion as pending', async () => {
      const key = new KeyRegisters(fixture.registers, AUTHZ.name);
      const row = toVersionRow(assertDefined((await key.readHead()).head.nullSeq, 'a null version'));
      await removeHeadField({ pending: [{ kind: 'delete', row }] });
      await key.updateRow(row, () => ({ kind: 'delete' }));
      expect(await restore()).toEqual(['newer']);
    });

    test('stays deleted behind a dropped upload although no snapshot has the head of its deletion', async () => {
      await fixture.deleteVersion('null');
      await putMultipart('incomplete');
      pinned = [];
      expect(await restore()).toEqual(['newer']);
      // A later restore must not take the version for one that exists.
      const { head } = await new KeyRegisters(fixture.registers, AUTHZ.name).readHead();
      expect(head.isNullDeleted).not.toBe(false);
    });
  });

  test('stays deleted although only the head has its deletion', async () => {
    await fixture.deleteVersion('null');
    await fixture.configure({ versioning: 'enabled' });
    await fixture.put('new');
    rollBack(early, 'version');
    expect(await restore()).toEqual(['new', 'newer']);
  });

  test('stays replaced by a complete overwrite', async () => {
    await fixture.put('new');
    expect(await restore()).toEqual(['new', 'newer']);
  });

  test.each([
    ['suspended', false, ['newer']],
    ['suspended', true, []],
    ['enabled', false, ['newer']],
    ['enabled', true, []],
  ] as const)('stays deleted behind a dropped upload (%s, alone: %s)', async (versioning, isAlone, expected) => {
    await fixture.deleteVersion('null');
    await fixture.configure({ versioning });
    await putMultipart('incomplete');
    if (isAlone) await fixture.deleteVersion(newerId);
    expect(await restore()).toEqual(expected);
  });

  test('stays deleted although a snapshot has an earlier overwrite that was never chosen', async () => {
    await putMultipart('never chosen');
    const failed = takeSnapshot();
    rollBack(early, 'head', 'version', 'upload');
    await fixture.deleteVersion('null');
    await putMultipart('incomplete');
    expect(await restore(failed)).toEqual(['newer']);
  });
});

describe('with unreadable registers', () => {
  const detail = 'cannot read';
  const isUploadRow = (name: string): boolean => parseRowName(name)?.table === 'upload';
  let errors: unknown[];
  let retryCount: number;

  beforeEach(async () => {
    fixture = await StoreFixture.create({ versioning: 'enabled' });
    await putMultipart('parts', 17);
    errors = [];
    retryCount = 0;
  });

  /** Fails the reads of the matching registers, until the reconciliation has retried twice. */
  function failReads(matches: (name: string) => boolean, code: ErrorCode): void {
    const { registers } = fixture;
    const [get, list] = [registers.get.bind(registers), registers.list.bind(registers)];
    const fails = ({ name }: { name: string }): boolean => retryCount < 2 && matches(name);
    registers.get = async (request) => (fails(request) ? { kind: 'unavailable', code, detail } : await get(request));
    const update = registers.update.bind(registers);
    registers.update = async (request) =>
      fails(request)
        ? { kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: 'too few replicas replied' }
        : await update(request);
    registers.list = async (request) => {
      const page = await list(request);
      if (page.kind === 'page' && request.includesCorrupt === true && code === 'DHT_ERR_DATA_LOST') {
        const objects = page.objects.map(({ record, ...rest }) =>
          fails(rest) || !record ? rest : { ...rest, record },
        );
        return { ...page, objects };
      }
      const isFailed = request.records === 'all' && page.kind === 'page' && page.objects.some(fails);
      return isFailed ? { kind: 'failed', code, detail } : page;
    };
  }

  function run(): Promise<void> {
    const { registers, clock } = fixture;
    const log = { ...silentLog, error: (_message: string, fields?: unknown) => void errors.push(fields) };
    const onProgress = (detail: string): void => void (retryCount += Number(detail.startsWith('retrying')));
    const restore = { epoch: 2, atMs: clock.wallNow() };
    const ports = { scope: createTestScope(clock), clock, log };
    return fixture.run(reconcileSnapshots({ registers, restore, ...ports, isResponsible: () => true, onProgress }));
  }

  test('logs and skips an upload row that is corrupt on every replica', async () => {
    const before = takeSnapshot();
    failReads(isUploadRow, 'DHT_ERR_DATA_LOST');
    await run();
    expect({ retryCount, errors }).toMatchObject({ retryCount: 0, errors: [{ key: AUTHZ.name }] });
    for (const [name, entry] of before) expect(fixture.registers.entries.get(name)).toEqual(entry);
  });

  const isIn = (table: Table) => (name: string) => parseRowName(name)?.table === table;
  const salvage = (snapshot: Snapshot): unknown =>
    fixture.registers.entries.set(formatSalvageName(AUTHZ.name, '0'), assertDefined(snapshot.get(AUTHZ.name), 'head'));

  /** Runs with the matching registers corrupt, and then collects garbage with all of them readable. */
  async function runAndCollect(matches: (name: string) => boolean): Promise<void> {
    failReads(matches, 'DHT_ERR_DATA_LOST');
    await run();
    expect([retryCount, errors[0]]).toEqual([0, { key: AUTHZ.name }]);
    retryCount = Infinity;
    await collectAll(fixture);
  }

  test.each([
    ['a salvage row', isIn('salvage')],
    ['the version rows', isIn('version')],
    ['the head', (name: string) => name === AUTHZ.name],
  ])('keeps the parts of versions whose deletion is lost, despite corruption of %s', async (_name, matches) => {
    const ids = [await findCurrentId(), await putMultipart('current')];
    const early = takeSnapshot();
    for (const id of ids) await fixture.deleteVersion(id);
    rollBack(early, 'head', 'version');
    salvage(early);
    await runAndCollect(matches);
    expect(await fixture.listVersionBodies()).toEqual(['current', 'parts']);
  });

  test('counts a corrupt version row as a reference to a shared upload', async () => {
    const early = takeSnapshot();
    const copyId = await copyInPlace();
    rollBack(early, 'upload');
    salvage(takeSnapshot());
    await runAndCollect(isIn('version'));
    await fixture.deleteVersion(copyId);
    await collectAll(fixture);
    expect(await fixture.listVersionBodies()).toEqual(['parts']);
  });

  test('finishes, and keeps the salvaged head, if the row that it needs is corrupt', async () => {
    const early = takeSnapshot();
    await fixture.put('new');
    salvage(early);
    await runAndCollect(isIn('version'));
    expect(listRows(fixture, 'salvage')).toHaveLength(1);
  });

  test('does not roll an incomplete version back past a corrupt one', async () => {
    const early = takeSnapshot();
    const id = await putMultipart('incomplete');
    rollBack(early, 'part');
    await runAndCollect(isIn('version'));
    expect(await findCurrentId()).toBe(id);
  });

  test('retries an upload row without a quorum', async () => {
    failReads(isUploadRow, 'DHT_ERR_NO_QUORUM');
    await run();
    expect({ retryCount, errors }).toEqual({ retryCount: 2, errors: [] });
  });

  test.each([
    ['DHT_ERR_BODY_GONE', 0],
    ['DHT_ERR_NO_QUORUM', 2],
  ] as const)('keeps a version whose manifest fails partway with %s', async (code, expectedRetries) => {
    const id = await findCurrentId();
    const { registers } = fixture;
    const get = registers.get.bind(registers);
    registers.get = async (request) => {
      const found = await get(request);
      if (found.kind !== 'found' || parseRowName(request.name)?.table !== 'manifest' || retryCount === 2) return found;
      const reader = found.open({ offset: 0, length: 1 });
      reader.next = () => Promise.reject(new DhtError(code, detail));
      return { ...found, body: null, open: () => reader };
    };
    await run();
    expect([retryCount, await findCurrentId()]).toEqual([expectedRetries, id]);
  });
});

async function findCurrentId(): Promise<string> {
  return (await new KeyRegisters(fixture.registers, AUTHZ.name).readHead()).head.current?.id ?? '';
}
