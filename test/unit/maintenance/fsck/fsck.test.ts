import { hash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import type { FsckFindingJson } from '../../../../src/common/domain/http/fsck-types.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import type { LiveRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import type { ReplicaChecker, ReplicaReport } from '../../../../src/common/ports/replica-checker.ts';
import { BUCKET_PREFIX, KEYRING_NAME } from '../../../../src/documents/reserved-names.ts';
import { checkPage, FSCK_LIMITS, type FsckLimits } from '../../../../src/maintenance/fsck/fsck.ts';
import { judgeReplicas } from '../../../../src/maintenance/fsck/problems.ts';
import { formatRowName, parseRowName, toVersionRow, type Table } from '../../../../src/model/records/row-names.ts';
import { BUCKET, buildPut, forEachInterleaving, StoreFixture } from '../../../support/store-fixture.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import {
  AUTHZ,
  collectAll,
  completeParts,
  createUpload,
  listRows,
  putPart,
} from '../../model/uploads/upload-fixture.ts';

interface Options {
  readonly prefix?: string;
  readonly isDeep?: boolean;
  readonly limits?: Partial<FsckLimits>;
  /** Changes the report of the third replica. */
  readonly third?: () => Partial<ReplicaReport>;
  readonly afterPage?: () => void;
}

const SMALLEST_PAGES = { keys: 1, steps: 1, windowBytes: 2 };
const CUSTOMER_KEY = { key: Buffer.alloc(32, 7), md5: hash('md5', Buffer.alloc(32, 7), 'base64') };

function createReplicas({ registers }: StoreFixture, third: Options['third']): ReplicaChecker {
  return {
    checkShards: () => Promise.reject(new Error('No body is coded.')),
    checkReplicas: async (name, record, { offset, length }) => {
      await registers.beforeOperation('checkReplicas', name);
      const entry = registers.entries.get(name);
      const hasBody = length === 0 || (entry?.record.kind === 'object' && entry.record.body === record.body);
      const digest = hasBody ? hash('sha256', entry?.body.subarray(offset, offset + length) ?? '') : null;
      const report = { isReachable: true, hasRecord: entry?.record === record, digest };
      return ['a', 'b', 'c'].map((node) => ({ node, ...report, ...(node === 'c' && third?.()) }));
    },
  };
}

async function fsck(fixture: StoreFixture, { prefix = '', isDeep = false, limits, third, afterPage }: Options = {}) {
  const { registers, clock, node } = fixture;
  const { buckets, uploadData } = node;
  const { ciphers } = createTestEncryption(registers, { clock });
  const deps = { registers, clock, buckets, uploadData, ciphers, replicas: createReplicas(fixture, third) };
  const total = { versions: 0, bytes: 0, findings: [] as FsckFindingJson[] };
  let cursor: string | null = null;
  do {
    const page: Awaited<ReturnType<typeof checkPage>> = await fixture.run(
      checkPage(deps, { prefix, isDeep, cursor }, { ...FSCK_LIMITS, ...limits }),
    );
    total.versions += page.versions;
    total.bytes += page.bytes;
    total.findings.push(...page.findings);
    ({ cursor } = page);
    afterPage?.();
  } while (cursor !== null);
  return total;
}

async function listCauses(fixture: StoreFixture, options?: Options): Promise<string[]> {
  return (await fsck(fixture, options)).findings.map(({ status, cause }) => `${status} ${cause}`);
}

async function putMultipart(fixture: StoreFixture): Promise<void> {
  const upload = await createUpload(fixture);
  for (const number of [1, 2, 17]) await putPart(fixture, upload, number, 'part');
  await completeParts(fixture, upload, [1, 2, 17]);
}

/** @param isHashed - Also updates the record's digest, so that only decryption can tell. */
function corrupt({ registers }: StoreFixture, name: string, isHashed = false): void {
  const entry = assertDefined(registers.entries.get(name), name);
  const body = Buffer.from(entry.body.map((byte, i) => (i === 0 ? byte ^ 1 : byte)));
  const record = entry.record as LiveRecord;
  const digest = isHashed ? hash('sha256', body) : record.body.digest;
  registers.entries.set(name, { body, record: { ...record, body: { ...record.body, digest } } });
}

describe.each([
  { isDeep: false, limits: {} },
  { isDeep: true, limits: {} },
  { isDeep: false, limits: SMALLEST_PAGES },
  { isDeep: true, limits: SMALLEST_PAGES },
])('with %j', (options) => {
  test('checks each version of a healthy store once, and writes nothing', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await putMultipart(fixture);
    await fixture.peer.objects.put(AUTHZ, { ...buildPut('secret'), encryption: { kind: 'sse-s3' } });
    await fixture.deleteVersion(await fixture.put('deleted'));
    await fixture.put('');
    await fixture.delete();
    await fixture.put('b', {}, 'b');
    await fixture.peer.objects.put(await fixture.authorizeName('plain'), buildPut('v1'));
    await fixture.startUpload('open', 'c');
    fixture.registers.takeCosts();
    expect(await fsck(fixture, options)).toEqual({ versions: 6, bytes: 21, findings: [] });
    expect(await fsck(fixture, { ...options, prefix: `${BUCKET}/b` })).toMatchObject({ versions: 1 });
    expect(fixture.registers.takeCosts().rounds).toBe(0);
  });

  test.each<[Table, string]>([
    ['part', 'part-missing'],
    ['manifest', 'manifest-missing'],
    ['upload', 'upload-detached'],
  ])('names a noncurrent version once if its %s rows are lost', async (table, cause) => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await putMultipart(fixture);
    await fixture.put('newer');
    // This also caches the manifest.
    expect(await listCauses(fixture, options)).toEqual([]);
    for (const name of listRows(fixture, table)) fixture.registers.entries.delete(name);
    expect((await fsck(fixture, options)).findings).toMatchObject([
      { bucket: BUCKET, key: 'a', versionId: 'null', status: 'damaged', cause },
    ]);
  });

  test('names a lost head and a lost row, and checks the versions behind them', async () => {
    const fixture = await StoreFixture.create({ versioning: 'enabled' });
    await fixture.put('oldest');
    const versionId = await fixture.put('lost');
    await fixture.put('newest');
    await fixture.complete(await fixture.startUpload('intact', 'b'));
    const behindId = await fixture.put('lost', {}, 'b');
    await fixture.put('lost', {}, 'b');
    const toRow = (key: string, id: string): string => formatRowName(`${BUCKET}/${key}`, toVersionRow(id));
    for (const name of [toRow('a', versionId), toRow('b', behindId), `${BUCKET}/b`]) fixture.registers.loseRecord(name);
    expect(await fsck(fixture, options)).toMatchObject({
      versions: 6,
      findings: [
        { key: 'a', versionId, cause: 'data-lost' },
        { key: 'b', versionId: behindId, cause: 'data-lost' },
        { key: 'b', versionId: null, cause: 'data-lost' },
      ],
    });
  });

  test('reports a part without a quorum as unavailable, and continues', async () => {
    const fixture = await StoreFixture.create();
    await putMultipart(fixture);
    await fixture.put('b', {}, 'b');
    fixture.failReads((name) => name.includes('#'));
    expect(await fsck(fixture, options)).toMatchObject({ versions: 2, findings: [{ status: 'unavailable' }] });
  });
});

test.each([
  ['off', 'overwrite', { isDeep: true }],
  ['off', 'delete', {}],
  ['enabled', 'overwrite', {}],
  ['enabled', 'delete', { limits: { steps: 4 } }],
  ['enabled', 'tag', {}],
] as const)('with versioning %s, a concurrent %s causes no finding (%j)', async (versioning, change, options) => {
  await forEachInterleaving(async () => {
    const fixture = await StoreFixture.create({ versioning });
    await putMultipart(fixture);
    const ids = { a: 'null', b: await fixture.put('b', {}, 'b') };
    if (versioning === 'enabled') await fixture.put('newer');
    const concurrent = async (): Promise<void> => {
      for (const [key, id] of Object.entries(ids)) {
        if (change === 'overwrite') await fixture.put('other', {}, key);
        else if (change === 'delete') await fixture.deleteVersion(id, key);
        else await fixture.update(id, { tags: [['a', 'b']] }, key);
      }
      // The collector's retention period has passed.
      if (change === 'delete') for (const name of listRows(fixture)) fixture.registers.entries.delete(name);
    };
    const work = async (): Promise<void> => expect(await listCauses(fixture, options)).toEqual([]);
    return { fixture, work, concurrent, check: () => Promise.resolve() };
  });
});

test('only a deep check finds modified bytes', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('plain', {}, 'b');
  await fixture.peer.objects.put(AUTHZ, { ...buildPut('secret'), encryption: { kind: 'sse-s3' } });
  corrupt(fixture, `${BUCKET}/b`);
  corrupt(fixture, AUTHZ.name, true);
  expect(await listCauses(fixture)).toEqual([]);
  expect(await listCauses(fixture, { isDeep: true })).toEqual(['damaged data-corrupt', 'damaged data-corrupt']);
});

test('a manifest that becomes unavailable between pages does not hide the remaining parts', async () => {
  const fixture = await StoreFixture.create();
  await putMultipart(fixture);
  await collectAll(fixture);
  let pages = 0;
  const afterPage = (): void => {
    if (++pages === 4) fixture.failReads((name) => parseRowName(name)?.table === 'manifest');
  };
  expect(await listCauses(fixture, { limits: SMALLEST_PAGES, afterPage })).toEqual(['unavailable no-quorum']);
});

test('distinguishes keys that it cannot use from keys that are lost', async () => {
  const fixture = await StoreFixture.create();
  const put = async (key: string, encryption: ReturnType<typeof buildPut>['encryption']): Promise<unknown> =>
    await fixture.peer.objects.put(await fixture.authorize(key), { ...buildPut('secret'), encryption });
  await put('a', { kind: 'sse-c', customerKey: CUSTOMER_KEY });
  await put('b', { kind: 'sse-kms', keyId: 'aws/s3' });
  expect(await listCauses(fixture)).toEqual([]);
  await createTestEncryption(fixture.registers, { clock: fixture.clock }).kmsKeys.setEnabled('aws/s3', false);
  expect(await listCauses(fixture, { isDeep: true })).toEqual(['unverifiable sse-c', 'unverifiable kms-key-disabled']);
  fixture.registers.entries.delete(KEYRING_NAME);
  expect(await listCauses(fixture, { isDeep: true })).toEqual(['unverifiable sse-c', 'damaged key-lost']);
});

test('names the objects of a lost bucket, and records in an old format', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('a');
  fixture.registers.entries.delete(BUCKET_PREFIX + BUCKET);
  const old = { name: 'old', body: Buffer.from('x'), contentType: '', meta: [], opId: null };
  await fixture.registers.put({ ...old, condition: { kind: 'none' } });
  expect((await fsck(fixture)).findings).toMatchObject([
    { bucket: null, key: 'old', versionId: null, cause: 'record-invalid' },
    { bucket: BUCKET, key: 'a', cause: 'bucket-unknown' },
  ]);
  expect(await listCauses(fixture, { prefix: `${BUCKET}/` })).toEqual(['damaged bucket-unknown']);
});

test('reports a lagging replica only if it does not catch up', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('a');
  let calls = 0;
  expect(await listCauses(fixture, { third: () => (calls++ < 2 ? { hasRecord: false } : {}) })).toEqual([]);
  const causes = await listCauses(fixture, { third: () => ({ hasRecord: false }) });
  expect(causes).toEqual(['under-replicated replica-missing']);
});

test('asks to skip unavailable token ranges, and does not mistake their keys for a mistyped name', async () => {
  const fixture = await StoreFixture.create();
  const list = fixture.registers.list.bind(fixture.registers);
  const skippedRanges = [{ from: 0, to: 0, share: 1, unreachable: ['a'] }];
  fixture.registers.list = async (request) => ({
    ...(await list(request)),
    ...(request.skipsUnavailable === true && { skippedRanges }),
  });
  expect(await fsck(fixture, { prefix: 'unlisted/' })).toMatchObject({ versions: 0 });
});

test('fails if it cannot list the keys, or if nothing has the name', async () => {
  const fixture = await StoreFixture.create();
  expect(await fsck(fixture, { prefix: `${BUCKET}/` })).toMatchObject({ versions: 0 });
  await expect(fsck(fixture, { prefix: 'typo/' })).rejects.toMatchObject({ code: 'DHT_ERR_NOT_FOUND' });
  fixture.failReads((name) => name === '');
  await expect(fsck(fixture)).rejects.toMatchObject({ code: 'DHT_ERR_NO_QUORUM' });
});

test.each([
  [['x', 'x'], 'x', undefined],
  [['x', 'y'], 'x', 'replica-missing'],
  [['x', 'y'], null, 'data-corrupt'],
  [['x', 'down'], 'x', 'replica-unreachable'],
  [[null, 'down'], 'x', 'no-quorum'],
  [[null, null], 'x', 'data-missing'],
])('replicas with the digests %j, where %s is expected, mean %s', (digests, expected, cause) => {
  const reports = digests.map((digest) => {
    const isReachable = digest !== 'down';
    return { node: 'n', isReachable, hasRecord: isReachable, digest: isReachable ? digest : null };
  });
  expect(judgeReplicas('the object', reports, expected)?.cause).toBe(cause);
});

test('names a key whose head is corrupt, and checks the other keys', async () => {
  const fixture = await StoreFixture.create();
  await fixture.put('a');
  const list = fixture.registers.list.bind(fixture.registers);
  const corruptHead = { name: `${BUCKET}/0`, size: 0, version: ZERO_BALLOT };
  fixture.registers.list = async (request) => {
    const page = await list(request);
    const isListed = page.kind === 'page' && request.includesCorrupt === true;
    return isListed ? { ...page, objects: [corruptHead, ...page.objects] } : page;
  };
  const findings = [{ key: '0', status: 'damaged', cause: 'data-lost' }];
  expect(await fsck(fixture)).toMatchObject({ versions: 2, findings });
});
