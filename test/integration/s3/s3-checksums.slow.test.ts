/**
 * Tests each combination of checksum algorithm, operation and transport (header, trailer or presigned URL), with
 * correct and incorrect values.
 */
import { createHmac, hash, randomBytes } from 'node:crypto';
import { ChecksumAlgorithm as ModelAlgorithm } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import {
  CHECKSUM_ALGORITHMS,
  isCrc,
  startChecksum,
  type ChecksumAlgorithm,
} from '../../../src/model/records/checksums.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { buildSignedHeaders, buildPresignedQuery } from '../../support/sign-request.ts';
import { encodeSignedChunks, getSigningContext } from '../../support/signed-chunks.ts';

type Fields = Readonly<Record<string, string>>;
/** Sends `body` with the given checksum header, and returns the S3 error code or "OK". */
type Transport = (method: string, target: string, body: Buffer, name: string, value: string) => Promise<string>;

const SMALL_BODY = Buffer.from('123456789');
const LARGE_BODY = randomBytes(MAX_INLINE_BODY_BYTES + 1);
const FULL_PART = randomBytes(5 * 2 ** 20);
const UNSUPPORTED_ALGORITHMS = Object.values(ModelAlgorithm).filter(
  (name) => !CHECKSUM_ALGORITHMS.some((supported) => supported === name),
);
const UNSIGNED_TRAILER = { 'x-amz-content-sha256': 'STREAMING-UNSIGNED-PAYLOAD-TRAILER' };

let gateway: S3Gateway;
let keyCount = 0;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/data');
});
afterAll(() => gateway.stop());

const newPath = (): string => `/data/key-${keyCount++}`;
const checksumHeader = (algorithm: string): string => `x-amz-checksum-${algorithm.toLowerCase()}`;
const findElement = (xml: string, name: string): string | undefined => new RegExp(`<${name}>(.*?)</`).exec(xml)?.[1];

function computeChecksum(algorithm: ChecksumAlgorithm, ...bodies: readonly Buffer[]): string {
  const hasher = startChecksum(algorithm);
  for (const body of bodies) hasher.update(body);
  return hasher.digest().toString('base64');
}

const wrongChecksum = (algorithm: ChecksumAlgorithm): string => computeChecksum(algorithm, Buffer.from('other'));

async function send(method: string, target: string, body: Buffer | string, headers: Fields): Promise<string> {
  const { status, code } = await gateway.send(method, target, { body, headers });
  return code ?? (status < 300 ? 'OK' : String(status));
}

async function readErrorCode(response: Response): Promise<string> {
  return findElement(await response.text(), 'Code') ?? (response.ok ? 'OK' : String(response.status));
}

function encodeUnsignedChunks(body: Buffer, trailers: string): Buffer {
  return Buffer.from(`${body.length.toString(16)}\r\n${body.toString('latin1')}\r\n0\r\n${trailers}\r\n`, 'latin1');
}

function chunkedHeaders(body: Buffer): Fields {
  return { 'content-encoding': 'aws-chunked', 'x-amz-decoded-content-length': String(body.length) };
}

async function sendSignedChunks(
  method: string,
  target: string,
  body: Buffer,
  extraHeaders: Fields,
  trailer: string | null,
): Promise<string> {
  const [path = '', query = ''] = target.split('?');
  const payload = `STREAMING-AWS4-HMAC-SHA256-PAYLOAD${trailer === null ? '' : '-TRAILER'}`;
  const headers = buildSignedHeaders(ROOT_KEY, {
    method,
    host: gateway.host,
    path,
    query,
    headers: { ...chunkedHeaders(body), ...extraHeaders, 'x-amz-content-sha256': payload },
  });
  const chunks = [body.subarray(0, 8192), body.subarray(8192)].filter(({ length }) => length > 0);
  const encoded = encodeSignedChunks(getSigningContext(ROOT_KEY.secret, headers), chunks, trailer);
  return readErrorCode(await gateway.sendWithToken(method, target, { headers, body: encoded }));
}

async function sendPresigned(method: string, target: string, body: Buffer, parameters: Fields): Promise<string> {
  const [path = '', query] = target.split('?');
  const allFields = { ...Object.fromEntries(new URLSearchParams(query)), ...parameters };
  const signed = buildPresignedQuery(ROOT_KEY, { method, host: gateway.host, path }, allFields);
  return readErrorCode(await gateway.sendWithToken(method, `${path}?${signed}`, { body: new Uint8Array(body) }));
}

const TRANSPORTS: readonly (readonly [string, Transport])[] = [
  ['a header', (method, target, body, name, value) => send(method, target, body, { [name]: value })],
  [
    'an unsigned trailer',
    (method, target, body, name, value) =>
      send(method, target, encodeUnsignedChunks(body, `${name}:${value}\r\n`), {
        ...chunkedHeaders(body),
        ...UNSIGNED_TRAILER,
        'x-amz-trailer': name,
      }),
  ],
  [
    'a signed trailer',
    (method, target, body, name, value) =>
      sendSignedChunks(method, target, body, { 'x-amz-trailer': name }, `${name}:${value}`),
  ],
  [
    'a header with signed chunks',
    (method, target, body, name, value) => sendSignedChunks(method, target, body, { [name]: value }, null),
  ],
  ['a presigned URL', (method, target, body, name, value) => sendPresigned(method, target, body, { [name]: value })],
];

/** Returns the checksum that HeadObject reports, or the status if there is no object. */
async function getStoredChecksum(path: string, algorithm: string): Promise<unknown> {
  const { status, headers } = await gateway.send('HEAD', path, { headers: { 'x-amz-checksum-mode': 'ENABLED' } });
  return status === 200 ? headers[checksumHeader(algorithm)] : status;
}

/** Creates a multipart upload and returns its path and query. */
async function createUpload(path: string, headers: Fields = {}): Promise<string> {
  const { text } = await gateway.send('POST', `${path}?uploads`, { headers });
  return `${path}?uploadId=${findElement(text, 'UploadId') ?? ''}`;
}

const partTarget = (upload: string, number: number): string => upload.replace('?', `?partNumber=${number}&`);

function buildManifest(bodies: readonly Buffer[], extra: (body: Buffer) => string = () => ''): string {
  const parts = bodies.map(
    (body, i) => `<Part><PartNumber>${i + 1}</PartNumber><ETag>${hash('md5', body)}</ETag>${extra(body)}</Part>`,
  );
  return `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
}

async function postForm(path: string, fields: Fields): Promise<string> {
  const form = new FormData();
  const allFields = { key: path.slice('/data/'.length), ...fields };
  const conditions = Object.entries({ bucket: 'data', ...allFields }).map(([name, value]) => ({ [name]: value }));
  const policy = btoa(JSON.stringify({ expiration: new Date(Date.now() + 60_000), conditions }));
  const signature = createHmac('sha1', ROOT_KEY.secret).update(policy).digest('base64');
  for (const [name, value] of Object.entries({ ...allFields, AWSAccessKeyId: ROOT_KEY.id, policy, signature }))
    form.append(name, value);
  form.append('file', new Blob([SMALL_BODY]));
  return readErrorCode(await gateway.sendWithToken('POST', '/data', { body: form }));
}

test('the algorithms produce the published check values', () => {
  const hex = (algorithm: ChecksumAlgorithm): string =>
    Buffer.from(computeChecksum(algorithm, SMALL_BODY), 'base64').toString('hex');
  expect(Object.fromEntries(CHECKSUM_ALGORITHMS.map((name) => [name, hex(name).slice(0, 16)]))).toEqual({
    CRC32: 'cbf43926',
    CRC32C: 'e3069283',
    CRC64NVME: 'ae8b14860a799888',
    MD5: '25f9e794323b4538',
    SHA1: 'f7c3bc1d808e0473',
    SHA256: '15e2b0d3c33891eb',
    SHA512: 'd9e6762dd1c8eaf6',
  });
});

describe.each(CHECKSUM_ALGORITHMS)('%s', (algorithm) => {
  const name = checksumHeader(algorithm);
  const wrongValue = wrongChecksum(algorithm);
  const algorithmHeader = { 'x-amz-checksum-algorithm': algorithm };

  describe.each(TRANSPORTS)('in %s', (_name, transport) => {
    test.each([
      ['small', SMALL_BODY],
      ['large', LARGE_BODY],
    ])('PutObject verifies and stores the checksum of a %s body', async (_size, body) => {
      const path = newPath();
      expect(await transport('PUT', path, body, name, wrongValue)).toBe('BadDigest');
      expect(await getStoredChecksum(path, algorithm)).toBe(404);
      expect(await transport('PUT', path, body, name, computeChecksum(algorithm, body))).toBe('OK');
      expect(await getStoredChecksum(path, algorithm)).toBe(computeChecksum(algorithm, body));
    });

    test('UploadPart verifies and stores the checksum', async () => {
      const upload = await createUpload(newPath(), algorithmHeader);
      expect(
        await transport('PUT', partTarget(upload, 1), SMALL_BODY, name, computeChecksum(algorithm, SMALL_BODY)),
      ).toBe('OK');
      expect(await transport('PUT', partTarget(upload, 1), LARGE_BODY, name, wrongValue)).toBe('BadDigest');
      const { text } = await gateway.send('GET', upload);
      expect(findElement(text, `Checksum${algorithm}`)).toBe(computeChecksum(algorithm, SMALL_BODY));
    });

    test('DeleteObjects deletes only if the checksum matches', async () => {
      const path = newPath();
      await gateway.send('PUT', path);
      const body = Buffer.from(`<Delete><Object><Key>${path.slice('/data/'.length)}</Key></Object></Delete>`);
      expect(await transport('POST', '/data?delete=', body, name, wrongValue)).toBe('BadDigest');
      expect((await gateway.send('HEAD', path)).status).toBe(200);
      expect(await transport('POST', '/data?delete=', body, name, computeChecksum(algorithm, body))).toBe('OK');
      expect((await gateway.send('HEAD', path)).status).toBe(404);
    });
  });

  test('POST Object verifies and stores the checksum', async () => {
    const path = newPath();
    expect(await postForm(path, { ...algorithmHeader, [name]: wrongValue })).toBe('BadDigest');
    expect(await getStoredChecksum(path, algorithm)).toBe(404);
    expect(await postForm(path, { ...algorithmHeader, [name]: computeChecksum(algorithm, SMALL_BODY) })).toBe('OK');
    expect(await getStoredChecksum(path, algorithm)).toBe(computeChecksum(algorithm, SMALL_BODY));
  });

  test.each([
    ['small', SMALL_BODY],
    ['large', LARGE_BODY],
  ])(
    'CopyObject and UploadPartCopy compute the checksum of a %s source that used another algorithm',
    async (_size, body) => {
      const [source, copy] = [newPath(), newPath()];
      await send('PUT', source, body, { 'x-amz-sdk-checksum-algorithm': algorithm === 'SHA1' ? 'CRC32' : 'SHA1' });
      expect(await send('PUT', copy, '', { ...algorithmHeader, 'x-amz-copy-source': source })).toBe('OK');
      expect(await getStoredChecksum(copy, algorithm)).toBe(computeChecksum(algorithm, body));
      const headers = { 'x-amz-copy-source': source, 'x-amz-copy-source-range': `bytes=0-${body.length - 1}` };
      const { text } = await gateway.send('PUT', partTarget(await createUpload(copy, algorithmHeader), 1), { headers });
      expect(findElement(text, `Checksum${algorithm}`)).toBe(computeChecksum(algorithm, body));
      expect(text).not.toContain('ChecksumType');
    },
  );

  test.each(['COMPOSITE', 'FULL_OBJECT'])(
    'a multipart upload verifies a %s checksum, or is rejected if the algorithm does not support that type',
    async (type) => {
      const path = newPath();
      const headers = { ...algorithmHeader, 'x-amz-checksum-type': type };
      const isSupported = type === 'COMPOSITE' ? algorithm !== 'CRC64NVME' : isCrc(algorithm);
      if (!isSupported) return expect(await send('POST', `${path}?uploads`, '', headers)).toBe('InvalidRequest');
      const upload = await createUpload(path, headers);
      const bodies = [FULL_PART, SMALL_BODY];
      for (const [i, body] of bodies.entries()) await send('PUT', partTarget(upload, i + 1), body, {});
      const digests = bodies.map((body) => Buffer.from(computeChecksum(algorithm, body), 'base64'));
      const value = computeChecksum(algorithm, ...(type === 'COMPOSITE' ? digests : bodies));
      const stored = type === 'COMPOSITE' ? `${value}-2` : value;
      const tag = `Checksum${algorithm}`;
      const document = buildManifest(bodies, (body) => `<${tag}>${computeChecksum(algorithm, body)}</${tag}>`);
      const expectRejections = async (): Promise<void> => {
        const otherType = { 'x-amz-checksum-type': type === 'COMPOSITE' ? 'FULL_OBJECT' : 'COMPOSITE' };
        for (const badHeaders of [{ [name]: wrongValue }, { [name]: `${value}-3` }, otherType])
          expect(await send('POST', upload, document, badHeaders)).toBe('BadDigest');
        const otherAlgorithm = { [checksumHeader(algorithm === 'CRC32' ? 'CRC32C' : 'CRC32')]: value };
        expect(await send('POST', upload, document, otherAlgorithm)).toBe('InvalidRequest');
        const badParts = buildManifest(bodies, () => `<${tag}>${wrongValue}</${tag}>`);
        expect(await send('POST', upload, badParts, {})).toBe('InvalidPart');
      };
      await expectRejections();
      expect(await getStoredChecksum(path, algorithm)).toBe(404);
      expect(await send('POST', upload, document, { [name]: value, 'x-amz-checksum-type': type })).toBe('OK');
      expect(await getStoredChecksum(path, algorithm)).toBe(stored);
      const attributes = await gateway.send('GET', `${path}?attributes`, {
        headers: { 'x-amz-object-attributes': 'Checksum' },
      });
      expect(findElement(attributes.text, tag)).toBe(value);
      // A retry is verified like the first attempt.
      await expectRejections();
      expect(await send('POST', upload, document, { [name]: stored })).toBe('OK');
    },
  );
});

describe.each(UNSUPPORTED_ALGORITHMS)('%s is rejected', (algorithm) => {
  const [name, value] = [checksumHeader(algorithm), 'AAAAAAAAAAA='];

  test.each(TRANSPORTS)('in %s', async (_name, transport) => {
    const path = newPath();
    for (const target of [path, partTarget(await createUpload(path), 1), '/data?tagging='])
      expect(await transport('PUT', target, SMALL_BODY, name, value)).toBe('InvalidArgument');
  });

  test('as an algorithm name, as a form field and in CompleteMultipartUpload', async () => {
    const [source, path] = [newPath(), newPath()];
    const algorithmHeader = { 'x-amz-checksum-algorithm': algorithm };
    const upload = await createUpload(path);
    await send('PUT', source, SMALL_BODY, {});
    await send('PUT', partTarget(upload, 1), SMALL_BODY, {});
    const part = (): string => `<Checksum${algorithm}>${value}</Checksum${algorithm}>`;
    const codes = [
      await send('PUT', path, SMALL_BODY, { 'x-amz-sdk-checksum-algorithm': algorithm }),
      await send('PUT', path, '', { ...algorithmHeader, 'x-amz-copy-source': source }),
      await send('POST', `${path}?uploads`, '', algorithmHeader),
      await send('POST', upload, buildManifest([SMALL_BODY]), { [name]: value }),
      await postForm(path, { [name]: value }),
      await postForm(path, algorithmHeader),
    ];
    expect(codes).toEqual(codes.map(() => 'InvalidArgument'));
    expect(await send('POST', upload, buildManifest([SMALL_BODY], part), {})).toBe('NotImplemented');
  });
});

test.each([
  '/new-bucket',
  ...['acl', 'cors', 'encryption', 'lifecycle', 'ownershipControls', 'policy', 'publicAccessBlock'].map(
    (subresource) => `/locked?${subresource}`,
  ),
  ...['object-lock', 'tagging', 'versioning', 'website'].map((subresource) => `/locked?${subresource}`),
  ...['acl', 'legal-hold', 'retention', 'tagging'].map((subresource) => `/locked/key?${subresource}`),
])('PUT %s verifies its body before parsing it', async (target) => {
  await send('PUT', '/locked', '', { 'x-amz-bucket-object-lock-enabled': 'true' });
  await send('PUT', '/locked/key', '', {});
  expect(await send('PUT', target, SMALL_BODY, { 'x-amz-checksum-sha1': wrongChecksum('SHA1') })).toBe('BadDigest');
  expect(await send('PUT', target, SMALL_BODY, { 'content-md5': wrongChecksum('MD5') })).toBe('BadDigest');
  const payloadHash = { 'x-amz-content-sha256': hash('sha256', 'other') };
  expect(await send('PUT', target, SMALL_BODY, payloadHash)).toBe('XAmzContentSHA256Mismatch');
});

describe('contradictory declarations', () => {
  const crc32 = computeChecksum('CRC32', SMALL_BODY);
  const sha1 = computeChecksum('SHA1', SMALL_BODY);
  const awsChunkedHeaders = { ...chunkedHeaders(SMALL_BODY), ...UNSIGNED_TRAILER };
  const crc32TrailerHeaders = { ...awsChunkedHeaders, 'x-amz-trailer': 'x-amz-checksum-crc32' };
  const trailer = `x-amz-checksum-crc32:${crc32}\r\n`;

  test.each<[string, Fields, string | null, string]>([
    ['two headers', { 'x-amz-checksum-crc32': crc32, 'x-amz-checksum-sha1': sha1 }, null, 'InvalidRequest'],
    [
      'a checksum header that contradicts the declared algorithm',
      { 'x-amz-checksum-crc32': crc32, 'x-amz-sdk-checksum-algorithm': 'SHA1' },
      null,
      'BadDigest',
    ],
    ['an unknown algorithm', { 'x-amz-sdk-checksum-algorithm': 'CRC16' }, null, 'InvalidRequest'],
    ['a trailer without aws-chunked', { 'x-amz-trailer': 'x-amz-checksum-crc32' }, null, 'InvalidRequest'],
    ['a decoded length without aws-chunked', { 'x-amz-decoded-content-length': '3' }, null, 'InvalidRequest'],
    [
      'a header and a trailer with different algorithms',
      { ...crc32TrailerHeaders, 'x-amz-checksum-sha1': sha1 },
      trailer,
      'InvalidRequest',
    ],
    [
      'a trailer that contradicts the declared algorithm',
      { ...crc32TrailerHeaders, 'x-amz-sdk-checksum-algorithm': 'SHA1' },
      trailer,
      'BadDigest',
    ],
    [
      'a wrong header and a correct trailer',
      { ...crc32TrailerHeaders, 'x-amz-checksum-crc32': 'AAAAAA==' },
      trailer,
      'BadDigest',
    ],
    [
      'a trailer that is not a checksum',
      { ...awsChunkedHeaders, 'x-amz-trailer': 'x-amz-acl' },
      'x-amz-acl:a\r\n',
      'InvalidRequest',
    ],
    ['an undeclared trailer', awsChunkedHeaders, trailer, 'MalformedTrailerError'],
    ['an extra trailer', crc32TrailerHeaders, `${trailer}x-amz-checksum-sha1:${sha1}\r\n`, 'MalformedTrailerError'],
    ['a missing trailer', crc32TrailerHeaders, '', 'MalformedTrailerError'],
  ])('PutObject rejects %s', async (_name, headers, trailers, code) => {
    const path = newPath();
    expect(
      await send('PUT', path, trailers === null ? SMALL_BODY : encodeUnsignedChunks(SMALL_BODY, trailers), headers),
    ).toBe(code);
    expect((await gateway.send('HEAD', path)).status).toBe(404);
  });

  test("UploadPart rejects a checksum whose algorithm differs from the upload's", async () => {
    const upload = await createUpload(newPath(), { 'x-amz-checksum-algorithm': 'CRC32C' });
    expect(await send('PUT', partTarget(upload, 1), SMALL_BODY, { 'x-amz-checksum-crc32': crc32 })).toBe(
      'InvalidRequest',
    );
  });

  test('a redundant x-amz-decoded-content-length does not make a body aws-chunked', async () => {
    const path = newPath();
    expect(await send('PUT', path, SMALL_BODY, { 'x-amz-decoded-content-length': '9' })).toBe('OK');
    expect((await gateway.send('GET', path)).text).toBe('123456789');
  });

  test('the empty-body checksum that SDKs put in presigned URLs is not enforced', async () => {
    const placeholder = { 'x-amz-checksum-crc32': 'AAAAAA==', 'x-amz-sdk-checksum-algorithm': 'CRC32' };
    expect(await sendPresigned('PUT', newPath(), SMALL_BODY, placeholder)).toBe('OK');
  });

  test('a multipart upload with no declared algorithm is verified against its part checksums', async () => {
    const upload = await createUpload(newPath());
    await send('PUT', partTarget(upload, 1), SMALL_BODY, { 'x-amz-checksum-crc32': crc32 });
    const complete = (headers: Fields): Promise<string> => send('POST', upload, buildManifest([SMALL_BODY]), headers);
    const otherAlgorithm = buildManifest([SMALL_BODY], () => `<ChecksumCRC32C>${crc32}</ChecksumCRC32C>`);
    expect(await send('POST', upload, otherAlgorithm, {})).toBe('InvalidPart');
    expect(await complete({ 'x-amz-checksum-sha1': sha1 })).toBe('InvalidRequest');
    expect(await complete({ 'x-amz-checksum-crc32': 'AAAAAA==' })).toBe('BadDigest');
    expect(await complete({ 'x-amz-checksum-crc32': crc32 })).toBe('OK');
  });
});
