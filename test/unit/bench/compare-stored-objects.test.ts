import { hash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { WrongBodyError, type S3Request, type S3Response } from '../../bench/compare/s3-client.ts';
import { StoredObjects } from '../../bench/compare/stored-objects.ts';

/** A bucket in memory. A continuation token is the number of keys that have been listed. */
class FakeBucket {
  readonly objects = new Map<string, Buffer>();
  readonly listedKeys: string[] = [];
  corrupt = (response: S3Response): S3Response => response;

  send(request: S3Request): Promise<S3Response> {
    const response = { etag: '', versionId: 'null', contentLength: 0, text: '', ...this.#respond(request) };
    return Promise.resolve(this.corrupt(response));
  }

  #respond({ method, key, query, body }: S3Request): Partial<S3Response> {
    const bytes = Buffer.isBuffer(body) ? body : (this.objects.get(key) ?? Buffer.alloc(0));
    if (method === 'PUT') this.objects.set(key, bytes);
    if (key !== '') return { etag: `"${hash('md5', bytes)}"`, contentLength: bytes.length };
    if (method === 'GET') return { text: this.#list(new URLSearchParams(query)) };
    for (const [name] of bytes.toString().matchAll(/stored[^<]+/g)) this.objects.delete(name);
    return { text: bytes.toString() };
  }

  #list(query: URLSearchParams): string {
    const start = Number(query.get('continuation-token'));
    const keys = [...this.objects.keys()].filter((key) => key.startsWith(query.get('prefix') ?? '')).sort();
    const page = keys.slice(start, start + 1000);
    this.listedKeys.push(...page);
    const token = start + 1000 < keys.length ? `<NextContinuationToken>${start + 1000}</NextContinuationToken>` : '';
    return page.map((key) => `<Key>${key}</Key>`).join('') + token;
  }
}

async function fill(count: number): Promise<[FakeBucket, StoredObjects]> {
  const bucket = new FakeBucket();
  const stored = new StoredObjects(bucket, count);
  await stored.fill(() => undefined);
  return [bucket, stored];
}

test('listings and deletions cover every object once, also in a partial folder', async () => {
  const [bucket, stored] = await fill(4000);
  for (let page = 0; page < 4; page++) await stored.listPage();
  expect(new Set(bucket.listedKeys).size).toBe(4000);
  for (let batch = 0; batch < 40; batch++) await stored.deleteBatch(batch);
  expect(bucket.objects.size).toBe(0);
});

test.each<[string, 'head' | 'listPage' | 'deleteBatch', (response: S3Response) => Partial<S3Response>]>([
  ['another ETag', 'head', () => ({ etag: '"0"' })],
  ['another size', 'head', () => ({ contentLength: 1 })],
  ['another key', 'listPage', ({ text }) => ({ text: text.replace('/1500', '/1501') })],
  ['no continuation token', 'listPage', ({ text }) => ({ text: text.replace(/<Next.*/, '') })],
  ['a missing key', 'deleteBatch', ({ text }) => ({ text: text.replace('<Key>', '') })],
])('rejects %s in %s', async (_, operation, change) => {
  const [bucket, stored] = await fill(3000);
  await stored[operation](0);
  bucket.corrupt = (response) => ({ ...response, ...change(response) });
  await expect(stored[operation](1)).rejects.toThrow(WrongBodyError);
});

test('rejects a deleted key that is still listed', async () => {
  const [bucket, stored] = await fill(3000);
  await stored.deleteBatch(0);
  await stored.verifyDeletions();
  bucket.objects.set('stored/0/0099', Buffer.alloc(0));
  await expect(stored.verifyDeletions()).rejects.toThrow(WrongBodyError);
});
