/** The rows of the comparison. Writes create new keys or new versions, and reads use the keys of earlier writes. */
import { hash, randomBytes } from 'node:crypto';
import { crc32 } from 'node:zlib';
import pMap from 'p-map';
import { MAX_BODY_HANDLES } from '../../../src/platform/runtime/network/connection-limits.ts';
import { WrongBodyError, type S3Client } from './s3-client.ts';
import { DELETE_KEYS, FOLDER_KEYS, PAGE_KEYS, scatter, STORED_BYTES, type StoredObjects } from './stored-objects.ts';

const KIB = 1024;
const MIB = 1024 * KIB;
const PART_BYTES = 8 * MIB;
const PART_CONCURRENCY = 4;
/** The aws-chunked chunk size of boto3 and the AWS CLI. */
const CHUNK_BYTES = MIB;
/** A measurement ends early after writing this much, which bounds disk use on fast machines. */
const MAX_WRITE_BYTES = 1024 * MIB;
const MAX_WRITES = 50_000;
/**
 * More objects than a dht node keeps open, so that each GET opens its file. This must not be a multiple of three, or
 * round-robin requests would send each node the same third of the objects.
 */
const UNCACHED_KEYS = 1.25 * MAX_BODY_HANDLES;
const SMALL_GET_WARM_UP = { min: 200, max: 20_000, timeFactor: 1.5 };
const VERSIONED_BUCKET = 'bench-versioned';
/** Enough that no key collects many versions, which would slow MinIO down: it keeps their metadata in one file. */
const VERSIONED_KEYS = 128;

/** An S3 feature that some systems lack. */
export type Feature = 'versioning' | 'sse-s3';

export interface Workload {
  readonly label: string;
  readonly concurrency: number;
  readonly requires?: Feature | undefined;
  /** The warm-up ends after `max` operations, or after `min` operations and `timeFactor` times the measuring time. */
  readonly warmUp: { readonly min: number; readonly max: number; readonly timeFactor: number };
  /** Defaults to `concurrency`. */
  readonly warmUpConcurrency?: number;
  readonly maxOperations: number;
  /** The number of objects or listing pages that the row cycles through. */
  readonly distinctReads?: number;
  /** Runs before the warm-up. */
  readonly prepare?: (session: Session) => Promise<unknown>;
  /** @param n - Counts from 0 through the warm-up and the measurement. */
  readonly operate: (session: Session, n: number) => Promise<unknown>;
  /** Runs after the measurement, for changes that no other row reads. */
  readonly verify?: (session: Session) => Promise<unknown>;
}

/** The state of one system in one round. */
export interface Session {
  readonly client: S3Client;
  readonly stored: StoredObjects;
  /** The numbers of the successfully written objects. */
  readonly written: Map<ObjectSet, number[]>;
}

interface ObjectSetOptions {
  readonly label: string;
  readonly bytes: number;
  readonly concurrency: number;
  /** The number of objects that reads cycle through. */
  readonly readKeys: number;
  readonly warmUpWrites: number;
  readonly requires?: Feature;
}

/** Objects are overlapping windows of one random buffer: this needs no copies, yet defeats deduplication. */
class ObjectSet {
  static readonly #STRIDE = 8;
  readonly options: ObjectSetOptions;
  readonly maxMeasuredWrites: number;
  readonly #count: number;
  readonly #pool: Buffer;

  constructor(options: ObjectSetOptions) {
    this.options = options;
    this.maxMeasuredWrites = Math.min(MAX_WRITES, MAX_WRITE_BYTES / options.bytes);
    this.#count = options.warmUpWrites + this.maxMeasuredWrites;
    this.#pool = randomBytes(options.bytes + this.#count * ObjectSet.#STRIDE);
  }

  getKey(n: number): string {
    return `${this.options.label.replaceAll(/\W+/g, '-')}/${n}`;
  }

  getBody(n: number): Buffer {
    return this.#pool.subarray(n * ObjectSet.#STRIDE, n * ObjectSet.#STRIDE + this.options.bytes);
  }

  mapBodies<T>(transform: (body: Buffer) => T): T[] {
    return Array.from({ length: this.#count }, (_, n) => transform(this.getBody(n)));
  }

  recordWrite({ written }: Session, n: number): void {
    const numbers = written.get(this) ?? [];
    if (numbers.length < this.options.readKeys) written.set(this, [...numbers, n]);
  }

  pickWritten({ written }: Session, n: number): number {
    const numbers = written.get(this) ?? [];
    return numbers[n % numbers.length] ?? 0;
  }
}

/**
 * Generates all bodies and checksums, which takes a few seconds.
 *
 * @param coldObjects - The number of stored objects, if the page cache is dropped before each measurement. Small GETs
 *   then read those, and a measurement ends before it would read an object or a page again.
 */
export function createWorkloads(coldObjects?: number): Workload[] {
  const storedCount = coldObjects ?? FOLDER_KEYS;
  const [small, single, medium, large, huge, multipart] = [
    new ObjectSet({ label: '4 KiB', bytes: 4 * KIB, concurrency: 64, readKeys: 200, warmUpWrites: 12_000 }),
    new ObjectSet({
      label: '64 KiB',
      bytes: 64 * KIB,
      concurrency: 1,
      readKeys: UNCACHED_KEYS,
      warmUpWrites: UNCACHED_KEYS,
    }),
    new ObjectSet({
      label: '256 KiB',
      bytes: 256 * KIB,
      concurrency: 16,
      readKeys: UNCACHED_KEYS,
      warmUpWrites: UNCACHED_KEYS,
    }),
    new ObjectSet({ label: '2 MiB', bytes: 2 * MIB, concurrency: 16, readKeys: 48, warmUpWrites: 100 }),
    new ObjectSet({ label: '64 MiB', bytes: 64 * MIB, concurrency: 4, readKeys: 4, warmUpWrites: 4 }),
    new ObjectSet({ label: 'Multipart 64 MiB', bytes: 64 * MIB, concurrency: 1, readKeys: 1, warmUpWrites: 2 }),
  ];
  const versions = new ObjectSet({ ...single.options, readKeys: VERSIONED_KEYS, requires: 'versioning' });
  const encrypted = new ObjectSet({ ...large.options, label: '2 MiB, SSE-S3', requires: 'sse-s3' });
  const workloads = [
    // The first rows also warm up the request path that all rows share, so they get more time.
    createPut(small, { isSigned: true, timeFactor: 2 }),
    coldObjects === undefined ? createGet(small, SMALL_GET_WARM_UP) : createStoredGet(storedCount),
    // One client would take up to half a minute to write the objects that the next row reads.
    { ...createPut(single, { isSigned: true, timeFactor: 0 }), warmUpConcurrency: 16 },
    createGet(single, { min: 200, max: 2000, timeFactor: 0.5 }),
    createVersionedPut(versions),
    createPut(medium, { isSigned: true, timeFactor: 1 }),
    createGet(medium, { min: 200, max: 2000, timeFactor: 0.75 }),
    createPut(large, { isSigned: false, timeFactor: 0.5 }),
    createGet(large, { min: 48, max: 200, timeFactor: 0.5 }),
    createPut(encrypted, { isSigned: false, timeFactor: 0.5 }),
    createGet(encrypted, { min: 48, max: 200, timeFactor: 0.5 }),
    createPut(huge, { isSigned: false, timeFactor: 0 }),
    createGet(huge, { min: 4, max: 4, timeFactor: 0 }),
    createMultipartUpload(multipart),
    createRangeGet(huge),
    createHead(storedCount),
    createListing(storedCount),
    // This comes last, because servers free the space in the background.
    createDeleteObjects(storedCount),
  ];
  if (coldObjects === undefined) return workloads;
  return workloads.map((workload) => ({
    ...workload,
    maxOperations: workload.distinctReads ?? workload.maxOperations,
  }));
}

function createStoredGet(storedCount: number): Workload {
  return {
    label: `GET ${STORED_BYTES / KIB} KiB`,
    concurrency: 64,
    warmUp: SMALL_GET_WARM_UP,
    maxOperations: Infinity,
    distinctReads: storedCount - 1,
    operate: ({ stored }, n) => stored.get(n),
  };
}

function createHead(storedCount: number): Workload {
  return {
    label: 'HEAD',
    concurrency: 64,
    warmUp: { min: 200, max: 5000, timeFactor: 0.5 },
    maxOperations: Infinity,
    distinctReads: storedCount - 1,
    operate: ({ stored }, n) => stored.head(n),
  };
}

function createListing(storedCount: number): Workload {
  return {
    label: `List ${PAGE_KEYS.toLocaleString('en-US')} keys`,
    concurrency: 4,
    warmUp: { min: 12, max: 100, timeFactor: 0.5 },
    maxOperations: Infinity,
    distinctReads: storedCount / PAGE_KEYS,
    operate: ({ stored }) => stored.listPage(),
  };
}

function createDeleteObjects(storedCount: number): Workload {
  const warmUpBatches = 6;
  return {
    label: `Delete ${DELETE_KEYS} keys`,
    concurrency: 4,
    warmUp: { min: warmUpBatches, max: warmUpBatches, timeFactor: 0 },
    maxOperations: storedCount / DELETE_KEYS - warmUpBatches,
    operate: ({ stored }, n) => stored.deleteBatch(n),
    verify: ({ stored }) => stored.verifyDeletions(),
  };
}

function describeWrites(objects: ObjectSet, timeFactor: number): Omit<Workload, 'label' | 'operate'> {
  const { concurrency, readKeys, warmUpWrites, requires } = objects.options;
  const warmUp = { min: readKeys, max: warmUpWrites, timeFactor };
  return { concurrency, requires, warmUp, maxOperations: objects.maxMeasuredWrites };
}

function createPut(objects: ObjectSet, options: { readonly isSigned: boolean; readonly timeFactor: number }): Workload {
  const hashes = objects.mapBodies((body) => (options.isSigned ? hash('sha256', body) : 'UNSIGNED-PAYLOAD'));
  const isEncrypted = objects.options.requires === 'sse-s3';
  return {
    label: `PUT ${objects.options.label}`,
    ...describeWrites(objects, options.timeFactor),
    operate: async (session, n) => {
      const key = objects.getKey(n);
      const headers = {
        'x-amz-content-sha256': hashes[n] ?? '',
        ...(isEncrypted && { 'x-amz-server-side-encryption': 'AES256' }),
      };
      const { encryption } = await session.client.send({ method: 'PUT', key, headers, body: objects.getBody(n) });
      if (isEncrypted && encryption !== 'AES256') throw new WrongBodyError(`PUT ${key} was not encrypted`);
      objects.recordWrite(session, n);
    },
  };
}

/** The warm-up creates the keys, so every measured write makes a version noncurrent. */
function createVersionedPut(objects: ObjectSet): Workload {
  const hashes = objects.mapBodies((body) => hash('sha256', body));
  const bucket = VERSIONED_BUCKET;
  return {
    label: `Versioned PUT ${objects.options.label}`,
    ...describeWrites(objects, 0.5),
    warmUpConcurrency: 16,
    prepare: async ({ client }) => {
      const body = Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');
      await client.send({ method: 'PUT', bucket, key: '' });
      await client.send({ method: 'PUT', bucket, key: '', query: 'versioning=', body });
    },
    operate: async ({ client }, n) => {
      const key = objects.getKey(n % VERSIONED_KEYS);
      const headers = { 'x-amz-content-sha256': hashes[n] ?? '' };
      const { versionId } = await client.send({ method: 'PUT', bucket, key, headers, body: objects.getBody(n) });
      if (versionId === 'null') throw new WrongBodyError(`PUT ${key} created no version`);
    },
  };
}

function createGet(objects: ObjectSet, warmUp: Workload['warmUp']): Workload {
  const { label, concurrency, readKeys, requires } = objects.options;
  return {
    label: `GET ${label}`,
    concurrency,
    requires,
    warmUp,
    maxOperations: Infinity,
    distinctReads: readKeys,
    operate: (session, n) => getObject(session, objects, n),
  };
}

function getObject(session: Session, objects: ObjectSet, n: number): Promise<unknown> {
  const number = objects.pickWritten(session, n);
  return session.client.send({ method: 'GET', key: objects.getKey(number), expected: objects.getBody(number) });
}

function createRangeGet(objects: ObjectSet): Workload {
  const rangeBytes = 4 * KIB;
  return {
    label: 'Range GET 4 KiB',
    concurrency: 16,
    warmUp: { min: 16, max: 5000, timeFactor: 0.75 },
    maxOperations: Infinity,
    operate: (session, n) => {
      const number = objects.pickWritten(session, n);
      const start = rangeBytes * scatter(n, objects.options.bytes / rangeBytes);
      return session.client.send({
        method: 'GET',
        key: objects.getKey(number),
        headers: { range: `bytes=${start}-${start + rangeBytes - 1}` },
        expected: objects.getBody(number).subarray(start, start + rangeBytes),
      });
    },
  };
}

interface Part {
  readonly checksum: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Buffer[];
}

function createMultipartUpload(objects: ObjectSet): Workload {
  const uploads = objects.mapBodies((body) => split(body, PART_BYTES).map(encodePart));
  return {
    label: objects.options.label,
    ...describeWrites(objects, 0.5),
    operate: async (session, n) => {
      await uploadParts(session.client, objects.getKey(n), uploads[n] ?? []);
      objects.recordWrite(session, n);
    },
    verify: (session) => getObject(session, objects, 0),
  };
}

async function uploadParts(client: S3Client, key: string, parts: readonly Part[]): Promise<void> {
  const algorithm = { 'x-amz-checksum-algorithm': 'CRC32' };
  const { text } = await client.send({ method: 'POST', key, query: 'uploads=', headers: algorithm });
  const query = `uploadId=${encodeURIComponent(/<UploadId>([^<]+)/.exec(text)?.[1] ?? '')}`;
  const uploadPart = async ({ checksum, headers, body }: Part, i: number): Promise<string> => {
    const { etag } = await client.send({ method: 'PUT', key, query: `partNumber=${i + 1}&${query}`, headers, body });
    const fields = `<PartNumber>${i + 1}</PartNumber><ETag>${etag}</ETag><ChecksumCRC32>${checksum}</ChecksumCRC32>`;
    return `<Part>${fields}</Part>`;
  };
  const elements = await pMap(parts, uploadPart, { concurrency: PART_CONCURRENCY });
  const body = Buffer.from(`<CompleteMultipartUpload>${elements.join('')}</CompleteMultipartUpload>`);
  await client.send({ method: 'POST', key, query, body });
}

/** Frames a part as aws-chunked with a trailing CRC32, the default of the AWS SDKs. */
function encodePart(data: Buffer): Part {
  const checksum = Buffer.from(crc32(data).toString(16).padStart(8, '0'), 'hex').toString('base64');
  const frame = (chunk: Buffer): Buffer[] => [
    Buffer.from(`${chunk.length.toString(16)}\r\n`),
    chunk,
    Buffer.from('\r\n'),
  ];
  const body = [
    ...split(data, CHUNK_BYTES).flatMap(frame),
    Buffer.from(`0\r\nx-amz-checksum-crc32:${checksum}\r\n\r\n`),
  ];
  const headers = {
    'content-encoding': 'aws-chunked',
    'content-length': String(body.reduce((sum, chunk) => sum + chunk.length, 0)),
    'x-amz-content-sha256': 'STREAMING-UNSIGNED-PAYLOAD-TRAILER',
    'x-amz-decoded-content-length': String(data.length),
    'x-amz-sdk-checksum-algorithm': 'CRC32',
    'x-amz-trailer': 'x-amz-checksum-crc32',
  };
  return { checksum, headers, body };
}

function split(data: Buffer, bytes: number): Buffer[] {
  return Array.from({ length: Math.ceil(data.length / bytes) }, (_, i) => data.subarray(i * bytes, (i + 1) * bytes));
}
