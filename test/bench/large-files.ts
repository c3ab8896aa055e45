/** Measures the throughput of 64 MiB objects at concurrency 4, on local files and on a cluster. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, open, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import type { RealCluster } from '../support/real-cluster.ts';
import { BulkClient } from './bulk-client.ts';

const CHUNK_BYTES = 2 ** 20;
const CHUNKS: readonly Buffer[] = Array.from({ length: 64 }, () => randomBytes(CHUNK_BYTES));
const OBJECT_BYTES = CHUNKS.length * CHUNK_BYTES;
const REPLICAS = 3;
const IN_FLIGHT = 4;

export interface Throughput {
  readonly megabytesPerSecond: number;
  readonly failures: number;
}

/** Runs `work` in `IN_FLIGHT` concurrent loops for `seconds`. `work` returns whether it succeeded. */
async function measureRate(
  seconds: number,
  work: (worker: number, i: number) => Promise<boolean>,
): Promise<Throughput> {
  const startMs = performance.now();
  let completed = 0;
  let failures = 0;
  await Promise.all(
    Array.from({ length: IN_FLIGHT }, async (_, worker) => {
      for (let i = 0; performance.now() - startMs < seconds * 1000; i++) {
        if (await work(worker, i)) completed += 1;
        else failures += 1;
      }
    }),
  );
  return { megabytesPerSecond: (completed * OBJECT_BYTES) / 1e6 / ((performance.now() - startMs) / 1000), failures };
}

/** Measures the baseline: each operation writes and fsyncs one local file per replica, concurrently. */
export async function measureDiskBaseline(seconds: number): Promise<Throughput> {
  const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-plain-'));
  const write = async (name: string): Promise<void> => {
    const file = await open(path.join(directory, name), 'w');
    for (const chunk of CHUNKS) await file.write(chunk);
    await file.sync();
    await file.close();
  };
  try {
    return await measureRate(seconds, async (worker, i) => {
      await Promise.all(Array.from({ length: REPLICAS }, (_, replica) => write(`${worker}-${i % 2}-${replica}`)));
      return true;
    });
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** Uploads objects for `seconds`, then downloads them for the same time. */
export async function putAndGetFiles(
  cluster: RealCluster,
  seconds: number,
): Promise<{ readonly put: Throughput; readonly get: Throughput }> {
  const clients = await Promise.all(
    Array.from({ length: IN_FLIGHT }, (_, worker) =>
      BulkClient.open(cluster.nodes[worker % cluster.nodes.length]?.httpPort ?? 0),
    ),
  );
  const getClient = (worker: number): BulkClient => clients[worker] as BulkClient;
  try {
    const put = await measureRate(seconds, async (worker, i) =>
      [200, 201].includes((await getClient(worker).put(`/v1/objects/large/${worker}-${i % 2}`, CHUNKS)).status),
    );
    const get = await measureRate(seconds, async (worker, i) => {
      const { status, bytes } = await getClient(worker).get(`/v1/objects/large/${(worker + i) % IN_FLIGHT}-0`);
      return status === 200 && bytes === OBJECT_BYTES;
    });
    return { put, get };
  } finally {
    for (const connection of clients) connection.close();
  }
}
