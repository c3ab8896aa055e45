/** A lifecycle rule, under which every object is due, in a bucket that is replicated to an in-memory gateway. */
import { randomBytes, hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { createReplicationStatus } from '../../../src/api/admin/replication-status.ts';
import {
  NoResponseError,
  type HttpClientRequest,
  type HttpClientResponse,
} from '../../../src/common/ports/http-client.ts';
import { RESYNC_PREFIX } from '../../../src/documents/reserved-names.ts';
import { Lifecycle } from '../../../src/model/jobs/lifecycle.ts';
import type { Jobs } from '../../../src/model/jobs/jobs.ts';
import type { ObjectModel } from '../../../src/model/object-model.ts';
import { decodeHead, encodeHead } from '../../../src/model/records/record-codec.ts';
import { getLiveRecord } from '../../../src/model/transaction/key-registers.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { BucketReplication } from '../../../src/services/bucket-replication/bucket-replication.ts';
import { RecordingMeter } from '../../support/recording-meter.ts';
import { ROOT_KEY, S3Gateway, type S3Response, type SignedRequestInit } from '../../support/s3-gateway.ts';
import { createTestObjectStore } from '../../support/object-model-factory.ts';
import { silentLog } from '../../support/silent-log.ts';

type Interceptor = (
  request: HttpClientRequest,
  forward: () => Promise<HttpClientResponse>,
) => Promise<HttpClientResponse>;

const http = new NodeHttpClient({ bytesMax: 2 ** 20 });
const PASS: Interceptor = (_request, forward) => forward();
const OUTAGE: Interceptor = () => Promise.reject(new NoResponseError('connection refused', false));
const DELETES = '<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>';
const NEW_OBJECTS_ONLY = '<ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>';
const LIFECYCLE =
  '<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>' +
  '<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>';

let source: S3Gateway;
let target: S3Gateway;
let intercept: Interceptor;
const otherStores: ObjectModel[] = [];

const rule = (extra = '', bucket = 'copy', status = 'Enabled'): string =>
  `<Rule><Status>${status}</Status>${extra}` +
  `<Destination><Bucket>arn:aws:s3:::offsite/${bucket}</Bucket></Destination></Rule>`;
const scope = (prefix: string, priority = 0): string => `<Priority>${priority}</Priority><Prefix>${prefix}</Prefix>`;
const deliver = (): Promise<number> => source.store.jobs.runDueWork();
const compare = (): Promise<void> => source.replication.resync.runIfDue('data');
const verify = (isDeep = false): Promise<unknown> => source.replication.verify('data', null, isDeep);
const rejectKey =
  (key: string, status: number): Interceptor =>
  (request, forward) =>
    request.url.endsWith(`/${key}`)
      ? Promise.resolve({ status, headers: new Map(), body: Buffer.alloc(0) })
      : forward();

async function send(method: string, path: string, init: SignedRequestInit = {}): Promise<S3Response> {
  const response = await source.send(method, path, init);
  expect([response.code, response.status < 300]).toEqual([null, true]);
  return response;
}

const put = (key: string, body = key, headers = {}): Promise<S3Response> =>
  send('PUT', `/data/${key}`, { body, headers });

async function setTag(key: string, value: string): Promise<void> {
  const body = `<Tagging><TagSet><Tag><Key>k</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;
  await send('PUT', `/data/${key}?tagging`, { body });
}

async function enableVersioning(): Promise<void> {
  const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  await send('PUT', '/data?versioning', { body });
}

/** Returns once the backfill has queued the missing objects. */
async function configure(rules = rule()): Promise<void> {
  await send('PUT', '/data?replication', { body: `<ReplicationConfiguration>${rules}</ReplicationConfiguration>` });
  await compare();
}

async function addTarget({ host }: S3Gateway, name = 'offsite'): Promise<void> {
  await source.replication.addTarget(name, { endpoint: `http://${host}`, region: 'us-east-1', key: ROOT_KEY }, true);
}

async function replicate(...keys: string[]): Promise<void> {
  await configure();
  for (const key of keys) await put(key);
  await deliver();
}

async function getStatus(path: string, headers = {}): Promise<unknown> {
  return (await send('HEAD', `/data/${path}`, { headers })).headers['x-amz-replication-status'];
}

/** Applies the lifecycle rule, and returns the keys that remain. */
async function expire(): Promise<string[]> {
  if ((await source.store.buckets.get('data')).lifecycle.length === 0)
    await send('PUT', '/data?lifecycle', { body: LIFECYCLE });
  await source.store.jobs.runScan();
  return [...(await send('GET', '/data')).text.matchAll(/<Key>(.*?)<\/Key>/g)].map(([, key = '']) => key);
}

async function readWaitWarnings(showsNames = true): Promise<string[]> {
  const { warnings } = await createReplicationStatus(source.store, new NodeClock())({ showsNames });
  return warnings.filter((warning) => warning.startsWith('Expiration')).map((warning) => warning.split('. ')[0] ?? '');
}

beforeEach(async () => {
  intercept = PASS;
  source = await S3Gateway.start({ send: (request) => intercept(request, () => http.send(request)) });
  target = await S3Gateway.start();
  await send('PUT', '/data');
  for (const bucket of ['copy', 'other']) await target.send('PUT', `/${bucket}`);
  await addTarget(target);
});
afterEach(async () => {
  jest.restoreAllMocks();
  for (const { scope } of otherStores.splice(0)) scope.stop();
  await Promise.all([source.stop(), target.stop()]);
});

describe.each([false, true])('with versioning: %s', (isVersioned) => {
  beforeEach(async () => {
    if (isVersioned) await enableVersioning();
  });

  test('an object waits for the first copy, which outlives it', async () => {
    await put('a');
    expect(await getStatus('a')).toBeUndefined();
    await configure();
    expect([await expire(), await getStatus('a')]).toEqual([['a'], 'PENDING']);
    await deliver();
    expect((await send('GET', '/data/a')).headers['x-amz-replication-status']).toBe('COMPLETED');
    expect([await expire(), await deliver()]).toEqual([[], 0]);
    expect((await target.send('GET', '/copy/a')).text).toBe('a');
  });

  test('during an outage, only unchanged copied objects expire', async () => {
    await replicate('copied', 'overwritten', 'retagged', 'self-copied', 'with-acl');
    intercept = OUTAGE;
    await put('overwritten');
    await setTag('retagged', 'v');
    await send('DELETE', '/data/retagged?tagging');
    await put('duplicate', '', { 'x-amz-copy-source': '/data/copied' });
    await put('self-copied', '', { 'x-amz-copy-source': '/data/self-copied', 'x-amz-metadata-directive': 'REPLACE' });
    await send('PUT', '/data/with-acl?acl', { headers: { 'x-amz-acl': 'private' } });
    await deliver();
    expect(await expire()).toEqual(['duplicate', 'overwritten', 'retagged', 'self-copied']);
    intercept = PASS;
    await deliver();
    expect(await expire()).toEqual([]);
  });

  test('the transaction keeps an object that was nominated before the replication rule existed', async () => {
    await put('a');
    const nominated = jest.spyOn(Lifecycle.prototype, 'expire').mockImplementationOnce(async function (
      this: Lifecycle,
      ...args
    ) {
      await configure();
      return await this.expire(...args);
    });
    expect(await expire()).toEqual(['a']);
    expect(nominated).toHaveBeenCalled();
  });
});

test('objects outside the rules, or under a rule that replicates deletes, do not wait', async () => {
  await configure(
    rule(scope('a', 1)) + rule(scope('a/mirror', 2) + DELETES) + rule(scope('b', 3) + DELETES, 'copy', 'Disabled'),
  );
  const keys = ['a/archive', 'a/mirror', 'b', 'c'];
  for (const key of keys) await put(key);
  expect(await Promise.all(keys.map((key) => getStatus(key)))).toEqual(['PENDING', 'PENDING', undefined, undefined]);
  expect(await expire()).toEqual(['a/archive']);
  await send('DELETE', '/data?replication');
  expect(await expire()).toEqual([]);
});

describe('a disabled rule', () => {
  test('holds the uncopied objects until it is enabled again', async () => {
    await replicate('copied');
    intercept = OUTAGE;
    await put('queued');
    await configure(rule('', 'copy', 'Disabled'));
    await put('later');
    await deliver();
    expect(await expire()).toEqual(['later', 'queued']);
    expect(await readWaitWarnings()).toEqual([expect.stringMatching(/2 objects under a disabled rule \(enable/)]);
    intercept = PASS;
    await configure();
    await deliver();
    expect([await expire(), (await target.send('GET', '/copy/queued')).text]).toEqual([[], 'queued']);
  });

  test('holds only its own prefix, and only until it is removed', async () => {
    await configure(rule(scope('a'), 'copy', 'Disabled'));
    for (const key of ['a', 'b']) await put(key);
    expect(await expire()).toEqual(['a']);
    await send('DELETE', '/data?replication');
    expect(await expire()).toEqual([]);
  });

  test('does not count a copy at another destination', async () => {
    await replicate('a');
    await configure(rule('', 'other', 'Disabled'));
    expect(await expire()).toEqual(['a']);
  });

  test('holds copied objects too if it outranks a rule that would delete their copies', async () => {
    await configure(
      rule(scope('', 1) + DELETES) + rule(scope('a', 2), 'copy', 'Disabled') + rule(scope('b'), 'copy', 'Disabled'),
    );
    for (const key of ['a', 'b']) await put(key);
    await deliver();
    expect([await getStatus('a'), await expire()]).toEqual(['COMPLETED', ['a']]);
  });
});

describe('a rule that leaves out existing objects', () => {
  /** Dates the next configuration after every write so far. */
  const advanceTime = (): unknown =>
    jest.spyOn(source.store.clusterTime, 'getEstimate').mockReturnValueOnce((Date.now() + 1_000) as never);

  test('holds them until they are included', async () => {
    for (const key of ['changed', 'old']) await put(key);
    advanceTime();
    await configure(rule(NEW_OBJECTS_ONLY));
    await setTag('changed', 'v');
    expect([await getStatus('old'), await getStatus('changed')]).toEqual([undefined, 'PENDING']);
    await deliver();
    expect(await expire()).toEqual(['old']);
    expect(await readWaitWarnings()).toEqual([expect.stringContaining('enable ExistingObjectReplication')]);
    await configure();
    await deliver();
    expect([await expire(), (await target.send('GET', '/copy/old')).text]).toEqual([[], 'old']);
  });

  test.each(['', 'logs/', 'logs/a'])('still copies what it covered after a pause, with prefix "%s"', async (prefix) => {
    await configure(rule(scope('logs/') + NEW_OBJECTS_ONLY));
    await put('logs/a');
    await configure(rule(scope('logs/') + NEW_OBJECTS_ONLY, 'copy', 'Disabled'));
    await deliver();
    advanceTime();
    await configure(rule(scope(prefix) + NEW_OBJECTS_ONLY));
    expect(await expire()).toEqual(['logs/a']);
    await deliver();
    expect([await expire(), (await target.send('GET', '/copy/logs/a')).text]).toEqual([[], 'logs/a']);
  });
});

describe('a second source bucket for one destination', () => {
  const putRules = (bucket: string, rules: string): Promise<S3Response> =>
    source.send('PUT', `/${bucket}?replication`, {
      body: `<ReplicationConfiguration>${rules}</ReplicationConfiguration>`,
    });

  beforeEach(async () => {
    await send('PUT', '/second');
  });

  test.each([
    ['two archives', rule(), rule()],
    ['an archive and a mirror', rule(scope('a')), rule(DELETES)],
    ['a mirror and an archive', rule(DELETES), rule(scope('a'))],
    ['a paused archive and another', rule('', 'copy', 'Disabled'), rule()],
  ])('is refused for %s, without a write to the target', async (_, first, second) => {
    await configure(first);
    intercept = OUTAGE;
    const { code, text } = await putRules('second', second);
    expect([code, text]).toEqual(['InvalidRequest', expect.stringContaining('Bucket data already replicates')]);
    expect((await source.store.buckets.get('second')).replication).toBeNull();
  });

  test.each([
    ['separate prefixes', rule(scope('a')), rule(scope('b'))],
    ['separate destinations', rule(), rule('', 'other')],
    ['two mirrors', rule(DELETES), rule(DELETES)],
  ])('is accepted for %s', async (_, first, second) => {
    await configure(first);
    expect((await putRules('second', second)).status).toBe(200);
  });

  test('is refused if both are configured at once', async () => {
    intercept = async (_request, forward) => {
      intercept = PASS;
      await configure();
      return await forward();
    };
    expect((await putRules('second', rule())).code).toBe('InvalidRequest');
    expect((await source.store.buckets.get('second')).replication).toBeNull();
  });

  test('is refused through another target with the same endpoint', async () => {
    await configure();
    const aliasRule = rule().replace('offsite', 'alias');
    await addTarget(target, 'alias');
    expect((await putRules('second', aliasRule)).code).toBe('InvalidRequest');
    const elsewhere = await S3Gateway.start();
    try {
      await elsewhere.send('PUT', '/copy');
      await addTarget(elsewhere, 'alias');
      expect((await putRules('second', aliasRule)).status).toBe(200);
      await expect(addTarget(target, 'alias')).rejects.toThrow('Bucket data already replicates');
    } finally {
      await elsewhere.stop();
    }
  });

  test('can apply the rules again that an earlier release accepted', async () => {
    await configure();
    const { replication } = await source.store.buckets.get('data');
    await source.store.buckets.update('second', () => ({ replication }));
    expect((await putRules('second', rule())).status).toBe(200);
  });

  test('takes over the copies of a deleted bucket', async () => {
    await replicate('a');
    await expire();
    await send('DELETE', '/data');
    expect((await putRules('second', rule())).status).toBe(200);
    await send('PUT', '/second/a', { body: 'new' });
    await deliver();
    expect((await target.send('GET', '/copy/a')).text).toBe('new');
  });
});

describe('a confirmation', () => {
  test('changes nothing that a client sees, causes no delivery, and ignores a lock', async () => {
    await enableVersioning();
    const body = '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>';
    await send('PUT', '/data?object-lock', { body });
    await configure();
    await put('a', 'a', { 'x-amz-object-lock-legal-hold': 'ON', 'content-md5': hash('md5', 'a', 'base64') });
    const readHead = (): object => decodeHead(source.registers.entries.get('data/a')?.record as never);
    const before = readHead();
    await deliver();
    expect(readHead()).toEqual({ ...before, dirty: {}, copy: expect.objectContaining({ outcome: 'copied' }) });
    const { record } = source.registers.entries.get('data/a') ?? {};
    await verify();
    expect(source.registers.entries.get('data/a')?.record).toBe(record);
  });

  test('applies to no other version, and does not return with a promoted one', async () => {
    await enableVersioning();
    await configure();
    const first = (await put('a', 'first')).headers['x-amz-version-id'] as string;
    await deliver();
    expect(await getStatus(`a?versionId=${first}`)).toBe('COMPLETED');
    const second = (await put('a', 'second')).headers['x-amz-version-id'] as string;
    await deliver();
    expect([await getStatus(`a?versionId=${first}`), await getStatus('a')]).toEqual([undefined, 'COMPLETED']);
    await send('DELETE', `/data/a?versionId=${second}`);
    expect(await getStatus('a')).toBe('PENDING');
    await deliver();
    expect([await getStatus('a'), (await target.send('GET', '/copy/a')).text]).toEqual(['COMPLETED', 'first']);
  });

  test('is not recorded for tags that changed during the verification', async () => {
    await replicate('a');
    await forgetCopy('a');
    intercept = async (request, forward) => {
      const response = await forward();
      if (request.method === 'HEAD' && request.url.endsWith('/a')) await setTag('a', 'v');
      return response;
    };
    await verify();
    expect(await getStatus('a')).toBe('PENDING');
  });

  test('is withdrawn if a late write replaces the copy', async () => {
    await configure();
    await put('a', 'old');
    const other = createOtherNode();
    intercept = async (request, forward) => {
      if (request.method !== 'PUT' || !request.url.endsWith('/a')) return await forward();
      await put('a', 'new');
      await other.jobs.runDueWork();
      expect(await getStatus('a')).toBe('COMPLETED');
      intercept = (next, pass) => (next.method === 'HEAD' ? ((intercept = OUTAGE), pass()) : pass());
      return await forward();
    };
    await deliver();
    expect([(await target.send('GET', '/copy/a')).text, await expire()]).toEqual(['old', ['a']]);
  });

  test('does not apply to another destination bucket', async () => {
    await replicate('a');
    await configure(rule('', 'other'));
    expect([await getStatus('a'), await expire()]).toEqual(['PENDING', ['a']]);
    await deliver();
    expect([await expire(), (await target.send('GET', '/other/a')).text]).toEqual([[], 'a']);
  });

  test('does not apply to another endpoint, even on a node that has cached the old one', async () => {
    await replicate('a');
    const other = createOtherNode();
    await other.replication.verify('data', null);
    const moved = await S3Gateway.start();
    try {
      await moved.send('PUT', '/copy');
      await addTarget(moved);
      await compare();
      await other.replication.verify('data', null);
      expect([await getStatus('a'), await expire()]).toEqual(['PENDING', ['a']]);
    } finally {
      await moved.stop();
    }
  });

  test('does not outlast a recovery', async () => {
    await replicate('a');
    jest.spyOn(source.store.buckets, 'getRecoveryEpoch').mockReturnValue(2);
    expect(await getStatus('a')).toBe('PENDING');
    jest.spyOn(source.replication.resync, 'runIfDue').mockResolvedValue();
    await source.replication.resume('data');
    expect(await expire()).toEqual(['a']);
  });
});

describe('a verification', () => {
  test.each(['of an operator', 'that is scheduled'])('%s confirms the copies of an earlier release', async (kind) => {
    await replicate('a');
    await forgetCopy('a');
    await source.store.documents.update(`${RESYNC_PREFIX}data`, ({ value }) => {
      const progress = value as { last: object };
      return { ...progress, last: { ...progress.last, recordsCopies: undefined } };
    });
    expect(await expire()).toEqual(['a']);
    expect(await readWaitWarnings()).toEqual([expect.stringContaining('1 object not yet reached by the first copy')]);
    await (kind === 'of an operator' ? verify() : compare());
    intercept = OUTAGE;
    expect(await expire()).toEqual([]);
  });

  test('withdraws the confirmation of a missing, replaced or unreadable copy', async () => {
    await replicate('intact', 'missing', 'replaced', 'unreadable');
    await target.send('DELETE', '/copy/missing');
    await target.send('PUT', '/copy/replaced', { body: 'foreign' });
    intercept = rejectKey('unreadable', 500);
    await verify();
    expect(await expire()).toEqual(['missing', 'replaced', 'unreadable']);
  });

  test('that reads no bytes does not confirm a corrupt copy, even under new rules', async () => {
    await replicate('a');
    const id = (await target.send('HEAD', '/copy/a')).headers['x-amz-meta-dht-source'] as string;
    await target.send('PUT', '/copy/a', { body: 'x', headers: { 'x-amz-meta-dht-source': id } });
    await verify(true);
    await configure();
    await deliver();
    expect([await getStatus('a'), await expire()]).toEqual(['FAILED', ['a']]);
    await target.send('DELETE', '/copy/a');
    await configure();
    await deliver();
    expect([await expire(), (await target.send('GET', '/copy/a')).text]).toEqual([[], 'a']);
  });
});

test('the status and the metric count the objects that wait, by cause', async () => {
  await configure();
  await expire();
  const key = randomBytes(32);
  const sseC = {
    'x-amz-server-side-encryption-customer-algorithm': 'AES256',
    'x-amz-server-side-encryption-customer-key': key.toString('base64'),
    'x-amz-server-side-encryption-customer-key-md5': hash('md5', key, 'base64'),
  };
  for (const name of ['secret', 'secret2']) await put(name, 'x', sseC);
  await put('denied');
  intercept = rejectKey('denied', 403);
  await deliver();
  await put('late');
  intercept = OUTAGE;
  await deliver();
  await put('new');
  const statuses = [await getStatus('secret', sseC), await getStatus('denied'), await getStatus('late')];
  expect(statuses).toEqual(['FAILED', 'FAILED', 'PENDING']);
  const meter = new RecordingMeter();
  const { jobs } = createOtherNode(meter);
  // The second scan reuses the result of the first.
  for (let scan = 0; scan < 2; scan++) await jobs.runScan();
  await jobs.recountUsage('data');
  const count = (reason: string): number => meter.value('dht_jobs_expirations_awaiting_replication', { reason });
  expect(['queued', 'unavailable', 'sse-c', 'rejected', 'corrupt'].map(count)).toEqual([1, 1, 2, 1, 0]);
  const prefix = 'Expiration in 1 bucket waits for replication (data):';
  expect(await readWaitWarnings()).toEqual([
    `${prefix} 1 object queued for replication`,
    `${prefix} 1 object not copied because the target is unavailable`,
    `${prefix} 2 objects encrypted with SSE-C`,
    `${prefix} 1 object rejected by the target`,
  ]);
  const status = await createReplicationStatus(source.store, new NodeClock())({ showsNames: true });
  expect(status.offsiteCopies).toMatchObject([{ bucket: 'data', waiting: 5 }]);
  expect((await readWaitWarnings(false)).join()).not.toContain('data');
  intercept = PASS;
  await deliver();
  expect(await expire()).toEqual(['secret', 'secret2']);
  expect(await readWaitWarnings()).toEqual([`${prefix} 2 objects encrypted with SSE-C`]);
});

/** Leaves the head as release 0.8.0 writes it. */
async function forgetCopy(key: string): Promise<void> {
  await source.registers.connect().update({
    name: `data/${key}`,
    opId: null,
    change: (state) => {
      const record = getLiveRecord(state);
      return record === null ? { kind: 'keep' } : encodeHead({ ...decodeHead(record), copy: null }, 'current');
    },
  });
}

/** Has caches of its own, and reaches the target without the interceptor. */
function createOtherNode(meter = new RecordingMeter()): {
  readonly jobs: Jobs;
  readonly replication: BucketReplication;
} {
  const { registers, keyring } = source;
  const ports = { clock: new NodeClock(), random: new NodeRandom(), log: silentLog, meter };
  const store = createTestObjectStore(registers, 'node', ports.clock, { meter });
  otherStores.push(store);
  const replication = new BucketReplication({ ...ports, store, registers, keyring, http, isSingleNode: () => true });
  return { jobs: store.jobs, replication };
}
