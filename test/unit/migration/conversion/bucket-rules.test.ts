import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { createLostRuleWarnings } from '../../../../src/api/admin/bucket-status.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { MinioVolumeBuilder, type VersionOptions } from '../../../support/minio-volume-builder.ts';
import { ROOT_KEY, S3Gateway } from '../../../support/s3-gateway.ts';
import { importBuiltVolume } from '../../../support/volume-importer.ts';

const ROOT_TOKEN = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
const ENABLED = '<Status>Enabled</Status>';

let gateway: S3Gateway;
/** Of the volume's only object. */
let objectOptions: VersionOptions;
beforeEach(async () => {
  gateway = await S3Gateway.start();
  objectOptions = {};
});
afterEach(() => gateway.stop());

/** Returns the settings that need acceptance, and the logged differences. */
async function convert(documents: Record<string, string> = {}): Promise<{ lost: unknown[]; text: string }> {
  const builder = new MinioVolumeBuilder();
  builder.putBucket('bucket', documents);
  builder.putObject('bucket', 'key', 'data', objectOptions);
  const result = await importBuiltVolume(gateway, builder);
  return { lost: result.uncarried.map(({ setting }) => setting), text: JSON.stringify(result) };
}

const readBucket = (): ReturnType<S3Gateway['store']['buckets']['get']> => gateway.store.buckets.get('bucket');
const listWarnings = (showsNames = true): Promise<string[]> =>
  createLostRuleWarnings(gateway.store, new NodeClock())(showsNames);

describe('lifecycle rules', () => {
  const expiration = '<Expiration><Days>30</Days></Expiration>';
  const transition = '<Transition><Days>1</Days><StorageClass>COLD</StorageClass></Transition>';
  const convertRules = (rules: Record<string, string>): ReturnType<typeof convert> => {
    const xml = Object.entries(rules).map(([id, content]) => `<Rule><ID>${id}</ID>${content}</Rule>`);
    return convert({ LifecycleConfigXML: `<LifecycleConfiguration>${xml.join('')}</LifecycleConfiguration>` });
  };

  test('keep every supported action, but never lose a condition', async () => {
    const { lost } = await convertRules({
      plain: `${ENABLED}<Filter><Prefix><![CDATA[tmp/]]></Prefix></Filter>${expiration}`,
      tiered: `${ENABLED}${transition}${expiration}`,
      all: `${ENABLED}<Expiration><Days>7</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>`,
      markers: `${ENABLED}<DelMarkerExpiration><Days>1</Days></DelMarkerExpiration>`,
      condition: `${ENABLED}<Filter><Unknown>a</Unknown></Filter>${expiration}`,
      disabled: `<Status>Disabled</Status>${transition}`,
    });
    expect(lost).toEqual(['tiered', 'all', 'markers', 'condition'].map((id) => `lifecycle rule ${id}`));
    expect((await readBucket()).lifecycle).toMatchObject([
      { id: 'plain', prefix: 'tmp/', expiration: { days: 30 } },
      { id: 'tiered', expiration: { days: 30 } },
      { id: 'all', expiration: { days: 7 } },
    ]);
  });

  test('never delete versions that MinIO has kept by ignoring a limit on their number', async () => {
    const keep = (count: number, filter: string, days = ''): string =>
      `${ENABLED}<Filter>${filter}</Filter><NoncurrentVersionExpiration>${days}` +
      `<NewerNoncurrentVersions>${count}</NewerNoncurrentVersions></NoncurrentVersionExpiration>`;
    const under = (prefix: string): string => `<Prefix>${prefix}</Prefix>`;
    const { lost } = await convertRules({
      disabled: keep(99, '').replace('Enabled', 'Disabled'),
      tagged: keep(20, '<Tag><Key>a</Key><Value>b</Value></Tag>') + expiration,
      large: keep(20, '<ObjectSizeGreaterThan>1</ObjectSizeGreaterThan>'),
      first: keep(10, under('a/b/'), '<NoncurrentDays>7</NoncurrentDays>'),
      fewer: keep(2, under('a/'), '<NoncurrentDays>7</NoncurrentDays>'),
      sooner: keep(10, under('a/b/c/')),
      more: keep(11, under('a/b/d/'), '<NoncurrentDays>7</NoncurrentDays>'),
      apart: keep(1, under('b/')),
    });
    expect(lost).toEqual(['tagged', 'large', 'fewer', 'sooner'].map((id) => `lifecycle rule ${id}`));
    expect((await readBucket()).lifecycle.map(({ id, noncurrent }) => `${id} ${noncurrent?.kept ?? 'all'}`)).toEqual([
      ...['disabled 99', 'tagged all', 'first 10', 'more 11', 'apart 1'],
    ]);
  });

  test('that exceed the size of a bucket record lose only the excess', async () => {
    const { lost } = await convertRules(
      Object.fromEntries(Array.from({ length: 400 }, (_, i) => [i, ENABLED + expiration])),
    );
    const { length } = (await readBucket()).lifecycle;
    expect([length > 200, length + lost.length]).toEqual([true, 400]);
  });

  test('that are lost stay in the status until they are dismissed', async () => {
    await convertRules({ tiered: ENABLED + transition });
    expect(await listWarnings()).toEqual([expect.stringMatching(/^1 bucket .* lifecycle rules \(bucket\)/)]);
    expect(await listWarnings(false)).toEqual([expect.not.stringContaining('(bucket)')]);
    await gateway.sendWithToken('DELETE', '/v1/minio-conversion/lost-rules', { key: ROOT_TOKEN });
    expect([await listWarnings(), await gateway.store.buckets.minioConversion.isConverted()]).toEqual([[], true]);
  });
});

test('notification rules are kept if dht has their target, and announce no copied object', async () => {
  const webhook = { name: 'known', endpoint: 'http://127.0.0.1:1', authToken: null, ca: null };
  await gateway.notifications.targets.add(webhook, false);
  const rules = [
    ['default', 'known:webhook', 's3:ObjectCreated:*', 's3:ObjectAccessed:*'],
    ['partial', 'known:webhook', 's3:ObjectRemoved:*', 's3:Unknown'],
    ['reads', 'known:webhook', 's3:ObjectAccessed:*'],
    ['undefined', 'other:webhook', 's3:ObjectCreated:*'],
    ['redis', 'known:redis', 's3:ObjectCreated:*'],
  ].map(
    ([id, target, ...events]) =>
      `<QueueConfiguration><Id>${id}</Id><Queue>arn:minio:sqs::${target}</Queue>` +
      `${events.map((name) => `<Event>${name}</Event>`).join('')}</QueueConfiguration>`,
  );
  const NotificationConfigXML = `<NotificationConfiguration>${rules.join('')}</NotificationConfiguration>`;
  const { lost } = await convert({ NotificationConfigXML });
  expect(lost).toEqual(['partial', 'reads', 'undefined', 'redis'].map((id) => `notification rule ${id}`));
  expect((await readBucket()).notifications).toMatchObject([
    { id: 'default' },
    { id: 'partial', events: ['s3:ObjectRemoved:*'] },
  ]);
  await gateway.store.jobs.runDueWork();
  expect(gateway.notifications.getLastError('known')).toBeNull();
});

describe('replication rules', () => {
  let remote: S3Gateway;
  beforeEach(async () => {
    remote = await S3Gateway.start();
    await remote.send('PUT', '/copy');
  });
  afterEach(() => remote.stop());

  function convertRules(
    rules: readonly (readonly string[])[],
    secretKey = ROOT_KEY.secret,
    documents: Record<string, string> = {},
    replicationSync = false,
  ): ReturnType<typeof convert> {
    const credentials = { accessKey: ROOT_KEY.id, secretKey };
    const targets = ['first', 'second'].map((arn) => ({
      arn,
      endpoint: remote.host,
      targetbucket: 'copy',
      credentials,
      replicationSync,
    }));
    const xml = rules.map(
      ([id, arn, content = ''], i) =>
        `<Rule><ID>${id}</ID>${ENABLED}<Priority>${i}</Priority>${content}` +
        `<Destination><Bucket>${arn}</Bucket></Destination></Rule>`,
    );
    return convert({
      ...documents,
      ReplicationConfigXML: `<ReplicationConfiguration>${xml.join('')}<Role></Role></ReplicationConfiguration>`,
      BucketTargetsConfigJSON: JSON.stringify({ Targets: targets }),
    });
  }

  test('are kept with their remote target, as far as dht can express them', async () => {
    const { lost, text } = await convertRules([
      ['site-repl-1', 'second'],
      ['plain', 'first', `<DeleteReplication>${ENABLED}</DeleteReplication>`],
      ['tagged', 'first', '<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>'],
      ['elsewhere', 'second'],
      ['orphan', 'third'],
    ]);
    expect(lost).toEqual(['site-repl-1', 'tagged', 'elsewhere', 'orphan'].map((id) => `replication rule ${id}`));
    expect(text).not.toContain(ROOT_KEY.secret);
    const rule = { id: 'plain', replicatesDeletes: false, sinceMs: expect.any(Number) };
    expect((await readBucket()).replication).toMatchObject({ rules: [rule] });
    await gateway.send('PUT', '/bucket/new', { body: 'new' });
    await gateway.store.jobs.runDueWork();
    expect((await remote.send('GET', '/copy/new')).text).toBe('new');
  });

  test('need acceptance if MinIO has replicated Object Lock with them', async () => {
    const { lost } = await convertRules([['plain', 'first']], ROOT_KEY.secret, {
      VersioningConfigXML: `<VersioningConfiguration>${ENABLED}</VersioningConfiguration>`,
      ObjectLockConfigXML:
        '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>',
    });
    expect(lost).toEqual(['replication rule plain']);
    expect((await readBucket()).replication).toMatchObject({ rules: [{ id: 'plain' }] });
    expect(await listWarnings()).toEqual([expect.stringContaining('replication rules')]);
  });

  test('need acceptance if they were synchronous', async () => {
    expect((await convertRules([['plain', 'first']], ROOT_KEY.secret, {}, true)).lost).toEqual([
      'replication rule plain',
    ]);
  });

  const withStatus = (status: string): VersionOptions => ({
    systemMetadata: { 'x-minio-internal-replication-status': status },
  });
  test.each<[string, VersionOptions, string, number]>([
    ['pending', withStatus('first=PENDING;'), 'Disabled', 1],
    ['failed', withStatus('second=COMPLETED;first=FAILED;'), 'Disabled', 1],
    ['pending in an old release', { metadata: { 'X-Amz-Replication-Status': 'PENDING' } }, 'Disabled', 1],
    ['replicated', withStatus('first=COMPLETED;'), 'Disabled', 0],
    ['pending', withStatus('first=PENDING;'), 'Enabled', 0],
  ])('need acceptance only if they would skip a backlog: %s (%#)', async (_name, options, status, count) => {
    objectOptions = options;
    const existing = `<ExistingObjectReplication><Status>${status}</Status></ExistingObjectReplication>`;
    expect((await convertRules([['plain', 'first', existing]])).lost).toHaveLength(count);
  });

  test('are lost if the remote target rejects its key', async () => {
    const { lost, text } = await convertRules([['plain', 'first']], 'outdated-secret');
    expect([lost, text.includes('outdated-secret')]).toEqual([['replication'], false]);
    expect(await listWarnings()).toEqual([expect.stringContaining('replication rules')]);
  });
});

describe('ACLs', () => {
  const GRANT = { 'x-amz-grant-full-control': 'id=ann' };
  const OWNERSHIP =
    '<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>';
  const ACL_DOCUMENT =
    '<AccessControlPolicy><AccessControlList><Grant><Grantee><ID>ann</ID></Grantee>' +
    '<Permission>FULL_CONTROL</Permission></Grant></AccessControlList></AccessControlPolicy>';

  async function allow(Action: string | null): Promise<void> {
    const Statement = [{ Effect: 'Allow', Action: Action ?? 's3:ListAllMyBuckets', Resource: '*' }];
    const document = { Version: '2012-10-17', Statement };
    const init = { key: ROOT_TOKEN, headers: { 'content-type': 'application/json' } };
    const body = JSON.stringify({ document: JSON.stringify(document) });
    expect((await gateway.sendWithToken('PUT', '/v1/policies/all', { ...init, body })).status).toBeLessThan(300);
    const user = { name: 'ann', grants: [], mayCreateBuckets: false, roles: [], policies: ['all'] };
    await gateway.identities.saveUser(user, 'any');
  }

  test('are accepted as in MinIO, and give no access that outlasts a policy', async () => {
    await convert();
    const credential = await gateway.addUser('ann');
    const send = async (line: string, headers = {}, body = ''): Promise<number> => {
      const [method = '', target = ''] = line.split(' ');
      return (await gateway.send(method, target, { credential, headers, body })).status;
    };
    await allow('s3:PutObject');
    for (const acl of ['public-read', 'unknown']) expect(await send('PUT /bucket/key', { 'x-amz-acl': acl })).toBe(200);
    await allow('s3:*');
    expect(await send('PUT /later', { ...GRANT, 'x-amz-object-ownership': 'ObjectWriter' })).toBe(200);
    for (const bucket of ['bucket', 'later']) {
      expect(await send(`DELETE /${bucket}?ownershipControls`)).toBe(403);
      expect(await send(`PUT /${bucket}?ownershipControls`, {}, OWNERSHIP)).toBe(403);
      expect(await send(`PUT /${bucket}/key`, GRANT)).toBe(200);
      for (const line of [`PUT /${bucket}?acl`, `PUT /${bucket}/key?acl`]) {
        expect(await send(line, { 'x-amz-acl': 'private' })).toBe(200);
        expect(await send(line, {}, ACL_DOCUMENT)).toBe(200);
        expect(await send(line, GRANT)).toBe(501);
      }
    }
    await allow(null);
    for (const bucket of ['bucket', 'later']) {
      expect((await gateway.send('DELETE', `/${bucket}?ownershipControls`)).status).toBe(204);
      expect([await send(`GET /${bucket}`), await send(`GET /${bucket}/key`)]).toEqual([403, 403]);
    }
  });
});
