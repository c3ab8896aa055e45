/** The rows that write, read or copy an object with one request. */
import { hash } from 'node:crypto';
import { BUCKET, WrongBodyError } from '../s3-client.ts';
import { scatter } from '../stored-objects.ts';
import { encodeWithSignatures, type Payload } from './aws-chunked.ts';
import type { ObjectSet } from './object-set.ts';
import { KIB, type Workload } from './workload.ts';

const MAX_SIGNED_BYTES = 256 * KIB;
const RANGE_BYTES = 4 * KIB;
const VERSIONED_BUCKET = 'bench-versioned';
const FIRST_REQUESTS = 2000;

function encodePlain(body: Buffer): Payload {
  const digest = body.length <= MAX_SIGNED_BYTES ? hash('sha256', body) : 'UNSIGNED-PAYLOAD';
  return { headers: { 'x-amz-content-sha256': digest }, body };
}

export function createPut(objects: ObjectSet, timeFactor: number, encode = encodePlain): Workload {
  const { id, label, requires } = objects.options;
  const [isEncrypted, isV1] = [requires === 'sse-s3', requires === 'v1'];
  const getPayloads = objects.mapBodiesLazily(isV1 ? (body): Payload => ({ headers: {}, body }) : encode);
  return {
    id: `put-${id}`,
    label: `PUT ${label}`,
    ...objects.describeWrites(timeFactor),
    prepare: getPayloads,
    operate: async ({ client }, n) => {
      const [key, payload] = [objects.getKey(n), getPayloads()[n]];
      const headers = { ...payload?.headers, ...(isEncrypted && { 'x-amz-server-side-encryption': 'AES256' }) };
      const { encryption } = await client.send({ method: 'PUT', key, ...payload, headers, isV1 });
      if (isEncrypted && encryption !== 'AES256') throw new WrongBodyError(`PUT ${key} was not encrypted`);
    },
  };
}

/** Sends signed chunks, as mc does over HTTP. */
export function createChunkedPut(objects: ObjectSet): Workload {
  return createPut(objects, 1, encodeWithSignatures);
}

/** The warm-up creates the keys, so every measured write makes a version noncurrent. */
export function createVersionedPut(objects: ObjectSet): Workload {
  const { id, label, readKeys } = objects.options;
  const getPayloads = objects.mapBodiesLazily(encodePlain);
  const bucket = VERSIONED_BUCKET;
  return {
    id: `put-${id}`,
    label: `Versioned PUT ${label}`,
    ...objects.describeWrites(0.5),
    warmUpConcurrency: 16,
    prepare: async ({ client }) => {
      getPayloads();
      const body = Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');
      await client.send({ method: 'PUT', bucket, key: '' });
      await client.send({ method: 'PUT', bucket, key: '', query: 'versioning=', body });
    },
    operate: async ({ client }, n) => {
      const key = objects.getKey(n % readKeys);
      const { versionId } = await client.send({ method: 'PUT', bucket, key, ...getPayloads()[n] });
      if (versionId === 'null') throw new WrongBodyError(`PUT ${key} created no version`);
    },
    verify: ({ client }, n) => client.send({ ...objects.buildGet(n), bucket, key: objects.getKey(n % readKeys) }),
  };
}

export function createGet(objects: ObjectSet, writer: Workload, warmUp: Workload['warmUp']): Workload {
  const { id, label, concurrency, readKeys, requires } = objects.options;
  return {
    id: `get-${id}`,
    label: `GET ${label}`,
    concurrency,
    requires,
    writer,
    warmUp,
    maxOperations: Infinity,
    distinctReads: readKeys,
    operate: ({ client }, n) => client.send(objects.buildGet(n % readKeys)),
  };
}

export function createRangeGet(objects: ObjectSet, writer: Workload, label: string): Workload {
  const { id, bytes, readKeys } = objects.options;
  return {
    id: `range-${id}`,
    label,
    concurrency: 16,
    writer,
    warmUp: { min: 16, max: 5000, timeFactor: 0.75 },
    maxOperations: Infinity,
    operate: ({ client }, n) => {
      const start = RANGE_BYTES * scatter(n, Math.floor(bytes / RANGE_BYTES));
      return client.send({
        method: 'GET',
        key: objects.getKey(n % readKeys),
        headers: { range: `bytes=${start}-${start + RANGE_BYTES - 1}` },
        expected: objects.getBody(n % readKeys).subarray(start, start + RANGE_BYTES),
      });
    },
  };
}

export function createCopy(objects: ObjectSet, writer: Workload): Workload {
  const { id, label, concurrency, readKeys, warmUpWrites } = objects.options;
  const getKey = (n: number): string => `copies/${objects.getKey(n)}`;
  return {
    id: `copy-${id}`,
    label: `CopyObject ${label}`,
    ...objects.describeWrites(1),
    writer,
    warmUp: { min: concurrency, max: warmUpWrites, timeFactor: 1 },
    operate: ({ client }, n) => {
      const headers = { 'x-amz-copy-source': `/${BUCKET}/${objects.getKey(n % readKeys)}` };
      return client.send({ method: 'PUT', key: getKey(n), headers });
    },
    verify: ({ client }, n) => client.send({ ...objects.buildGet(n % readKeys), key: getKey(n) }),
  };
}

/** Has no warm-up, so it shows the cost of code that is not yet optimized. Each PUT is followed by its GET. */
export function createFirstRequests(objects: ObjectSet): Workload {
  const { id, label, concurrency } = objects.options;
  const operations = FIRST_REQUESTS / 2;
  return {
    id,
    label: `First ${FIRST_REQUESTS.toLocaleString('en-US')} requests, ${label}`,
    concurrency,
    isFirst: true,
    warmUp: { min: 0, max: 0, timeFactor: 0 },
    minOperations: operations,
    maxOperations: operations,
    requestsPerOperation: 2,
    operate: async ({ client }, n) => {
      await client.send({ method: 'PUT', key: objects.getKey(n), ...encodePlain(objects.getBody(n)) });
      await client.send(objects.buildGet(n));
    },
  };
}
