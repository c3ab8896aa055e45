/** Writes, overwrites and deletes objects, and remembers what the node has acknowledged. */
import assert from 'node:assert/strict';
import { hash, randomBytes, randomInt } from 'node:crypto';
import * as s3 from '@aws-sdk/client-s3';
import pMap from 'p-map';

/** The MD5 of an object, or null if it does not exist. */
type Digest = string | null;

const Bucket = 'power-cuts';
const KEY_COUNT = 400;
/** Long keys make the index span several files. */
const KEY_BYTES = 700;
const WRITERS = 8;
const MAX_SMALL_BYTES = 4096;
/** Too large for the log, so it gets a body file. */
const LARGE_BYTES = 300_000;

export class Workload {
  acknowledged = 0;
  readonly #client: s3.S3Client;
  readonly #keys = Array.from({ length: KEY_COUNT }, () => randomBytes(KEY_BYTES / 2).toString('hex'));
  /** What a read may return: the last acknowledged state, and that of a request in flight. */
  readonly #allowed = new Map<string, readonly Digest[]>();

  constructor(client: s3.S3Client) {
    this.#client = client;
  }

  async createBucket(): Promise<void> {
    await this.#client.send(new s3.CreateBucketCommand({ Bucket }));
  }

  /** Writes until a request fails, and returns its error. */
  async writeUntilFailure(): Promise<unknown> {
    const errors: unknown[] = [];
    const write = async (writer: number): Promise<void> => {
      while (errors.length === 0)
        await this.#change(this.#keys[WRITERS * randomInt(KEY_COUNT / WRITERS) + writer] ?? '');
    };
    await Promise.all(
      Array.from({ length: WRITERS }, (_, i) => write(i).catch((error: unknown) => errors.push(error))),
    );
    return errors[0];
  }

  /** Checks GET for every key, and the listing. Returns the number of objects. */
  async verify(): Promise<number> {
    const expected: string[] = [];
    const check = async (key: string): Promise<void> => {
      const [digest, allowed] = [await this.#read(key), this.#allowed.get(key) ?? [null]];
      assert(allowed.includes(digest), `GET ${key} returned ${digest} instead of one of ${JSON.stringify(allowed)}.`);
      this.#allowed.set(key, [digest]);
      if (digest !== null) expected.push(`${key} "${digest}"`);
    };
    await pMap(this.#keys, check, { concurrency: WRITERS });
    const listed: string[] = [];
    for await (const { Contents = [] } of s3.paginateListObjectsV2({ client: this.#client, pageSize: 200 }, { Bucket }))
      listed.push(...Contents.map(({ Key, ETag }) => `${Key} ${ETag}`));
    assert.deepEqual(listed, expected.sort());
    return listed.length;
  }

  async #change(Key: string): Promise<void> {
    const roll = randomInt(100);
    const Body = roll < 20 ? null : randomBytes(roll < 25 ? LARGE_BYTES : randomInt(MAX_SMALL_BYTES));
    const digest = Body && hash('md5', Body);
    this.#allowed.set(Key, [...(this.#allowed.get(Key) ?? [null]), digest]);
    if (Body === null) await this.#client.send(new s3.DeleteObjectCommand({ Bucket, Key }));
    else await this.#client.send(new s3.PutObjectCommand({ Bucket, Key, Body }));
    this.#allowed.set(Key, [digest]);
    this.acknowledged++;
  }

  async #read(Key: string): Promise<Digest> {
    try {
      const { Body } = await this.#client.send(new s3.GetObjectCommand({ Bucket, Key }));
      return hash('md5', (await Body?.transformToByteArray()) ?? '');
    } catch (error) {
      if (error instanceof s3.NoSuchKey) return null;
      throw error;
    }
  }
}
