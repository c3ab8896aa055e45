/** Retries by AWS SDKs. A test loses a response by sending the same call again with a higher attempt number. */
import { hash, randomUUID } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import { MAX_OP_HISTORY } from '../../../src/common/domain/registers/stored-object.ts';
import { ROOT_KEY, S3Gateway, type S3Response, type SignedRequestInit } from '../../support/s3-gateway.ts';
import { buildPresignedQuery } from '../../support/sign-request.ts';

type Headers = Readonly<Record<string, string>>;
type Request = readonly [method: string, target: string, init?: SignedRequestInit];

const LARGE = 'x'.repeat(MAX_INLINE_BODY_BYTES + 1);
const SSE = 'x-amz-server-side-encryption';
const UNSIGNED = { 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' };
const ENCRYPTIONS: readonly (readonly [string, Headers])[] = [
  ['no encryption', {}],
  ['SSE-S3', { [SSE]: 'AES256' }],
  ['SSE-KMS', { [SSE]: 'aws:kms' }],
  ['SSE-C', buildCustomerKey(1)],
];

let gateway: S3Gateway;
let bucketCount = 0;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  gateway.registers.nowMs = Date.now();
  gateway.freezeDates();
});
afterAll(() => gateway.stop());

function buildCustomerKey(fill: number): Headers {
  const key = Buffer.alloc(32, fill);
  return {
    [`${SSE}-customer-algorithm`]: 'AES256',
    [`${SSE}-customer-key`]: key.toString('base64'),
    [`${SSE}-customer-key-md5`]: hash('md5', key, 'base64'),
  };
}

async function send(...request: Request): Promise<S3Response> {
  const response = await gateway.send(...request);
  expect(response.code).toBeNull();
  return response;
}

async function setVersioning(bucket: string, status: string): Promise<void> {
  const body = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
  await send('PUT', `${bucket}?versioning`, { body });
}

/** Returns the bucket's path. */
async function createBucket(versioning = 'off', headers: Headers = {}): Promise<string> {
  const bucket = `/bucket-${++bucketCount}`;
  await send('PUT', bucket, { headers });
  if (versioning !== 'off') await setVersioning(bucket, versioning);
  return bucket;
}

/** Returns a function that sends the attempts of one SDK call. */
function startCall(id = randomUUID()): (attempt: number, ...request: Request) => Promise<S3Response> {
  return (attempt, method, target, init = {}) => {
    const headers = { ...init.headers, 'amz-sdk-invocation-id': id, 'amz-sdk-request': `attempt=${attempt}; max=3` };
    return gateway.send(method, target, { ...init, headers });
  };
}

async function listVersions(bucket: string): Promise<string> {
  return (await send('GET', `${bucket}?versions`)).text;
}

async function countVersions(bucket: string): Promise<number> {
  return (await listVersions(bucket)).split('<VersionId>').length - 1;
}

function summarize({ status, headers, text }: S3Response): unknown {
  const stable = Object.entries(headers).filter(([name]) => !/^date$|request-id|copy-source-version-id/.test(name));
  return { status, headers: Object.fromEntries(stable), text };
}

/** Asserts that the retry has the first attempt's response, and neither changes the bucket nor leaves a body behind. */
async function expectOnce(request: Request, meanwhile?: () => Promise<unknown>): Promise<S3Response> {
  const bucket = /^\/[^/?]+/.exec(request[1])?.[0] ?? '';
  const call = startCall();
  const first = await call(1, ...request);
  expect(first.code).toBeNull();
  await meanwhile?.();
  const before = await listVersions(bucket);
  expect(summarize(await call(2, ...request))).toEqual(summarize(first));
  expect(await listVersions(bucket)).toBe(before);
  expect(gateway.registers.stagedBodies.size).toBe(0);
  return first;
}

function buildBatch(bucket: string, ...entries: readonly string[]): Request {
  const body = `<Delete>${entries.map((entry) => `<Object>${entry}</Object>`).join('')}</Delete>`;
  return ['POST', `${bucket}?delete`, { body, headers: UNSIGNED }];
}

describe.each(['off', 'Enabled', 'Suspended'])('with versioning %s, a retry takes effect once', (versioning) => {
  let bucket: string;
  const writeNewer = (key: string) => () => send('PUT', `${bucket}/${key}`, { body: 'newer' });

  beforeAll(async () => {
    bucket = await createBucket(versioning);
    await send('PUT', `${bucket}/source`, { body: LARGE, headers: { 'x-amz-tagging': 'a=b' } });
  });

  test.each(ENCRYPTIONS)('PutObject and CopyObject with %s', async (_, encryption) => {
    for (const body of ['small', LARGE]) {
      const headers = { ...encryption, 'x-amz-checksum-sha1': hash('sha1', body, 'base64') };
      await expectOnce(['PUT', `${bucket}/put`, { body, headers }], writeNewer('put'));
      await expectOnce(['PUT', `${bucket}/${randomUUID()}`, { body, headers: { ...headers, 'if-none-match': '*' } }]);
    }
    const headers = { ...encryption, 'x-amz-copy-source': `${bucket}/source` };
    await expectOnce(['PUT', `${bucket}/copy`, { headers }], writeNewer('copy'));
  });

  test.each([
    ['replaces the metadata', { 'x-amz-metadata-directive': 'REPLACE', 'x-amz-meta-a': 'b' }],
    ['encrypts the object', { [SSE]: 'aws:kms' }],
  ])('a copy onto itself that %s', async (_, change) => {
    for (const body of ['small', LARGE]) {
      await send('PUT', `${bucket}/self`, { body, headers: { 'x-amz-meta-z': '1', 'cache-control': 'no-cache' } });
      await expectOnce(['PUT', `${bucket}/self`, { headers: { ...change, 'x-amz-copy-source': `${bucket}/self` } }]);
    }
  });

  test('CompleteMultipartUpload', async () => {
    const id = /<UploadId>(\w+)</.exec((await send('POST', `${bucket}/parts?uploads`)).text)?.[1] ?? '';
    const { headers } = await send('PUT', `${bucket}/parts?partNumber=1&uploadId=${id}`, { body: 'part' });
    const part = `<Part><PartNumber>1</PartNumber><ETag>${headers.etag}</ETag></Part>`;
    const body = `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
    await expectOnce(
      ['POST', `${bucket}/parts?uploadId=${id}`, { body, headers: { 'if-none-match': '*' } }],
      async () => {
        await writeNewer('parts')();
        await gateway.store.jobs.runDueWork();
      },
    );
  });

  test('DeleteObject', async () => {
    const { headers } = await send('PUT', `${bucket}/delete`, { body: 'older' });
    await expectOnce(
      ['DELETE', `${bucket}/delete`, { headers: { 'if-match': headers.etag ?? '' } }],
      writeNewer('delete'),
    );
    await expectOnce(['DELETE', `${bucket}/delete`], writeNewer('delete'));
  });

  test('DeleteObject of a version or a delete marker', async () => {
    const target = `${bucket}/version`;
    for (const method of versioning === 'off' ? ['PUT'] : ['PUT', 'DELETE']) {
      const versionId = String((await send(method, target)).headers['x-amz-version-id'] ?? 'null');
      const { headers } = await expectOnce(['DELETE', `${target}?versionId=${versionId}`], writeNewer('version'));
      expect(headers['x-amz-delete-marker']).toBe(method === 'DELETE' ? 'true' : undefined);
    }
  });

  test('DeleteObjects, also with two entries for one key', async () => {
    await writeNewer('batch')();
    await expectOnce(buildBatch(bucket, '<Key>batch</Key>'), writeNewer('batch'));
    if (versioning === 'off') return;
    await expectOnce(buildBatch(bucket, '<Key>batch</Key>', '<Key>batch</Key>'), writeNewer('batch'));
  });
});

describe('a recognized retry', () => {
  test.each(['PUT', 'DELETE'])('%s reports the original version ID after versioning has changed', async (method) => {
    const bucket = await createBucket();
    await send('PUT', `${bucket}/key`);
    for (const status of ['Enabled', 'Suspended', 'Enabled'])
      await expectOnce([method, `${bucket}/key`], () => setVersioning(bucket, status));
  });

  test('is authorized again', async () => {
    const bucket = await createBucket();
    const request: Request = ['PUT', `${bucket}/key`, { credential: await gateway.addUser('revoked') }];
    await allowEveryone(bucket);
    const call = startCall();
    expect((await call(1, ...request)).status).toBe(200);
    await send('DELETE', `${bucket}?policy`);
    expect((await call(2, ...request)).code).toBe('AccessDenied');
  });

  test.each(['PutObject', 'CopyObject'])('of %s neither counts toward the quota nor fails on it', async (operation) => {
    const bucket = await createBucket('Enabled');
    const versionId = String((await send('PUT', `${bucket}/key`, { body: LARGE })).headers['x-amz-version-id']);
    await gateway.store.buckets.update(bucket.slice(1), () => ({ quota: { bytes: null, objects: 3 } }));
    const source = { 'x-amz-copy-source': `${bucket}/key?versionId=${versionId}` };
    const request: Request = [
      'PUT',
      `${bucket}/key`,
      operation === 'PutObject' ? { body: LARGE } : { headers: source },
    ];
    await expectOnce(request);
    await expectOnce(request);
    expect((await startCall()(2, ...request)).code).toBe('QuotaExceeded');
    expect([await countVersions(bucket), gateway.registers.stagedBodies.size]).toEqual([3, 0]);
  });
});

async function allowEveryone(bucket: string): Promise<void> {
  await send('DELETE', `${bucket}?publicAccessBlock`);
  const statement = {
    Effect: 'Allow',
    Principal: '*',
    Action: 's3:PutObject',
    Resource: `arn:aws:s3:::${bucket.slice(1)}/*`,
  };
  await send('PUT', `${bucket}?policy`, { body: JSON.stringify({ Version: '2012-10-17', Statement: [statement] }) });
}

describe('a request with a reused invocation ID is a new write', () => {
  /** The second request claims to be a retry, and must still add a version. */
  async function expectTwoWrites(bucket: string, first: Request, second: Request): Promise<void> {
    const call = startCall();
    expect((await call(1, ...first)).code).toBeNull();
    const count = await countVersions(bucket);
    expect((await call(2, ...second)).code).toBeNull();
    expect(await countVersions(bucket)).toBe(count + 1);
  }

  async function expectTwoPuts(first: SignedRequestInit, second: SignedRequestInit): Promise<void> {
    const bucket = await createBucket('Enabled', { 'x-amz-bucket-object-lock-enabled': 'true' });
    await expectTwoWrites(bucket, ['PUT', `${bucket}/key`, first], ['PUT', `${bucket}/key`, second]);
  }

  function withTrailer(data: string, headers: Headers): SignedRequestInit {
    const checksum = Buffer.from(crc32(data).toString(16).padStart(8, '0'), 'hex').toString('base64');
    return {
      body: `${data.length.toString(16)}\r\n${data}\r\n0\r\nx-amz-checksum-crc32:${checksum}\r\n\r\n`,
      headers: {
        ...headers,
        'content-encoding': 'aws-chunked',
        'x-amz-content-sha256': 'STREAMING-UNSIGNED-PAYLOAD-TRAILER',
        'x-amz-decoded-content-length': String(data.length),
        'x-amz-trailer': 'x-amz-checksum-crc32',
      },
    };
  }

  test.each(ENCRYPTIONS)('if its content differs, although no header shows that, with %s', async (_, encryption) => {
    const headers = { ...encryption, ...UNSIGNED };
    for (const prefix of ['', LARGE]) {
      await expectTwoPuts({ body: `${prefix}a`, headers }, { body: `${prefix}b`, headers });
      await expectTwoPuts(withTrailer(`${prefix}a`, encryption), withTrailer(`${prefix}b`, encryption));
    }
  });

  test('if its content differs, but has the same MD5', async () => {
    // The collision that Marc Stevens published in 2024.
    const [a = '', b = ''] = ['A', 'E'].map(
      (letter) => `TEXTCOLLBYfGiJUETHQ4h${letter}cKSMd5zYpgqf1YRDhkmxHkhPWptrkoyz28wnI9V0aHeAuaKnak`,
    );
    expect(hash('md5', a)).toBe(hash('md5', b));
    await expectTwoPuts({ body: a, headers: UNSIGNED }, { body: b, headers: UNSIGNED });
  });

  test.each<Headers>([
    { 'content-type': 'text/plain' },
    { 'x-amz-meta-color': 'blue' },
    { 'x-amz-tagging': 'a=b' },
    { 'x-amz-acl': 'bucket-owner-full-control' },
    { 'x-amz-object-lock-legal-hold': 'ON' },
    { 'x-amz-object-lock-mode': 'GOVERNANCE', 'x-amz-object-lock-retain-until-date': '2100-01-01T00:00:00Z' },
    { 'if-match': '*' },
    { [SSE]: 'AES256' },
  ])('if it adds %j', (headers) => expectTwoPuts({}, { headers }));

  test('if its SSE-C key differs', () =>
    expectTwoPuts({ headers: buildCustomerKey(1) }, { headers: buildCustomerKey(2) }));

  test('if another user or an anonymous client sends it', async () => {
    const bucket = await createBucket('Enabled');
    await allowEveryone(bucket);
    const target = `${bucket}/key`;
    await expectTwoWrites(bucket, ['PUT', target], ['PUT', target, { credential: await gateway.addUser('other') }]);
    const headers = { 'amz-sdk-invocation-id': 'reused', 'amz-sdk-request': 'attempt=2' };
    await gateway.sendWithToken('PUT', target, { headers });
    await gateway.sendWithToken('PUT', target, { headers, key: 'other-key:secret-of-the-other-key' });
    expect(await countVersions(bucket)).toBe(4);
  });

  test('if its presigned URL or content differs', async () => {
    const bucket = await createBucket('Enabled');
    const request = { method: 'PUT', host: gateway.host, path: `${bucket}/key` };
    const headers = { 'amz-sdk-invocation-id': 'reused', 'amz-sdk-request': 'attempt=2' };
    const put = async (color: string, body: string): Promise<number> => {
      const query = buildPresignedQuery(ROOT_KEY, request, { 'x-amz-meta-color': color });
      await gateway.sendWithToken('PUT', `${request.path}?${query}`, { headers, body });
      return await countVersions(bucket);
    };
    expect([await put('red', 'a'), await put('red', 'a'), await put('red', 'b'), await put('blue', 'b')]).toEqual([
      1, 1, 2, 3,
    ]);
  });

  test('if it copies another source, or a source that has changed', async () => {
    const bucket = await createBucket('Enabled');
    const copy = (key: string): Request => [
      'PUT',
      `${bucket}/copy`,
      { headers: { 'x-amz-copy-source': `${bucket}/${key}` } },
    ];
    for (const key of ['a', 'b']) await send('PUT', `${bucket}/${key}`, { body: 'old' });
    await expectTwoWrites(bucket, copy('a'), copy('b'));
    for (const headers of [{}, { 'x-amz-meta-a': 'b' }, { 'x-amz-meta-a': 'b', 'x-amz-tagging': 'a=b' }]) {
      const call = startCall();
      const first = await call(1, ...copy('a'));
      await send('PUT', `${bucket}/a`, { body: 'new', headers });
      expect((await call(2, ...copy('a'))).headers['x-amz-version-id']).not.toBe(first.headers['x-amz-version-id']);
    }
  });

  test('if it is another kind of delete, or names other versions or keys', async () => {
    const bucket = await createBucket('Enabled');
    const target = `${bucket}/key`;
    await expectTwoWrites(bucket, ['PUT', target], ['DELETE', target]);
    await expectTwoWrites(bucket, ['DELETE', target], buildBatch(bucket, '<Key>key</Key>'));
    const missing = '<Key>other</Key><VersionId>null</VersionId>';
    await expectTwoWrites(bucket, buildBatch(bucket, '<Key>key</Key>'), buildBatch(bucket, '<Key>key</Key>', missing));
    const ids = (await listVersions(bucket)).matchAll(/<VersionId>(\w+)</g).map(([, id]) => id);
    const call = startCall();
    for (const id of ids) await call(2, 'DELETE', `${target}?versionId=${id}`);
    expect(await countVersions(bucket)).toBe(0);
  });

  test.each(['attempt=1', 'attempt=1; max=3', 'ttl=20270101T000000Z; attempt=1', ''])(
    'if it is identical, but has "amz-sdk-request: %s"',
    async (value) => {
      const target = `${await createBucket()}/key`;
      for (const earlier of [value, 'attempt=2', value]) {
        const id = randomUUID();
        await send('PUT', target, { headers: { 'amz-sdk-invocation-id': id, 'amz-sdk-request': earlier } });
        await send('DELETE', target);
        await send('PUT', target, { headers: { 'amz-sdk-invocation-id': id, 'amz-sdk-request': value } });
        await send('GET', target);
      }
    },
  );

  test('if it is identical, but the ID was used for another write in between', async () => {
    const target = `${await createBucket()}/key`;
    const call = startCall();
    await call(1, 'PUT', target);
    await call(1, 'DELETE', target);
    await call(2, 'PUT', target);
    await send('GET', target);
  });

  test('if the bucket was re-created', async () => {
    const bucket = await createBucket();
    const call = startCall();
    await call(1, 'PUT', `${bucket}/key`);
    await send('DELETE', `${bucket}/key`);
    await send('DELETE', bucket);
    await send('PUT', bucket);
    await call(2, 'PUT', `${bucket}/key`);
    expect(await countVersions(bucket)).toBe(1);
  });
});

test('a retry that is too old to recognize runs as a new write', async () => {
  const target = `${await createBucket()}/key`;
  const call = startCall();
  await call(1, 'PUT', target, { body: 'older' });
  for (let i = 0; i < MAX_OP_HISTORY; i++) await send('PUT', target, { body: 'newer' });
  expect((await call(2, 'PUT', target, { body: 'older' })).status).toBe(200);
  expect((await send('GET', target)).text).toBe('older');
});

test('a delete that found nothing takes effect with its retry', async () => {
  const target = `${await createBucket()}/key`;
  const call = startCall();
  await call(1, 'DELETE', target);
  await send('PUT', target);
  await call(2, 'DELETE', target);
  expect((await gateway.send('GET', target)).code).toBe('NoSuchKey');
});

test.each([
  ['its retry has overtaken changes nothing', 2, 'newer'],
  ['another first attempt with the same ID has overtaken is a new write', 1, 'older'],
])('a first attempt that %s', async (_, otherAttempt, expected) => {
  const target = `${await createBucket()}/key`;
  const { registers } = gateway;
  const { nowMs, beforeOperation } = registers;
  const call = startCall();
  registers.beforeOperation = async (operation) => {
    if (operation !== 'stage') return;
    Object.assign(registers, { beforeOperation, nowMs: Date.now() + 1_000 });
    await call(otherAttempt, 'PUT', target, { body: 'older' });
    await send('PUT', target, { body: 'newer' });
  };
  expect((await call(1, 'PUT', target, { body: 'older' })).status).toBe(200);
  registers.nowMs = nowMs;
  expect((await send('GET', target)).text).toBe(expected);
});

test('a first attempt costs the same register operations as a request without the headers', async () => {
  const measure = async (sendRequest: (...request: Request) => Promise<unknown>): Promise<unknown> => {
    const target = `${await createBucket('Enabled')}/key`;
    await send('PUT', target);
    gateway.registers.takeCosts();
    for (let i = 0; i <= MAX_OP_HISTORY; i++) await sendRequest('PUT', target);
    for (const body of ['small', LARGE]) await sendRequest('PUT', target, { body, headers: { 'if-none-match': '*' } });
    await sendRequest('DELETE', `${target}?versionId=null`);
    await sendRequest('DELETE', target);
    const { rounds, writes, bytesStaged } = gateway.registers.takeCosts();
    return { rounds, writes, bytesStaged };
  };
  expect(await measure((...request) => startCall()(1, ...request))).toEqual(
    await measure((...request) => gateway.send(...request)),
  );
});
