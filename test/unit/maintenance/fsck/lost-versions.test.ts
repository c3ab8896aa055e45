/** Naming, adopting and discarding lost versions. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { DhtError, type ErrorCode } from '../../../../src/common/domain/errors/error-catalog.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { formatLostItem } from '../../../../src/common/domain/formatting/lost-item-text.ts';
import type { LiveRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import { adoptCopy, createCheckedCopies } from '../../../../src/maintenance/fsck/adopt.ts';
import { discardLost } from '../../../../src/maintenance/fsck/discard.ts';
import { describeLostItems } from '../../../../src/maintenance/fsck/lost-names.ts';
import type { LostVersionRequest } from '../../../../src/maintenance/fsck/lost-version.ts';
import type { BucketSettings } from '../../../../src/model/buckets/bucket.ts';
import { formatRowName, toVersionRow } from '../../../../src/model/records/row-names.ts';
import { KeyRegisters } from '../../../../src/model/transaction/key-registers.ts';
import { BUCKET, buildPut, LEGAL_HOLD, StoreFixture } from '../../../support/store-fixture.ts';
import {
  AUTHZ,
  collectAll,
  completeParts,
  createUpload,
  listRows,
  putPart,
} from '../../model/uploads/upload-fixture.ts';

const NAME = `${BUCKET}/a`;
const LARGE = 'large'.repeat(60_000);
const VERSIONED = { versioning: 'enabled' } as const;
const CONFLICT = { code: 'DHT_ERR_CONFLICT' };
const DATA_LOST = { code: 'DHT_ERR_DATA_LOST' };
const toRow = (versionId: string): string => formatRowName(NAME, toVersionRow(versionId));

async function setUp(settings: Partial<BucketSettings> = {}) {
  const fixture = await StoreFixture.create(settings);
  const { registers, clock, peer } = fixture;
  const failures = new Map<string, ErrorCode>();
  const get = registers.get.bind(registers);
  registers.get = async (request) => {
    const found = await get(request);
    const code = found.kind === 'found' ? failures.get(found.record.body.bodyId) : undefined;
    if (found.kind !== 'found' || code === undefined) return found;
    const reader = { next: () => Promise.reject(new DhtError(code, 'injected')), cancel: () => undefined };
    return { ...found, body: null, open: () => reader };
  };
  const { buckets, ciphers, quotas, transactions, uploadData } = peer;
  const state = { lostNames: new Set<string>(), checkedCopies: createCheckedCopies() };
  const deps = { registers, clock, buckets, ciphers, quotas, transactions, uploadData, ...state };
  const defaults = { name: NAME, versionId: null, assumesLost: false, isDryRun: false };
  const getRecord = (name = NAME): LiveRecord => assertDefined(registers.entries.get(name), name).record as LiveRecord;
  return {
    fixture,
    getRecord,
    lostNames: state.lostNames,
    loseBody: (name = NAME, code: ErrorCode = 'DHT_ERR_DATA_LOST') => failures.set(getRecord(name).body.bodyId, code),
    discard: (request: Partial<LostVersionRequest> = {}) => discardLost(deps, { ...defaults, ...request }),
    adopt: (text: string, request: Partial<LostVersionRequest> = {}) => {
      const chunks = [text.slice(0, 3), text.slice(3)].map((chunk) => Buffer.from(chunk));
      const copy = { size: text.length, next: () => Promise.resolve(chunks.shift() ?? null) };
      return adoptCopy(deps, { ...defaults, ...request }, copy);
    },
  };
}

async function putParts(fixture: StoreFixture): Promise<string> {
  const upload = await createUpload(fixture);
  for (const number of [1, 2, 17]) await putPart(fixture, upload, number, `p${number}`);
  await completeParts(fixture, upload, [1, 2, 17]);
  return assertDefined(
    listRows(fixture, 'part').find((name) => name.includes('/00017/')),
    'part 17',
  );
}

describe('adopt', () => {
  test.each([
    ['small', null],
    ['large', null],
    ['small', 'sse-s3'],
    ['large', 'sse-s3'],
  ] as const)('accepts only the exact copy of a %s object (%s), and changes only its body', async (size, kind) => {
    const { fixture, loseBody, adopt, getRecord } = await setUp();
    const text = size === 'large' ? LARGE : size;
    await fixture.peer.objects.put(AUTHZ, { ...buildPut(text, LEGAL_HOLD), encryption: kind && { kind } });
    await expect(adopt(text)).rejects.toMatchObject(CONFLICT);
    const { value } = getRecord();
    loseBody();
    for (const isDryRun of [true, false])
      for (const wrong of [`${text}!`, `${text.slice(0, -1)}!`])
        await expect(adopt(wrong, { isDryRun })).rejects.toMatchObject(CONFLICT);
    expect(await adopt(text, { isDryRun: true })).toMatchObject({ restoredBytes: text.length });
    await expect(fixture.read()).rejects.toMatchObject(DATA_LOST);
    await adopt(text);
    expect([await fixture.read(), getRecord().value]).toEqual([text, value]);
  });

  test('never stages a wrong chunk under the nonces of an encrypted version', async () => {
    const { fixture, loseBody, adopt } = await setUp();
    await fixture.peer.objects.put(AUTHZ, { ...buildPut(LARGE), encryption: { kind: 'sse-s3' } });
    loseBody();
    const stage = fixture.registers.stage.bind(fixture.registers);
    let stagedChunks = 0;
    fixture.registers.stage = (name, data) => {
      if (Buffer.isBuffer(data)) return stage(name, data);
      const next = async (): Promise<Buffer | null> => {
        const chunk = await data.next();
        stagedChunks++;
        return chunk;
      };
      return stage(name, { size: data.size ?? null, next });
    };
    const wrong = `!${LARGE.slice(1)}`;
    for (const checked of [wrong, LARGE]) {
      await adopt(checked, { isDryRun: true }).catch(() => null);
      await expect(adopt(wrong)).rejects.toMatchObject(CONFLICT);
      expect(stagedChunks).toBe(0);
    }
  });

  test('replaces only the lost part of a noncurrent version', async () => {
    const { fixture, loseBody, adopt } = await setUp(VERSIONED);
    loseBody(await putParts(fixture));
    await fixture.put('newer');
    await expect(adopt('p1p2p18', { versionId: 'null' })).rejects.toMatchObject(CONFLICT);
    expect(await adopt('p1p2p17', { versionId: 'null' })).toMatchObject({ restoredBytes: 3 });
    expect(await fixture.listVersionBodies()).toEqual(['newer', 'p1p2p17']);
  });

  test('keeps a lock that is placed during the upload', async () => {
    const { fixture, loseBody, adopt } = await setUp(VERSIONED);
    const versionId = await fixture.put('small');
    loseBody();
    fixture.runBefore(
      (operation) => operation === 'stage',
      () => fixture.update(null, LEGAL_HOLD),
    );
    await adopt('small', { versionId });
    await expect(fixture.deleteVersion(versionId)).rejects.toMatchObject({ code: 'ObjectLocked' });
  });

  test('does not overwrite a newer object', async () => {
    const { fixture, loseBody, adopt } = await setUp();
    await fixture.put('small');
    loseBody();
    fixture.runBefore(
      (operation) => operation === 'stage',
      () => fixture.put('newer'),
    );
    await expect(adopt('small')).rejects.toThrow('changed');
    expect(await fixture.read()).toBe('newer');
  });

  test('also restores the row of a promoted version', async () => {
    const { fixture, loseBody, adopt, getRecord } = await setUp(VERSIONED);
    const versionId = await fixture.put('small');
    await fixture.deleteVersion(await fixture.put('newer'));
    const { bodyId } = getRecord(toRow(versionId)).body;
    for (const name of [NAME, toRow(versionId)]) loseBody(name);
    await adopt('small', { versionId });
    expect(getRecord(toRow(versionId)).body.bodyId).not.toBe(bodyId);
  });

  test.each([null, 'sse-s3'] as const)('restores a large part between intact ones (%s)', async (kind) => {
    const { fixture, loseBody, adopt } = await setUp();
    const upload = await createUpload(fixture, { encryption: kind && { kind } });
    const texts = ['first', LARGE, 'last'];
    for (const [i, text] of texts.entries()) await putPart(fixture, upload, i + 1, text);
    await completeParts(fixture, upload, [1, 2, 3]);
    loseBody(listRows(fixture, 'part').find((name) => name.includes('/00002/')));
    await expect(fixture.read()).rejects.toMatchObject(DATA_LOST);
    for (const isDryRun of [true, false])
      expect(await adopt(texts.join(''), { isDryRun })).toMatchObject({ restoredBytes: LARGE.length });
    expect((await fixture.read()) === texts.join('')).toBe(true);
  });

  test.each(['manifest record', 'manifest body', 'part record', 'SSE-C body'])(
    'advises a discard, which succeeds, if a %s is lost',
    async (item) => {
      const { fixture, loseBody, adopt, discard } = await setUp();
      const encryption = { kind: 'sse-c', customerKey: { key: Buffer.alloc(32), md5: '' } } as const;
      if (item === 'SSE-C body') await fixture.peer.objects.put(AUTHZ, { ...buildPut('p1p2p17'), encryption });
      else await putParts(fixture);
      const name = listRows(fixture, item === 'part record' ? 'part' : 'manifest')[0] ?? NAME;
      if (item.endsWith('body')) loseBody(name);
      else fixture.registers.loseRecord(name);
      await expect(adopt('p1p2p17')).rejects.toThrow('dht lost discard');
      await discard();
      expect(await fixture.read()).toBeNull();
    },
  );

  test('refuses any copy if the record is lost', async () => {
    const { fixture, adopt } = await setUp();
    await fixture.put('small');
    fixture.registers.loseRecord(NAME);
    await expect(adopt('small')).rejects.toThrow('metadata is lost');
  });
});

describe('discard', () => {
  test('refuses intact data, and unavailable data unless the operator assumes its loss', async () => {
    const { fixture, loseBody, discard } = await setUp();
    await fixture.put('small');
    await expect(discard({ assumesLost: true })).rejects.toMatchObject(CONFLICT);
    loseBody(NAME, 'DHT_ERR_NO_QUORUM');
    await expect(discard()).rejects.toMatchObject({ code: 'DHT_ERR_NO_QUORUM' });
    expect(await discard({ assumesLost: true })).toMatchObject({ current: { kind: 'absent' } });
    expect(await fixture.read()).toBeNull();
  });

  test('announces that an older version becomes current', async () => {
    const { fixture, loseBody, discard } = await setUp(VERSIONED);
    const [older, versionId] = [await fixture.put('older'), await fixture.put('newer')];
    loseBody();
    await expect(discard()).rejects.toThrow('Specify a version ID');
    const expected = { versionId, current: { kind: 'older-version', versionId: older } };
    expect(await discard({ versionId, isDryRun: true })).toMatchObject(expected);
    await expect(fixture.read()).rejects.toMatchObject(DATA_LOST);
    expect(await discard({ versionId })).toMatchObject(expected);
    expect(await fixture.listVersionBodies()).toEqual(['older']);
  });

  test.each([LEGAL_HOLD, { retention: { mode: 'GOVERNANCE', untilMs: 2 ** 43 } } as const])(
    'refuses a version with %j',
    async (protection) => {
      const { fixture, loseBody, discard } = await setUp(VERSIONED);
      const versionId = await fixture.put('small', protection);
      loseBody();
      for (const isDryRun of [true, false])
        await expect(discard({ versionId, isDryRun })).rejects.toMatchObject({ code: 'ObjectLocked' });
    },
  );

  test.each([false, true])('obeys the pending lock of a lost row (promoted: %s)', async (isPromoted) => {
    const { fixture, discard } = await setUp(VERSIONED);
    const versionId = await fixture.put('older');
    const newer = await fixture.put('newer');
    fixture.runBefore(
      (operation, name) => operation === 'update' && name === toRow(versionId),
      () => Promise.resolve(fixture.registers.loseRecord(toRow(versionId))),
    );
    await fixture.update(versionId, { retention: { mode: 'COMPLIANCE', untilMs: fixture.clock.wallNow() + 60_000 } });
    await expect(discard({ versionId })).rejects.toMatchObject({ code: 'ObjectLocked' });
    if (isPromoted) await fixture.deleteVersion(newer);
    await expect(discard({ versionId })).rejects.toMatchObject({ code: 'ObjectLocked' });
    await fixture.advance(3_600_000);
    await discard({ versionId });
    expect(await fixture.listVersionBodies()).toEqual(isPromoted ? [] : ['newer']);
  });

  test('removes a version with a lost part', async () => {
    const { fixture, loseBody, discard } = await setUp();
    const part = await putParts(fixture);
    await expect(discard()).rejects.toMatchObject(CONFLICT);
    loseBody(part);
    await discard();
    expect(await fixture.read()).toBeNull();
  });

  test('removes lost records, and keeps all other versions', async () => {
    const { fixture, discard } = await setUp();
    await fixture.put('null version');
    await fixture.configure(VERSIONED);
    await fixture.put('held', LEGAL_HOLD);
    const versionId = await fixture.put('lost row');
    await fixture.put('lost head');
    for (const name of [NAME, toRow(versionId)]) fixture.registers.loseRecord(name);
    await expect(discard({ versionId })).rejects.toMatchObject(CONFLICT);
    await discard({ isDryRun: true });
    await expect(fixture.read()).rejects.toMatchObject(DATA_LOST);
    expect(await discard()).toMatchObject({ current: { kind: 'delete-marker' } });
    await discard({ versionId });
    await fixture.put('new');
    expect(await fixture.listVersionBodies()).toEqual(['new', 'marker', 'held', 'null version']);
  });

  test('removes lost versions from the newest down, although their locks are unknown', async () => {
    const { fixture, loseBody, adopt, discard } = await setUp({ ...VERSIONED, objectLock: { default: null } });
    await fixture.put('oldest');
    const [versionId, newest] = [await fixture.put('lost row'), await fixture.put('lost body')];
    fixture.registers.loseRecord(toRow(versionId));
    loseBody();
    expect((await discard({ versionId: newest })).current).toEqual({ kind: 'older-version', versionId });
    await expect(fixture.read()).rejects.toMatchObject(DATA_LOST);
    await expect(adopt('lost row', { versionId })).rejects.toThrow('metadata is lost');
    expect(await discard({ versionId })).toMatchObject({ isLockUnknown: true });
    expect(await fixture.listVersionBodies()).toEqual(['oldest']);
  });

  test('keeps an intact current version whose row is lost', async () => {
    const { fixture, discard } = await setUp(VERSIONED);
    const versionId = await fixture.put(LARGE);
    await fixture.deleteVersion(await fixture.put('newer'));
    fixture.registers.loseRecord(toRow(versionId));
    expect(await discard({ versionId })).toMatchObject({ discarded: 'duplicate' });
    await fixture.put('new');
    expect(await fixture.listVersionBodies()).toEqual(['new', LARGE]);
  });

  test('removes a promoted version whose only body was in its lost row', async () => {
    const { fixture, discard } = await setUp(VERSIONED);
    const versionId = await fixture.put('small');
    await fixture.deleteVersion(await fixture.put('newer'));
    fixture.registers.loseRecord(toRow(versionId));
    expect(await discard({ versionId })).toMatchObject({ discarded: 'version' });
    await fixture.put('new');
    expect(await fixture.listVersionBodies()).toEqual(['new']);
  });

  test.each(['body', 'record'])('of a lost %s tells replication to keep the off-site copy', async (part) => {
    const { fixture, loseBody, discard } = await setUp(VERSIONED);
    await fixture.put('older');
    const versionId = await fixture.put('newer');
    if (part === 'body') loseBody();
    else fixture.registers.loseRecord(NAME);
    await discard(part === 'body' ? { versionId } : {});
    const { head } = await new KeyRegisters(fixture.registers, NAME).readHead();
    expect(head).toMatchObject({ isAfterDiscard: true, events: [] });
  });
});

test('names lost registers by bucket, key and version', async () => {
  const { fixture } = await setUp(VERSIONED);
  const part = await putParts(fixture);
  const [older, newer] = [await fixture.put('older'), await fixture.put('newer')];
  const items = [NAME, toRow(older), part].map(
    (name) => ({ key: objectKey(name, 32), name, part: 'body', sinceMs: 0 }) as const,
  );
  expect((await describeLostItems(fixture.registers, items)).map(formatLostItem)).toEqual([
    `photos/a version ${newer} (data)`,
    `photos/a version ${older} (data)`,
    'photos/a version null (data of part 17)',
  ]);
});

describe('a discard without a version ID', () => {
  test.each(['upload', 'part'] as const)('aborts an open upload whose %s row is lost', async (table) => {
    const { fixture, lostNames, discard } = await setUp();
    await fixture.put('intact');
    await fixture.startUpload('part');
    const row = assertDefined(listRows(fixture, table)[0], 'a row');
    fixture.registers.loseRecord(row);
    lostNames.add(row);
    for (const isDryRun of [true, false]) expect(await discard({ isDryRun })).toMatchObject({ discarded: 'upload' });
    await collectAll(fixture);
    expect([listRows(fixture), await fixture.read()]).toEqual([[], 'intact']);
  });

  test('spares the parts that a version uses', async () => {
    const { fixture, lostNames, loseBody, discard } = await setUp(VERSIONED);
    const part = await putParts(fixture);
    await fixture.put('newer');
    loseBody(part);
    lostNames.add(part);
    await expect(discard()).rejects.toThrow('Specify a version ID');
  });

  test('rebuilds the lost alias of an imported version', async () => {
    const { fixture, discard } = await setUp(VERSIONED);
    const imported = { versionId: 'foreign', modifiedMs: 1_000_000, etag: 'imported' };
    await fixture.peer.objects.put(AUTHZ, { ...buildPut('old'), imported });
    await fixture.put('newer');
    fixture.registers.loseRecord(assertDefined(listRows(fixture, 'alias')[0], 'an alias'));
    for (const isDryRun of [true, false]) expect(await discard({ isDryRun })).toMatchObject({ discarded: 'alias' });
    await fixture.deleteVersion('foreign');
    expect([await fixture.listVersionBodies(), listRows(fixture, 'alias')]).toEqual([['newer'], []]);
  });
});
