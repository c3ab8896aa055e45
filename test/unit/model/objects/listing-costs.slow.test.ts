/** The round trips and bytes of object and version listings, on real coordinators and replicas. */
import { expect, test } from '@jest/globals';
import type { RegisterChange } from '../../../../src/common/domain/registers/register-update.ts';
import { newBucket, toBucket } from '../../../../src/model/buckets/bucket.ts';
import { Listings, type VersionsRequest } from '../../../../src/model/objects/listings.ts';
import { VersionRowScanner } from '../../../../src/model/objects/noncurrent-versions.ts';
import { NO_PROTECTION, type Version } from '../../../../src/model/records/object-version.ts';
import { encodeHead, encodeVersionRow } from '../../../../src/model/records/record-codec.ts';
import { EMPTY_HEAD, type Head } from '../../../../src/model/records/records.ts';
import { formatRowName, toVersionRow } from '../../../../src/model/records/row-names.ts';
import { formatVersionId, toSeq, type Seq } from '../../../../src/model/records/seq.ts';
import { IS_LONG_RUN } from '../../../support/long-run.ts';
import { buildRecord, MeasuredCluster, type ListingCost } from '../../../support/measured-cluster.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';

const getSeq = (n: number): Seq => toSeq({ epoch: 1, hlc: n });
const BUCKET = toBucket({ ...newBucket('anna'), name: 'photos', id: getSeq(0), firstId: getSeq(0), createdMs: 0 }, '');
const AUTHZ = authorizeOwner(BUCKET.name, '');

class Fixture {
  readonly cluster = new MeasuredCluster(6);
  readonly registers = this.cluster.node(0).coordinator;
  readonly listings = new Listings({
    registers: this.registers,
    buckets: {
      find: () => Promise.resolve(BUCKET),
      getIdState: () => Promise.resolve('deleted'),
      checkNotDeleted: () => Promise.resolve(),
    },
    ciphers: createTestEncryption(this.registers).ciphers,
  });

  /** Stores versions 1 to `count` of a key, and returns its head. */
  seedKey(key: string, count: number, kind: Version['kind'] = 'object'): Head {
    const name = `${BUCKET.name}/${key}`;
    for (let n = count - 1; n > 0; n--) {
      const row = encodeVersionRow({ stamp: getSeq(n), version: buildVersion(n, 'object') }, 'none');
      this.#seed(formatRowName(name, toVersionRow(getSeq(n))), row);
    }
    const head = { ...EMPTY_HEAD, current: buildVersion(count, kind) };
    this.#seed(name, encodeHead(head, 'none'));
    return head;
  }

  listVersions(request: Partial<VersionsRequest>) {
    const page = { prefix: '', delimiter: null, limit: 1000, after: null, ...request };
    return this.cluster.measure(() => this.listings.listVersions(AUTHZ, page));
  }

  /** Returns the nodes that the last operation asked for rows. */
  listRowSources(): ReadonlySet<string> {
    const calls = this.cluster.calls.filter(({ request }) => request.kind === 'list' && request.prefix < '\x01');
    return new Set(calls.map(({ to }) => to));
  }

  #seed(name: string, change: RegisterChange): void {
    if (change.kind === 'write')
      this.cluster.seed(name, buildRecord({ value: change.value, isHidden: change.isHidden }));
  }
}

function buildVersion(n: number, kind: Version['kind']): Version {
  const identity = {
    seq: getSeq(n),
    id: formatVersionId(getSeq(n)),
    prev: n > 1 ? getSeq(n - 1) : null,
    modifiedMs: 0,
  };
  if (kind !== 'object') return { kind, ...identity };
  const content = { size: 0, etag: '', checksum: null, encryption: null, data: { kind: 'body' } } as const;
  return {
    kind,
    ...identity,
    content,
    metadata: { contentType: '', user: [], headers: {} },
    protection: NO_PROTECTION,
  };
}

test('a page costs the same at 100 and at thousands of versions of a key, at the start and at the end', async () => {
  const measurePages = async (count: number): Promise<readonly ListingCost[]> => {
    const fixture = new Fixture();
    fixture.seedKey('a', count);
    const costs = [];
    for (const first of [count, 50, 10]) {
      const after = first === count ? null : { key: 'a', versionId: formatVersionId(getSeq(first + 1)) };
      const { result, rounds, bytes } = await fixture.listVersions({ limit: 10, after });
      expect(result.versions.map(({ version }) => version.seq)).toEqual(
        Array.from({ length: 10 }, (_, i) => getSeq(first - i)),
      );
      expect(rounds).toBe(4);
      expect(fixture.listRowSources().size).toBe(3);
      costs.push({ rounds, bytes });
    }
    return costs;
  };
  expect(await measurePages(IS_LONG_RUN ? 100_000 : 10_000)).toEqual(await measurePages(100));
}, 120_000);

test('keys without noncurrent versions need no listing of rows', async () => {
  const fixture = new Fixture();
  for (let i = 0; i < 1100; i++) fixture.seedKey(`k${i}`, 1);
  const { result, rounds } = await fixture.listVersions({});
  expect(result.versions).toHaveLength(1000);
  expect(result.next).not.toBeNull();
  expect(rounds).toBe(2);
  expect(fixture.listRowSources().size).toBe(0);
});

test.each([null, '/'])('the rows of many keys are read together (delimiter %s)', async (delimiter) => {
  const fixture = new Fixture();
  for (let i = 0; i < 100; i++) {
    fixture.seedKey(`k${i}`, 3);
    fixture.seedKey(`k${i}/nested`, delimiter === null ? 1 : 30);
  }
  const { result, rounds } = await fixture.listVersions({ delimiter });
  expect(result.versions.length + result.commonPrefixes.length).toBe(400);
  expect(rounds).toBe(4);
});

test('one key behind 10,000 delete markers takes no more rounds than a full page', async () => {
  const fixture = new Fixture();
  for (let i = 0; i < 10_000; i++) fixture.seedKey(`logs/${i}`, 1, 'delete-marker');
  fixture.seedKey('logs/live', 1);
  for (const delimiter of [null, '/']) {
    const listKeys = (limit: number) =>
      fixture.cluster.measure(() => fixture.listings.listKeys(AUTHZ, { prefix: '', delimiter, limit, after: null }));
    const [short, full] = [await listKeys(1), await listKeys(1000)];
    expect(short.result).toEqual(full.result);
    expect(short.result.objects.length + short.result.commonPrefixes.length).toBe(1);
    expect(short.rounds).toBeLessThanOrEqual(full.rounds);
    expect(full.rounds).toBeLessThan(10);
  }
});

test("a key's noncurrent versions are scanned with only a quorum of its replicas", async () => {
  const fixture = new Fixture();
  const head = fixture.seedKey('a', 251);
  const live = fixture.cluster.findReplicas('photos/a').slice(1);
  fixture.cluster.injectFault = (_from, to) => (live.some(({ id }) => id === to) ? undefined : 'lose-request');
  const { result, rounds } = await fixture.cluster.measure(() =>
    Array.fromAsync(
      new VersionRowScanner(fixture.registers).scan('photos/a', head, {
        below: null,
        getLimit: () => 100,
        readAhead: null,
      }),
    ),
  );
  expect(result.map(({ seq }) => seq)).toEqual(Array.from({ length: 250 }, (_, i) => getSeq(250 - i)));
  expect(rounds).toBe(6);
});
