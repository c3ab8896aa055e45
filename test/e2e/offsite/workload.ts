/** Writes objects of every kind, remembers what was acknowledged, and compares a bucket with that. */
import assert from 'node:assert/strict';
import { hash, randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import * as s3 from '@aws-sdk/client-s3';
import { isGapReportKey } from '../../../src/services/bucket-replication/gap-report.ts';

type Attributes = Omit<s3.CreateMultipartUploadRequest, 'Bucket' | 'Key'>;

interface Expected {
  readonly sha256: string;
  readonly attributes: Attributes;
}

export const BUCKET = 'photos';
export const KMS_KEY = 'vault';

const KEYS = [
  ...['plain', 'a b+c', 'ä/日本語/😀', '100%/%2F', 'a&b=c?d#e', '<x>"\'', 'back\\slash', '~!*()$,;:@', 'dots../.a'],
  ...[' space ', 'tab\tnew\nline', `long/${'x'.repeat(200)}/${'y'.repeat(200)}`],
];
const VARIANTS: readonly Attributes[] = [
  { ContentType: 'image/jpeg' },
  { ContentType: 'text/plain; charset=utf-8', ServerSideEncryption: 'AES256', Tagging: 'a%20b=c%2Bd&empty=' },
  { ContentType: 'a/b', ServerSideEncryption: 'aws:kms', SSEKMSKeyId: KMS_KEY, Metadata: { a: 'x  y', 'b_c.d': '1' } },
  {
    ContentType: 'text/html',
    CacheControl: 'max-age=60',
    ContentDisposition: 'attachment; filename="a b.html"',
    ContentEncoding: 'gzip',
    ContentLanguage: 'de',
    Expires: new Date('2040-01-01T00:00:00Z'),
    WebsiteRedirectLocation: '/other',
  },
  { ContentType: 'a/b', Metadata: { empty: '', word: '=?UTF-8?Q?=C3=A4?=' } },
];
const COMPARED = [
  ...['ContentType', 'CacheControl', 'ContentDisposition', 'ContentEncoding', 'ContentLanguage', 'Expires'],
  ...['WebsiteRedirectLocation', 'ServerSideEncryption', 'SSEKMSKeyId'],
] as (keyof Attributes & keyof s3.GetObjectOutput)[];
const SIZES = [0, 1, 5_000, 200_000];
const PART_BYTES = 5 * 2 ** 20;
const MAX_ATTEMPTS = 200;

export class Workload {
  readonly #clients: readonly s3.S3Client[];
  readonly #expected = new Map<string, Expected>();
  changeCount = 0;

  constructor(clients: readonly s3.S3Client[]) {
    this.#clients = clients;
  }

  get objectCount(): number {
    return this.#expected.size;
  }

  /** Writes each key, with each variant at least once, and one multipart object. */
  async fill(prefix: string): Promise<void> {
    await Promise.all(KEYS.map((key, i) => this.#write(prefix + key, i, SIZES[i % SIZES.length] ?? 0)));
    await this.#write(`${prefix}folder/`, 0, 0);
    await this.#write(`${prefix}multipart`, 2, 2 * PART_BYTES + 1);
  }

  /** Overwrites, tags and deletes random keys until `signal` aborts. */
  async churn(prefix: string, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const [key, choice] = [prefix + (KEYS[randomInt(KEYS.length)] ?? ''), randomInt(40)];
      const size = choice === 0 ? 2 * PART_BYTES + 1 : (SIZES[randomInt(SIZES.length)] ?? 0);
      if (choice >= 30) await this.delete(key);
      else if (choice >= 25) await this.#retag(key);
      else await this.#write(key, randomInt(VARIANTS.length), size);
      await sleep(100);
    }
  }

  async delete(Key: string): Promise<void> {
    await this.#retry((client) => client.send(new s3.DeleteObjectCommand({ Bucket: BUCKET, Key })));
    this.#expected.delete(Key);
  }

  /** Compares keys and bytes. For a restored bucket, also compares everything else that a restore promises. */
  async check(client: s3.S3Client, Bucket: string, kind: 'copy' | 'restored', Prefix = ''): Promise<void> {
    const { Contents = [] } = await client.send(new s3.ListObjectsV2Command({ Bucket, Prefix }));
    // A report of gaps stays until the next scheduled comparison, even if they have been closed.
    const keys = Contents.map(({ Key = '' }) => Key).filter((key) => kind !== 'copy' || !isGapReportKey(key));
    assert.deepEqual(keys.sort(), [...this.#expected.keys()].sort());
    for (const [Key, { sha256, attributes }] of this.#expected) {
      const object = await client.send(new s3.GetObjectCommand({ Bucket, Key }));
      assert.equal(hash('sha256', (await object.Body?.transformToByteArray()) ?? ''), sha256, Key);
      assert.equal(object.ServerSideEncryption !== undefined, attributes.ServerSideEncryption !== undefined, Key);
      if (kind === 'copy') continue;
      const { TagSet = [] } = await client.send(new s3.GetObjectTaggingCommand({ Bucket, Key }));
      assert.deepEqual(
        [
          Key,
          COMPARED.map((name) => object[name]),
          object.Metadata,
          TagSet.map((tag) => `${tag.Key}=${tag.Value}`).sort(),
        ],
        [
          Key,
          COMPARED.map((name) => attributes[name]),
          attributes.Metadata ?? {},
          [...new URLSearchParams(attributes.Tagging)].map((tag) => tag.join('=')),
        ],
      );
    }
  }

  async #retag(Key: string): Promise<void> {
    const expected = this.#expected.get(Key);
    if (expected === undefined) return;
    const Value = String(this.changeCount);
    const input = { Bucket: BUCKET, Key, Tagging: { TagSet: [{ Key: 'n', Value }] } };
    await this.#retry((client) => client.send(new s3.PutObjectTaggingCommand(input)));
    this.#expected.set(Key, { ...expected, attributes: { ...expected.attributes, Tagging: `n=${Value}` } });
  }

  async #write(Key: string, variant: number, size: number): Promise<void> {
    const [Body, attributes] = [randomBytes(size), VARIANTS[variant % VARIANTS.length] ?? {}];
    const input = { Bucket: BUCKET, Key, ...attributes };
    await this.#retry((client) =>
      size > PART_BYTES ? uploadParts(client, input, Body) : client.send(new s3.PutObjectCommand({ ...input, Body })),
    );
    this.#expected.set(Key, { sha256: hash('sha256', Body), attributes });
  }

  /** Repeats a change until a node acknowledges it, so that the expected state is never in doubt. */
  async #retry(send: (client: s3.S3Client) => Promise<unknown>): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        await send(this.#clients[randomInt(this.#clients.length)] as s3.S3Client);
        this.changeCount++;
        return;
      } catch (error) {
        if (attempt === MAX_ATTEMPTS) throw error;
        await sleep(100);
      }
    }
  }
}

export async function uploadParts(
  client: s3.S3Client,
  input: s3.CreateMultipartUploadRequest,
  bytes: Buffer,
): Promise<void> {
  const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand(input));
  const { Bucket, Key, SSECustomerAlgorithm, SSECustomerKey } = input;
  const upload = { Bucket, Key, UploadId, SSECustomerAlgorithm, SSECustomerKey };
  const Parts: s3.CompletedPart[] = [];
  for (let offset = 0; offset < bytes.length; offset += PART_BYTES) {
    const [PartNumber, Body] = [Parts.length + 1, bytes.subarray(offset, offset + PART_BYTES)];
    const { ETag } = await client.send(new s3.UploadPartCommand({ ...upload, PartNumber, Body }));
    Parts.push({ PartNumber, ETag });
  }
  await client.send(new s3.CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts } }));
}
