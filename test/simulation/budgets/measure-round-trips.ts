/** Counts the round trips between nodes that a client waits for, in a cluster where only the network takes time. */
import { hash } from 'node:crypto';
import pMap from 'p-map';
import type { ErasureCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import type { Registers } from '../../../src/common/domain/registers/register-update.ts';
import { toSeq } from '../../../src/model/records/seq.ts';
import { encodeRow } from '../../../src/model/records/record-codec.ts';
import { formatPartName } from '../../../src/model/uploads/upload-records.ts';
import { UploadRegisters } from '../../../src/model/uploads/upload-registers.ts';
import { runAtScale, type ScaleCluster } from '../scale/scale-cluster.ts';
import { SimGateway, type SimRequest } from './sim-gateway.ts';

/** Sends the requests that must come first, and returns the one to measure. */
type Prepare = (gateway: SimGateway, key: string, registers: Registers) => SimRequest | Promise<SimRequest>;

const ROUND_TRIP_MS = 10;
/** Lets the replicas outside the quorum finish. */
const SETTLE_MS = 5 * ROUND_TRIP_MS;
/** The lowest count is that of a request with warm connections and caches. */
const SAMPLES = 2;
const SMALL = Buffer.alloc(4 * 1024, 'budget');
const MEDIUM = Buffer.alloc(256 * 1024, 'budget');
const LARGE = Buffer.alloc(2 ** 20, 'budget');
const MIN_PART = Buffer.alloc(5 * 2 ** 20, 'budget');
const VERSIONING = Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');

function put(bucket: string, body: Buffer): Prepare {
  return (_, key) => ({ method: 'PUT', path: `/${bucket}/${key}`, body });
}

function afterPut(bucket: string, body: Buffer, method: 'GET' | 'PUT'): Prepare {
  return async (gateway, key) => {
    const path = `/${bucket}/${key}`;
    await gateway.send({ method: 'PUT', path, body });
    return { method, path, ...(method === 'PUT' && { body }) };
  };
}

function createUpload(bucket: string, key: string): SimRequest {
  return { method: 'POST', path: `/${bucket}/${key}`, query: 'uploads=' };
}

async function startUpload(gateway: SimGateway, bucket: string, key: string): Promise<string> {
  return /<UploadId>(\w+)</.exec(String(await gateway.send(createUpload(bucket, key))))?.[1] ?? '';
}

function formatCompletion(parts: readonly (readonly [number: number, etag: string])[]): Buffer {
  const nodes = parts.map(([number, etag]) => `<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag></Part>`);
  return Buffer.from(`<CompleteMultipartUpload>${nodes.join('')}</CompleteMultipartUpload>`);
}

/** Writes the parts' rows without their data, which a completion does not read. Checksums enlarge the manifest. */
export function completeManyParts(count: number): Prepare {
  return async (gateway, key, registers) => {
    // Opens the connections on which the manifest is uploaded.
    await gateway.send({ method: 'PUT', path: `/data/${key}`, body: MEDIUM });
    await gateway.send({ method: 'DELETE', path: `/data/${key}` });
    const upload = { name: `data/${key}`, id: await startUpload(gateway, 'data', key) };
    const rows = new UploadRegisters(registers, upload);
    const etag = hash('md5', SMALL);
    const part = { size: MIN_PART.length, etag, checksum: { algorithm: 'CRC32', value: 'AAAAAA==' }, modifiedMs: 0 };
    const numbers = Array.from({ length: count }, (_, i) => i + 1);
    const insert = (number: number): Promise<void> =>
      rows.insert(formatPartName(upload, { number, unique: '0'.repeat(16) }), (ballot) =>
        encodeRow({ ...part, seq: toSeq(ballot) }),
      );
    await pMap(numbers, insert, { concurrency: 100 });
    const body = formatCompletion(numbers.map((number) => [number, etag]));
    return { method: 'POST', path: `/${upload.name}`, query: `uploadId=${upload.id}`, body };
  };
}

function completeUpload(bucket: string, numbers: readonly number[]): Prepare {
  return async (gateway, key) => {
    const path = `/${bucket}/${key}`;
    const query = `uploadId=${await startUpload(gateway, bucket, key)}`;
    const parts: [number, string][] = [];
    for (const number of numbers) {
      const body = number === numbers.at(-1) ? SMALL : MIN_PART;
      await gateway.send({ method: 'PUT', path, query: `partNumber=${number}&${query}`, body });
      parts.push([number, hash('md5', body)]);
    }
    return { method: 'POST', path, query, body: formatCompletion(parts) };
  };
}

export const REQUESTS: Readonly<Record<string, Prepare>> = {
  'PUT 4K': put('data', SMALL),
  'PUT 256K': put('data', MEDIUM),
  'GET 4K': afterPut('data', SMALL, 'GET'),
  // With a code, a peer's 512 KiB take two round trips on the simulated connection, whose window is 256 KiB.
  'GET 1M': afterPut('data', LARGE, 'GET'),
  'GET 4K of 1M': async (...args) => ({
    ...(await afterPut('data', LARGE, 'GET')(...args)),
    headers: { range: 'bytes=600000-604095' },
  }),
  'Versioned PUT 4K, new key': put('versioned', SMALL),
  'Versioned PUT 4K, overwrite': afterPut('versioned', SMALL, 'PUT'),
  'Versioned PUT 256K, new key': put('versioned', MEDIUM),
  'Versioned PUT 256K, overwrite': afterPut('versioned', MEDIUM, 'PUT'),
  CreateMultipartUpload: (_, key) => createUpload('data', key),
  'CompleteMultipartUpload, 1 part': completeUpload('data', [1]),
  'CompleteMultipartUpload, 1 part, versioned': completeUpload('versioned', [1]),
  'CompleteMultipartUpload, 2 partitions': completeUpload('data', [1, 17]),
};

/** Returns the sequential round trips by request. */
export function measureRoundTrips(
  nodeCount: number,
  code: ErasureCode | null,
  requests = REQUESTS,
): Promise<Map<string, number>> {
  const steps = async (cluster: ScaleCluster): Promise<Map<string, number>> => {
    const { clock } = cluster.sim;
    const gateway = new SimGateway(cluster.getNode(0).services);
    cluster.network.setFaults({ latencyMinMs: ROUND_TRIP_MS / 2, latencyMaxMs: ROUND_TRIP_MS / 2 });
    for (const path of ['/data', '/versioned']) await gateway.send({ method: 'PUT', path });
    await gateway.send({ method: 'PUT', path: '/versioned', query: 'versioning=', body: VERSIONING });
    const counts = new Map<string, number>();
    for (const [row, [label, prepare]] of Object.entries(requests).entries())
      for (let sample = 0; sample < SAMPLES; sample++) {
        const request = await prepare(gateway, `${row}-${sample}`, cluster.getNode(0).node.objects);
        await clock.sleep(SETTLE_MS);
        const startMs = clock.monotonicNow();
        const response = await gateway.send(request);
        const count = Math.round((clock.monotonicNow() - startMs) / ROUND_TRIP_MS);
        if (response.includes('<Error>')) throw new Error(`${label} failed: ${response.toString()}`);
        counts.set(label, Math.min(count, counts.get(label) ?? Infinity));
      }
    return counts;
  };
  return runAtScale(nodeCount, steps, { code, syncMs: 0, peer: { bodyConnectionsMax: 1 } });
}
