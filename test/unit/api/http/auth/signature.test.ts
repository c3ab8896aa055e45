import { createHmac } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { describe, expect, test } from '@jest/globals';
import { parseFormSignature, parseSignature, type SignedRequest } from '../../../../../src/api/http/auth/signature.ts';
import { S3_OPERATIONS } from '../../../../../src/api/s3/s3-operations.ts';

const ID = 'AKIAIOSFODNN7EXAMPLE';
const SECRET = 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY';
const EMPTY_BODY_SHA256 = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855';
const MINUTE_MS = 60_000;

const buildRequest = (
  target: string,
  headers: IncomingHttpHeaders,
  overrides: Partial<SignedRequest> = {},
): SignedRequest => {
  const [path = '', query = ''] = target.split('?');
  return { method: 'GET', path, query, headers, hostBucket: '', ...overrides };
};
const verifyRequest = (signed: SignedRequest, nowMs: number): string => {
  try {
    return parseSignature(signed, nowMs)?.verify(SECRET) === null ? 'no match' : 'match';
  } catch (error) {
    return (error as { readonly code: string }).code;
  }
};

/** Source: [S3] "Signature Calculations for the Authorization Header: Transferring Payload in a Single Chunk". */
describe('Signature Version 4', () => {
  const NOW = Date.UTC(2013, 4, 24);
  const signed = (
    target: string,
    signature: string,
    overrides: IncomingHttpHeaders = {},
    method = 'GET',
  ): SignedRequest => {
    const headers: IncomingHttpHeaders = {
      host: 'examplebucket.s3.amazonaws.com',
      'x-amz-content-sha256': EMPTY_BODY_SHA256,
      'x-amz-date': '20130524T000000Z',
      ...overrides,
    };
    const names = Object.keys(headers).sort().join(';');
    const credential = `${ID}/20130524/us-east-1/s3/aws4_request`;
    const authorization = `AWS4-HMAC-SHA256 Credential=${credential},SignedHeaders=${names},Signature=${signature}`;
    return buildRequest(target, { ...headers, authorization }, { method });
  };
  const GET = signed('/test.txt', 'f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41', {
    range: 'bytes=0-9',
  });
  const LIST = signed('/?max-keys=2&prefix=J', '34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7');
  const PUT = signed(
    '/test%24file.text',
    '98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd',
    {
      date: 'Fri, 24 May 2013 00:00:00 GMT',
      'x-amz-content-sha256': '44ce7dd67c959e0d3524ffac1771dfbba87d2b6b4b4e99e42034a8b803f8b072',
      'x-amz-storage-class': 'REDUCED_REDUNDANCY',
    },
    'PUT',
  );
  const examples: readonly (readonly [string, SignedRequest])[] = [
    ['GET', GET],
    ['PUT', PUT],
    ['subresource', signed('/?lifecycle', 'fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543')],
    ['listing', LIST],
  ];

  test.each([
    ['match', 'S,C,H'],
    ['match', 'C , S , H'],
    ['match', 'C,H,XS,S,'],
    ['AuthorizationHeaderMalformed', 'C,H'],
    ['AuthorizationHeaderMalformed', 'C,H,XS'],
    ['AuthorizationHeaderMalformed', 'C,H,S,S'],
    ['AuthorizationHeaderMalformed', 'C,C,H,S'],
  ])('the result is %s for the fields %s (Credential, SignedHeaders, Signature)', (result, layout) => {
    const [algorithm = '', ...fields] = (GET.headers.authorization ?? '').split(/[ ,]/);
    const authorization = `${algorithm} ${layout.replace(/[CHS]/g, (letter) => fields['CHS'.indexOf(letter)] ?? '')}`;
    expect(verifyRequest({ ...GET, headers: { ...GET.headers, authorization } }, NOW)).toBe(result);
  });

  test.each(examples)('verifies the AWS %s example only with the correct secret', (_name, example) => {
    const parsed = parseSignature(example, NOW);
    expect(parsed).toMatchObject({ keyId: ID, isPresigned: false });
    expect(parsed?.verify(SECRET)).toEqual({ kind: 'hashed', sha256: example.headers['x-amz-content-sha256'] });
    expect(parsed?.verify(`${SECRET}x`)).toBeNull();
    expect(parsed?.verify('')).toBeNull();
  });

  const withHeaders = (headers: IncomingHttpHeaders): SignedRequest => ({
    ...GET,
    headers: { ...GET.headers, ...headers },
  });
  const authorization = (from: string | RegExp, to: string): SignedRequest =>
    withHeaders({ authorization: GET.headers.authorization?.replace(from, to) });
  test.each<readonly [string, SignedRequest, string]>([
    ['another method', { ...GET, method: 'DELETE' }, 'no match'],
    ['another path', { ...GET, path: '/test.txt2' }, 'no match'],
    ['an added parameter', { ...GET, query: 'acl' }, 'no match'],
    ['a modified signed header', withHeaders({ range: 'bytes=0-10' }), 'no match'],
    ['another host', withHeaders({ host: 'example.org' }), 'no match'],
    ['another body', withHeaders({ 'x-amz-content-sha256': 'a'.repeat(64) }), 'no match'],
    ['another region', authorization('us-east-1', 'eu-west-1'), 'no match'],
    ['another service', authorization('/s3/', '/sts/'), 'AuthorizationHeaderMalformed'],
    ['a duplicate in SignedHeaders', authorization('range;', 'range;Range;'), 'AuthorizationHeaderMalformed'],
    ['a signed header named like a property of Object', authorization('range;', 'constructor;'), 'no match'],
    ['a second signature in the query', { ...GET, query: 'X-Amz-Signature=0' }, 'InvalidArgument'],
    ['a corrupted signature', authorization(/.$/, '0'), 'no match'],
    ['an unsigned x-amz-* header', withHeaders({ 'x-amz-copy-source': '/other/secret' }), 'AccessDenied'],
    ['an unsigned Host header', authorization('host;', ''), 'AuthorizationHeaderMalformed'],
    [
      'a credential date that differs from the request date',
      authorization('20130524', '20130523'),
      'AuthorizationHeaderMalformed',
    ],
    ['a missing signature', authorization(/Signature=.*/, ''), 'AuthorizationHeaderMalformed'],
    ['a missing access key ID', authorization(ID, ''), 'AuthorizationHeaderMalformed'],
    [
      'a body without a payload hash',
      withHeaders({ 'x-amz-content-sha256': undefined, 'content-length': '1' }),
      'InvalidRequest',
    ],
    [
      'an uppercase payload hash',
      withHeaders({ 'x-amz-content-sha256': EMPTY_BODY_SHA256.toUpperCase() }),
      'InvalidArgument',
    ],
    [
      'an unknown streaming payload type',
      withHeaders({ 'x-amz-content-sha256': 'STREAMING-SOMETHING' }),
      'InvalidArgument',
    ],
    ['an invalid date', withHeaders({ 'x-amz-date': 'yesterday' }), 'AccessDenied'],
  ])('rejects %s', (_name, invalidRequest, code) => {
    expect(verifyRequest(invalidRequest, NOW)).toBe(code);
  });

  test('a verified request does not vouch for another with the same credential', () => {
    const { authorization = '' } = GET.headers;
    const verifyWith = (headers: IncomingHttpHeaders): string =>
      verifyRequest({ ...GET, headers: { ...GET.headers, ...headers } }, NOW);
    expect(verifyWith({})).toBe('match');
    expect(verifyWith({ range: 'bytes=0-8' })).toBe('no match');
    expect(verifyWith({ authorization: authorization.replace('us-east-1', 'us-east-2') })).toBe('no match');
    expect(verifyWith({ authorization: `${authorization},SignedHeaders=host` })).toBe('AuthorizationHeaderMalformed');
    expect(verifyWith({})).toBe('match');
  });

  test('allows at most 15 minutes of clock skew', () => {
    for (const sign of [-1, 1]) {
      expect(verifyRequest(GET, NOW + sign * 15 * MINUTE_MS)).toBe('match');
      expect(verifyRequest(GET, NOW + sign * (15 * MINUTE_MS + 1))).toBe('RequestTimeTooSkewed');
    }
  });

  test("accepts the cluster's time and that of another clock", () => {
    expect(parseSignature(GET, NOW, () => [NOW + 60 * MINUTE_MS])).not.toBeNull();
    expect(parseSignature(GET, NOW + 60 * MINUTE_MS, () => [-Infinity, NOW])).not.toBeNull();
    expect(() => parseSignature(GET, NOW + 60 * MINUTE_MS, () => [NOW - 60 * MINUTE_MS])).toThrow('time');
  });

  test('canonicalizes parameter order and percent-encoding', () => {
    expect(verifyRequest({ ...LIST, query: 'prefix=J&max-keys=2' }, NOW)).toBe('match');
    expect(verifyRequest({ ...LIST, query: 'prefix=%4A&max-keys=2' }, NOW)).toBe('match');
    expect(verifyRequest({ ...LIST, query: 'prefix=j&max-keys=2' }, NOW)).toBe('no match');
    expect(verifyRequest({ ...PUT, path: '/test$file.text' }, NOW)).toBe('match');
  });
});

/** Source: [S3] "Authenticating Requests: Using Query Parameters". */
describe('Signature Version 4 presigned URL', () => {
  const NOW = Date.UTC(2013, 4, 24);
  const URL =
    '/test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256' +
    `&X-Amz-Credential=${ID}%2F20130524%2Fus-east-1%2Fs3%2Faws4_request&X-Amz-Date=20130524T000000Z` +
    '&X-Amz-Expires=86400&X-Amz-SignedHeaders=host' +
    '&X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404';
  const HOST = { host: 'examplebucket.s3.amazonaws.com' };
  const SECOND_MS = 1000;

  test('verifies the AWS example from 15 minutes before its date until it expires', () => {
    const parsed = parseSignature(buildRequest(URL, HOST), NOW);
    expect(parsed).toMatchObject({ keyId: ID, isPresigned: true });
    expect(parsed?.verify(SECRET)).toEqual({ kind: 'unsigned' });
    expect(parsed?.verify('other')).toBeNull();
    expect(verifyRequest(buildRequest(URL, HOST), NOW + 86_400 * SECOND_MS)).toBe('match');
    expect(verifyRequest(buildRequest(URL, HOST), NOW + 86_401 * SECOND_MS)).toBe('AccessDenied');
    expect(verifyRequest(buildRequest(URL, HOST), NOW - 16 * MINUTE_MS)).toBe('AccessDenied');
  });

  test.each<readonly [string, string, IncomingHttpHeaders, string]>([
    ['an extended expiry', URL.replace('86400', '86401'), HOST, 'no match'],
    ['an expiry of more than a week', URL.replace('86400', '604801'), HOST, 'AccessDenied'],
    ['an expiry of zero', URL.replace('86400', '0'), HOST, 'AccessDenied'],
    ['another object', URL.replace('test', 'other'), HOST, 'no match'],
    ['an added parameter', `${URL}&versionId=null`, HOST, 'no match'],
    ['another host', URL, { host: 'example.org' }, 'no match'],
    ['an unsigned copy source', URL, { ...HOST, 'x-amz-copy-source': '/other/secret' }, 'AccessDenied'],
    ['an unsigned Host header', URL.replace('=host', '=date'), HOST, 'AuthorizationQueryParametersError'],
    ['a missing access key ID', URL.replace(ID, ''), HOST, 'AuthorizationQueryParametersError'],
    ['another algorithm', URL.replace('HMAC-SHA256', 'HMAC-MD5'), HOST, 'AuthorizationQueryParametersError'],
  ])('rejects %s', (_name, url, headers, code) => {
    expect(verifyRequest(buildRequest(url, headers), NOW)).toBe(code);
  });
});

/** Source: [S3] "Signing and authenticating REST requests". */
describe('Signature Version 2', () => {
  const parseDate = (date: string): number => Date.parse(date);
  const createExample = (target: string, date: string, signature: string, overrides: IncomingHttpHeaders = {}) =>
    buildRequest(target, { date, authorization: `AWS ${ID}:${signature}`, ...overrides }, { hostBucket: 'johnsmith' });
  const GET = createExample('/photos/puppy.jpg', 'Tue, 27 Mar 2007 19:36:42 +0000', 'bWq2s1WEIj+Ydj0vQ697zp+IXMU=');
  const ACL = createExample('/?acl', 'Tue, 27 Mar 2007 19:44:46 +0000', 'c2WLPFtWHVgbEmeEG93a4cG37dM=');
  const LIST_TARGET = '/?prefix=photos&max-keys=50&marker=puppy';
  const LIST = createExample(LIST_TARGET, 'Tue, 27 Mar 2007 19:42:41 +0000', 'htDYFYduRNen8P9ZfE/s9SuKy0U=');

  test.each([
    ['GET', GET],
    ['subresource', ACL],
    ['listing', LIST],
  ])('verifies the AWS %s example and rejects modifications', (_name, example) => {
    const now = parseDate(example.headers.date ?? '');
    expect(verifyRequest(example, now)).toBe('match');
    expect(parseSignature(example, now)?.verify('other')).toBeNull();
    expect(verifyRequest({ ...example, method: 'DELETE' }, now)).toBe('no match');
    expect(verifyRequest({ ...example, hostBucket: 'other' }, now)).toBe('no match');
    expect(verifyRequest({ ...example, headers: { ...example.headers, 'x-amz-acl': 'public-read' } }, now)).toBe(
      'no match',
    );
    expect(verifyRequest(example, now + 16 * MINUTE_MS)).toBe('RequestTimeTooSkewed');
  });

  const URL = `/photos/puppy.jpg?AWSAccessKeyId=${ID}&Signature=NpgCjnDzrM%2BWFzoENXmpNDUsSn8%3D&Expires=1175139620`;
  const buildPresignedRequest = (url: string): SignedRequest => buildRequest(url, {}, { hostBucket: 'johnsmith' });

  test('verifies the AWS presigned URL example until it expires', () => {
    expect(verifyRequest(buildPresignedRequest(URL), 1_175_139_620_000)).toBe('match');
    expect(verifyRequest(buildPresignedRequest(URL), 1_175_139_620_001)).toBe('AccessDenied');
    expect(verifyRequest(buildPresignedRequest(URL.replace('9620', '9621')), 0)).toBe('no match');
  });

  test.each(['acl', '%61cl', 'retention', 'legal-hold', 'attributes', 'encryption', 'ownershipControls'])(
    "a presigned URL for an object is not valid for the object's %s subresource",
    (parameter) => {
      expect(verifyRequest(buildPresignedRequest(`${URL}&${parameter}`), 0)).not.toBe('match');
    },
  );
});

test('Signature Version 2 covers every query parameter that selects an operation or its target', () => {
  const signed = (query: string): SignedRequest => {
    const signature = createHmac('sha1', SECRET).update('GET\n\n\n1\n/bucket/key').digest('base64');
    return buildRequest(`/bucket/key?AWSAccessKeyId=${ID}&Expires=1&Signature=${signature}&${query}`, {});
  };
  expect(verifyRequest(signed('unrelated=1'), 0)).toBe('match');
  const subresources = S3_OPERATIONS.flatMap(({ route }) => /^\S+ \S+\?(\S+)/.exec(route)?.[1] ?? []);
  expect(subresources).toContain('retention');
  for (const name of [...subresources, 'versionId', 'partNumber', 'response-content-type', 'X-Amz-Acl'])
    expect([name, verifyRequest(signed(`${name}=1`), 0)]).toEqual([name, 'no match']);
});

test('an unsigned request parses to null', () => {
  expect(parseSignature(buildRequest('/a?prefix=b', { authorization: 'Bearer x' }), 0)).toBeNull();
  expect(parseSignature(buildRequest('/a', {}), 0)).toBeNull();
});

describe('POST Object form', () => {
  const POLICY = Buffer.from('{"expiration":"2026-01-01T00:00:00Z"}').toString('base64');
  const createFieldLookup = (fields: Readonly<Record<string, string>>) => (name: string) => fields[name] ?? null;
  const hmac = (key: Buffer | string, text: string): Buffer => createHmac('sha256', key).update(text).digest();

  test('verifies the policy signature in both versions', () => {
    const key = ['20260101', 'eu', 's3', 'aws4_request'].reduce(hmac, Buffer.from(`AWS4${SECRET}`));
    const version4 = {
      policy: POLICY,
      'x-amz-algorithm': 'AWS4-HMAC-SHA256',
      'x-amz-credential': `${ID}/20260101/eu/s3/aws4_request`,
      'x-amz-signature': hmac(key, POLICY).toString('hex'),
    };
    const signature = createHmac('sha1', SECRET).update(POLICY).digest('base64');
    const version2 = { policy: POLICY, awsaccesskeyid: ID, signature };
    for (const fields of [version4, version2]) {
      expect(parseFormSignature(createFieldLookup(fields), 0)?.keyId).toBe(ID);
      expect(parseFormSignature(createFieldLookup(fields), 0)?.verify(SECRET)).toEqual({ kind: 'unsigned' });
      expect(parseFormSignature(createFieldLookup(fields), 0)?.verify('other')).toBeNull();
      expect(parseFormSignature(createFieldLookup({ ...fields, policy: `${POLICY}x` }), 0)?.verify(SECRET)).toBeNull();
    }
    expect(parseFormSignature(createFieldLookup({ policy: POLICY }), 0)).toBeNull();
  });
});
