/** I49: what the verification accepts is restored identically, whatever the target ignores, rejects or rewrites. */
import { hash } from 'node:crypto';
import { deflateRawSync, gunzipSync, gzipSync } from 'node:zlib';
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import type { HttpClientRequest, HttpClientResponse } from '../../../src/common/ports/http-client.ts';
import { encodeComponent } from '../../../src/common/s3-client/signing.ts';
import { REPLICATION_PROBE_PREFIX } from '../../../src/documents/reserved-names.ts';
import { NO_PROTECTION, type ObjectMetadata, type Tags } from '../../../src/model/records/object-version.ts';
import { authorizeAsAdmin, authorizeRead, READ_CURRENT } from '../../../src/services/bucket-replication/replicator.ts';
import { S3Gateway } from '../../support/s3-gateway.ts';

type Headers = Record<string, string>;

interface Quirks {
  /** Returns the headers to store, or the status with which to reject them. */
  readonly store?: (headers: Headers) => Headers | number;
  readonly normalize?: (key: string) => string;
  readonly taggingStatus?: number;
  readonly decompresses?: boolean;
  readonly hasDirectories?: boolean;
  readonly forbidsDeletes?: boolean;
  /** Returns a status with which the request fails. */
  readonly fail?: (request: HttpClientRequest) => number | null;
  readonly failureCode?: string;
}

interface Sample extends Partial<ObjectMetadata> {
  readonly tags?: Tags;
}

const DESTINATION = { target: 'offsite', bucket: 'copy' };
const RULE = { id: '', isEnabled: true, prefix: '', priority: 0, replicatesDeletes: true, sinceMs: null };
const CARRIED = 'x-amz-meta-dht-carried';
const TAGGED: Sample = {
  tags: [
    ['a b', 'c+é'],
    ['z', ''],
  ],
};
const GZIP: Sample = { headers: { 'content-encoding': 'gzip' } };
const SAMPLES: Record<string, Sample> = {
  plain: {},
  tagged: TAGGED,
  gzip: GZIP,
  headers: {
    contentType: 'Text/HTML;  q=1',
    headers: { 'cache-control': 'x', 'content-language': 'de', expires: '0', 'website-redirect-location': '/a' },
  },
  metadata: {
    user: [
      ['a', 'b'],
      ['c_d', 'e'],
      ['empty', ''],
      ['latin1', '\xe9'],
      ['spaces', 'a  b'],
      ['word', '=?UTF-8?B?6Q==?='],
    ],
  },
  reserved: {
    user: [
      ['dht-carried', 'a'],
      ['dht-expires', 'b'],
      ['dht-source', 'c'],
    ],
  },
};

const rewrite = (change: (name: string, value: string) => [string, string] | null): Quirks => ({
  store: (headers) =>
    Object.fromEntries(Object.entries(headers).flatMap((entry) => [change(...entry)].filter((kept) => kept !== null))),
});
const reject = (status: number, pattern: RegExp): Quirks => ({
  store: (headers) => (Object.entries(headers).some((entry) => pattern.test(entry.join(':'))) ? status : headers),
});
const IGNORES_TAGS = {
  ...rewrite((name, value) => (name === 'x-amz-tagging' ? null : [name, value])),
  taggingStatus: 501,
};

class LossyTarget {
  readonly objects = new Map<string, { readonly headers: Headers; readonly body: Buffer }>();
  /** The keys of all PutObject requests. */
  readonly writes: string[] = [];
  quirks: Quirks = {};

  handle(request: HttpClientRequest): HttpClientResponse {
    const { pathname, searchParams: query } = new URL(request.url);
    const sentKey = decodeURIComponent(pathname.slice('/copy/'.length));
    const key = this.quirks.normalize?.(sentKey) ?? sentKey;
    const status = this.quirks.fail?.(request) ?? null;
    if (status !== null) return respond(status, `<Error><Code>${this.quirks.failureCode ?? ''}</Code></Error>`);
    if (pathname === '/') return respond(200, '<ListAllMyBucketsResult/>');
    // Also the response to GetBucketReplication.
    if (key === '') return this.#list(query.get('prefix') ?? '');
    if (query.has('uploads')) return respond(200, '<InitiateMultipartUploadResult/>');
    if (query.has('uploadId')) return respond(204);
    if (request.method === 'PUT') return this.#put(key, request);
    if (request.method !== 'DELETE') return this.#get(key, query.has('tagging'), request);
    if (this.quirks.forbidsDeletes === true) return respond(403, '<Error><Code>AccessDenied</Code></Error>');
    this.objects.delete(key);
    return respond(204);
  }

  #list(prefix: string): HttpClientResponse {
    const keys = [...this.objects.keys()].filter((key) => key.startsWith(prefix)).sort();
    const contents = keys.map((key) => `<Contents><Key>${key}</Key></Contents>`);
    return respond(200, `<ListBucketResult>${contents.join('')}</ListBucketResult>`);
  }

  #put(key: string, { headers, body }: HttpClientRequest): HttpClientResponse {
    this.writes.push(key);
    const sent = Object.fromEntries(
      Object.entries(headers).filter(([name]) => !/^(host|auth|content-(md5|length)|x-amz-(date|content))/.test(name)),
    );
    const metadata = Object.entries(sent).filter(([name]) => name.startsWith('x-amz-meta-'));
    const stored = metadata.flat().join('').length > 2048 ? 400 : (this.quirks.store?.(sent) ?? sent);
    if (typeof stored === 'number') return respond(stored, '<Error><Code>InvalidArgument</Code></Error>');
    if (this.quirks.hasDirectories === true) this.objects.delete(key.replace(/\/[^/]*$/, ''));
    this.objects.set(key, { headers: stored, body: Buffer.from(body ?? []) });
    return respond(200, '', { etag: 'new' });
  }

  #get(key: string, isTagging: boolean, request: HttpClientRequest): HttpClientResponse {
    const { hasDirectories = false, decompresses = false, taggingStatus = 200 } = this.quirks;
    const object = this.objects.get(key);
    const isDirectory =
      hasDirectories && key.endsWith('/') && this.objects.keys().some((other) => other.startsWith(key));
    if (object === undefined) return respond(isDirectory ? 200 : 404);
    const { 'x-amz-tagging': tagging, ...headers } = object.headers;
    const tags = [...new URLSearchParams(tagging)].map(
      ([name, value]) => `<Tag><Key>${name}</Key><Value>${value}</Value></Tag>`,
    );
    if (isTagging) return respond(taggingStatus, `<Tagging><TagSet>${tags.join('')}</TagSet></Tagging>`);
    const { 'content-encoding': encoding, ...others } = headers;
    const isDecompressed = decompresses && encoding === 'gzip' && !('accept-encoding' in request.headers);
    const body = request.method === 'HEAD' ? '' : isDecompressed ? gunzipSync(object.body) : object.body;
    if (isDecompressed) return respond(200, body, { ...others, etag: 'W/"a"' });
    return respond(200, body, {
      ...headers,
      etag: hash('md5', object.body),
      'content-length': String(object.body.length),
    });
  }
}

let gateway: S3Gateway;
let target: LossyTarget;

/** Returns text that does not compress. */
function generateNoise(length: number, seed = 0): string {
  return hash('shake128', `${seed}`, { outputLength: length, outputEncoding: 'base64' }).slice(0, length);
}

function respond(status: number, body: string | Buffer = '', headers: Headers = {}): HttpClientResponse {
  return { status, headers: new Map(Object.entries(headers)), body: Buffer.from(body) };
}

async function configure(): Promise<void> {
  const config = { role: '', destination: DESTINATION, rules: [RULE], configuredMs: 0 };
  await gateway.replication.configure(await gateway.store.buckets.get('data'), config);
  await gateway.replication.resync.runIfDue('data');
  expect(await gateway.store.jobs.runDueWork()).toBe(0);
}

async function start(quirks: Quirks): Promise<void> {
  target = new LossyTarget();
  target.quirks = quirks;
  gateway = await S3Gateway.start({ send: (request) => Promise.resolve(target.handle(request)) });
  for (const name of ['data', 'restored']) await gateway.send('PUT', `/${name}`);
  const connection = { endpoint: 'http://target', region: 'a', key: { id: 'id', secret: 'secret' } };
  await gateway.replication.targets.add('offsite', connection, false);
  await configure();
}

async function replicate(samples: Record<string, Sample>): Promise<void> {
  await put(samples);
  expect(await gateway.store.jobs.runDueWork()).toBe(0);
}

async function put(samples: Record<string, Sample>): Promise<void> {
  const bucket = await gateway.store.buckets.get('data');
  for (const [key, { tags = [], ...metadata }] of Object.entries(samples))
    await gateway.store.objects.put(authorizeAsAdmin(bucket, 's3:PutObject', key), {
      metadata: { contentType: 'text/plain', user: [], headers: {}, ...metadata },
      protection: { ...NO_PROTECTION, tags },
      encryption: null,
      body: { data: gzipSync(key), checksumAlgorithm: null },
    });
}

async function verify(): Promise<string[]> {
  const { differences } = await gateway.replication.verify('data', null);
  const { differences: extra } = await gateway.replication.verify('data', 'target:');
  return [...differences, ...extra].map(({ kind, key }) => `${kind} ${key}`);
}

async function restore(): Promise<{ keys: string[]; gaps: string[]; warnings: string[] }> {
  return await gateway.replication.restore('restored', DESTINATION, async (steps) => {
    const { missing, reports = [] } = await steps.listMissing(null);
    const keys = missing.map(({ key }) => key);
    const results = await Promise.all(keys.map((key) => steps.step(key)));
    const gaps = reports.flatMap((report) => report.gaps.map(({ key }) => key)).sort();
    return { keys, gaps, warnings: results.flatMap(({ warning }) => warning ?? []) };
  });
}

async function read(name: string, key: string): Promise<object> {
  const found = await gateway.store.reader.get(authorizeRead(await gateway.store.buckets.get(name), key), READ_CURRENT);
  if (found.kind !== 'found') throw new Error(`${name}/${key} does not exist.`);
  const { metadata, protection, content } = found.version;
  return { ...metadata, user: new Map(metadata.user), tags: protection.tags, etag: content.etag };
}

async function expectExactRestore(keys: readonly string[]): Promise<void> {
  expect(await verify()).toEqual([]);
  expect(await restore()).toEqual({ keys: keys.toSorted(), gaps: [], warnings: [] });
  for (const key of keys) expect(await read('restored', key)).toEqual(await read('data', key));
}

/** Applies the rules again, which repairs every copy that differs. Returns the keys that were uploaded. */
async function repair(): Promise<string[]> {
  target.writes.length = 0;
  await configure();
  return target.writes.filter((key) => !key.startsWith('.dht-'));
}

afterEach(() => gateway.stop());

describe('what the verification accepts is restored identically (I49)', () => {
  test.each<[string, Quirks, boolean]>([
    ['ignores tags', IGNORES_TAGS, true],
    ['rejects tags', reject(501, /^x-amz-tagging/), true],
    ['forbids reading tags', { taggingStatus: 403 }, true],
    ['decompresses gzip', { decompresses: true }, true],
    ['adds headers', { store: (headers) => ({ 'cache-control': 'private', ...headers, expires: 'now' }) }, true],
    [
      'changes the case of types',
      rewrite((name, value) => [name, name === 'content-type' ? value.toLowerCase() : value]),
      true,
    ],
    ['changes metadata', rewrite((name, value) => (value === '' ? null : [name.replace('_', '-'), value])), true],
    ['rejects repeated spaces', reject(403, / {2}/), false],
    ['rejects a value that no probe has', reject(400, /^cache-control:x$/), false],
    ['changes a value that no probe has', rewrite((name, value) => [name, value === 'de' ? 'DE' : value]), false],
  ])('from a target that %s', async (_name, quirks, isForeseen) => {
    await start(quirks);
    await replicate(SAMPLES);
    expect(target.writes.filter((key) => key in SAMPLES).length === Object.keys(SAMPLES).length).toBe(isForeseen);
    expect(await repair()).toEqual([]);
    await expectExactRestore(Object.keys(SAMPLES));
  });

  test('a target that preserves everything gets it natively, and keeps no probe', async () => {
    await start({});
    await replicate(SAMPLES);
    expect([...target.objects].filter(([, { headers }]) => CARRIED in headers).map(([key]) => key)).toEqual([
      'reserved',
    ]);
    expect([...target.objects.keys()].sort()).toEqual(Object.keys(SAMPLES).sort());
    await expectExactRestore(Object.keys(SAMPLES));
  });

  test('what does not fit is reported, its data is restored, and it is not uploaded again', async () => {
    await start(IGNORES_TAGS);
    const tags = Array.from({ length: 10 }, (_, index) => [`t${index}`, generateNoise(256, index)] as const);
    await replicate({ large: { ...GZIP, tags } });
    expect(await restore()).toEqual({ keys: ['large'], gaps: ['large'], warnings: [expect.stringContaining('tags')] });
    expect(await read('restored', 'large')).toEqual({ ...(await read('data', 'large')), tags: [] });
    expect([await verify(), await repair()]).toEqual([['not-replicable large'], []]);
  });

  test.each(['XMinioAdminBucketQuotaExceeded', 'BadDigest'])('the error %s costs no metadata', async (failureCode) => {
    await start({});
    let failures = 0;
    target.quirks = {
      failureCode,
      fail: ({ method, url }) => (method === 'PUT' && url.endsWith('/a') && failures++ < 2 ? 400 : null),
    };
    const sample = { user: [['a', generateNoise(1_100)]] } as const;
    await put({ a: sample });
    await gateway.store.jobs.runDueWork();
    target.quirks = {};
    await repair();
    expect(Object.keys(target.objects.get('a')?.headers ?? {})).toContain('x-amz-meta-a');
    await expectExactRestore(['a']);
  });

  test('the copy of a copy has its current headers, and none of the entries that replication has added', async () => {
    await start({});
    const user = [
      ['a', 'b'],
      ['dht-expires', 'outdated'],
      ['dht-source', '01-02-03'],
    ] as const;
    await replicate({
      chained: { user, headers: { expires: '0' } },
      original: { user: [['a', 'b']], headers: { expires: '0' } },
    });
    expect([await verify(), (await restore()).gaps]).toEqual([[], []]);
    expect(await read('restored', 'chained')).toEqual({ ...(await read('data', 'original')), etag: expect.anything() });
  });

  test('a copy whose metadata was changed at the target is reported and replaced', async () => {
    await start({});
    await replicate({ a: { user: [['a', 'b']] } });
    delete target.objects.get('a')?.headers['x-amz-meta-a'];
    expect([await verify(), await repair()]).toEqual([['outdated a'], ['a']]);
    await expectExactRestore(['a']);
  });
});

describe('a restore of what another writer has stored at the target', () => {
  const encodeCarried = (fields: readonly (readonly [string, string])[]): string =>
    deflateRawSync(JSON.stringify({ fields, isPartial: false })).toString('base64url');

  async function restoreForged(fields: readonly (readonly [string, string])[]): Promise<string[]> {
    await start({});
    await replicate({ a: {} });
    Object.assign(target.objects.get('a')?.headers ?? {}, { [CARRIED]: encodeCarried(fields) });
    return (await restore()).warnings;
  }

  test.each<[string, string, [string, string][]]>([
    ['11 tags', 'tags', [['x-amz-tagging', [...'abcdefghijk'].join('&')]]],
    ['a repeated tag', 'tags', [['x-amz-tagging', 'a=1&a=2']]],
    ['a long tag', 'tags', [['x-amz-tagging', `a=${'b'.repeat(257)}`]]],
    ['a control character in a tag', 'tags', [['x-amz-tagging', 'a=%01']]],
    ['3 KB of metadata', 'user metadata', [...'abc'].map((name) => [`x-amz-meta-${name}`, 'a'.repeat(1_000)])],
    ['201 entries', 'user metadata', Array.from({ length: 201 }, (_, index) => [`x-amz-meta-${index}`, ''])],
  ])('returns the data without %s, which PutObject rejects', async (_name, subject, fields) => {
    expect(await restoreForged(fields)).toEqual([expect.stringContaining(`restored without its ${subject} (`)]);
    expect(await read('restored', 'a')).toEqual(await read('data', 'a'));
  });

  test('normalizes carried fields as HTTP does', async () => {
    expect(await restoreForged([['x-amz-meta-Name', ' a ']])).toEqual([]);
    expect(await read('restored', 'a')).toMatchObject({ user: new Map([['name', 'a']]) });
  });

  test("keeps a client's own reserved metadata, and does not decode it", async () => {
    await start({});
    const user = new Map([
      ['dht-carried', encodeCarried([['content-type', 'text/html']])],
      ['dht-expires', 'never'],
      ['dht-kms-key', 'mine'],
      ['dht-source', 'camera'],
    ]);
    const headers = Object.fromEntries([...user].map(([name, value]) => [`x-amz-meta-${name}`, value]));
    target.objects.set('a', { headers: { ...headers, 'content-type': 'text/plain' }, body: Buffer.from('data') });
    expect((await restore()).warnings).toEqual([]);
    expect(await read('restored', 'a')).toEqual({
      contentType: 'text/plain',
      user,
      headers: {},
      tags: [],
      etag: hash('md5', 'data'),
    });
  });
});

describe('keys', () => {
  test.each<[string, (key: string) => string]>([
    ['\u00e9//b', (key) => key.replace(/\/+/g, '/')],
    ['\u00e9\\b', (key) => key.replaceAll('\\', '/')],
    ['e\u0301/b', (key) => key.normalize()],
  ])('%s is never sent to a target that takes it for another key', async (alias, normalize) => {
    await start({ normalize });
    await replicate({ 'é/b': {} });
    await replicate({ [alias]: {} });
    expect(await verify()).toEqual([`not-replicable ${alias}`]);
    expect(await restore()).toEqual({ keys: ['é/b'], gaps: [alias], warnings: [] });
    await gateway.send('DELETE', `/data/${alias.split('/').map(encodeComponent).join('/')}`);
    expect(await gateway.store.jobs.runDueWork()).toBe(0);
    expect([await verify(), target.objects.get('é/b')?.body]).toEqual([[], gzipSync('é/b')]);
  });

  test('a target with directories gets no key that would destroy the copy of another', async () => {
    await start({ hasDirectories: true });
    await replicate({ a: {}, 'a/b': {}, 'c/': {}, 'c/d': {} });
    expect(await restore()).toEqual({ keys: ['a', 'c/d'], gaps: ['a/b', 'c/'], warnings: [] });
    await replicate({ c: {} });
    expect(await verify()).toEqual(['missing a/b', 'missing c', 'not-replicable c/']);
  });

  test('a target with directories gets no key that its listings would hide', async () => {
    await start({ hasDirectories: true });
    await replicate({ 'a.versions': {}, 'b.versions/c': {}, 'd/.uploads/e': {}, 'f.uploads/g': {} });
    expect(await restore()).toMatchObject({
      keys: ['a.versions', 'f.uploads/g'],
      gaps: ['b.versions/c', 'd/.uploads/e'],
    });
  });
});

describe('the probe', () => {
  const countProbes = (): number => target.writes.filter((key) => key.startsWith('.dht-probe-')).length;

  test('is ignored, and not repeated, if it cannot be deleted', async () => {
    await start({ forbidsDeletes: true });
    expect(countProbes()).toBe(2);
    await replicate({ a: TAGGED });
    await repair();
    expect(countProbes()).toBe(0);
    await expectExactRestore(['a']);
  });

  test('takes no server error for a loss', async () => {
    let failures = 0;
    await start({ fail: ({ url }) => (url.includes('?tagging') && failures++ === 0 ? 500 : null) });
    expect([failures, await gateway.replication.verify('data', null)]).toEqual([
      2,
      expect.not.objectContaining({ targetLosses: expect.anything() }),
    ]);
  });

  test('runs when it is first needed, but not during a hold', async () => {
    await start({ ...IGNORES_TAGS, normalize: (key) => key.replace(/\/+/g, '/') });
    const { documents, buckets } = gateway.store;
    await replicate({ 'a//b': {} });
    for (const name of await documents.listNames(REPLICATION_PROBE_PREFIX))
      await documents.remove(REPLICATION_PROBE_PREFIX + name, { kind: 'none' });
    target.writes.length = 0;
    const hold = jest.spyOn(buckets, 'isReplicationHeld').mockReturnValue(true);
    expect([await verify(), target.writes]).toEqual([['missing a//b'], []]);
    hold.mockRestore();
    await replicate({ c: TAGGED });
    expect((await gateway.replication.verify('data', null)).targetLosses).toEqual(['keys with "//"', 'tags']);
  });
});

describe('copies from before the probe', () => {
  /** Leaves what release 0.7.0 would have stored. */
  async function replicateNatively(): Promise<void> {
    await start({});
    await replicate({ plain: {}, gzip: GZIP, tagged: TAGGED });
    delete target.objects.get('tagged')?.headers['x-amz-tagging'];
    target.quirks = { ...IGNORES_TAGS, decompresses: true };
  }

  test('restore their stored bytes, with a warning if their tags are lost', async () => {
    await replicateNatively();
    expect((await restore()).warnings).toEqual([expect.stringContaining('without its tags')]);
    expect(await read('restored', 'gzip')).toEqual(await read('data', 'gzip'));
    expect(await read('restored', 'tagged')).toEqual({ ...(await read('data', 'tagged')), tags: [] });
  });

  test('fail to restore if the key may not read their tags', async () => {
    await replicateNatively();
    target.quirks = { taggingStatus: 403 };
    await expect(restore()).rejects.toThrow('status 403');
  });

  test('are not replaced by a copy with less metadata', async () => {
    await start({});
    await replicate({
      a: { ...TAGGED, user: [['a', generateNoise(1_936)]] },
    });
    delete target.objects.get('a')?.headers['x-amz-tagging'];
    target.quirks = IGNORES_TAGS;
    await repair();
    expect([await verify(), target.objects.get('a')?.headers['x-amz-meta-a']]).toEqual([
      ['outdated a'],
      expect.any(String),
    ]);
  });

  test('are replaced only if a restore would differ', async () => {
    await replicateNatively();
    expect([await verify(), await repair()]).toEqual([['outdated tagged'], ['tagged']]);
    await configure();
    await expectExactRestore(['gzip', 'plain', 'tagged']);
  });
});
