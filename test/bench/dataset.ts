/** Helpers that load a cluster with objects of mixed sizes and wait for full replication. */
import { randomBytes } from 'node:crypto';
import type { RealNode } from '../support/real-ring.ts';
import { BulkClient } from './bulk-client.ts';

const KIB = 1024;
const MIB = 2 ** 20;
const UPLOAD_CONCURRENCY = 8;
const POLL_MS = 100;
/** Object sizes, each with its share of the total bytes. */
const SIZES: readonly (readonly [bytes: number, share: number])[] = [
  [4 * KIB, 0.005],
  [64 * KIB, 0.045],
  [MIB, 0.25],
  [16 * MIB, 0.7],
];

export interface BenchObject {
  readonly name: string;
  readonly size: number;
}

export function planObjects(bytes: number): BenchObject[] {
  return SIZES.flatMap(([size, share]) =>
    Array.from({ length: Math.max(1, Math.round((bytes * share) / size)) }, (_, i) => ({ name: `${size}-${i}`, size })),
  );
}

/** Uploads the objects concurrently and returns the total bytes written. */
export async function uploadObjects(nodes: readonly RealNode[], objects: readonly BenchObject[]): Promise<number> {
  const chunk = randomBytes(MIB);
  let nextIndex = 0;
  let storedBytes = 0;
  await Promise.all(
    Array.from({ length: UPLOAD_CONCURRENCY }, async (_, worker) => {
      const client = await BulkClient.open(nodes[worker % nodes.length]?.httpPort ?? 0);
      for (let i = nextIndex++; i < objects.length; i = nextIndex++) {
        const { name, size } = objects[i] as BenchObject;
        const chunks = size <= MIB ? [chunk.subarray(0, size)] : Array.from({ length: size / MIB }, () => chunk);
        const { status } = await client.put(`/v1/objects/${name}`, chunks);
        if (status !== 201) throw new Error(`PUT ${name} failed with status ${status}`);
        storedBytes += size;
      }
      client.close();
    }),
  );
  return storedBytes;
}

/** Returns why the cluster is not yet stable and fully replicated with `memberCount` nodes, or null if it is. */
export async function findPendingWork(nodes: readonly RealNode[], memberCount: number): Promise<string | null> {
  const statuses = await Promise.all(nodes.map((node) => node.ring()));
  const views = await Promise.all(nodes.map((node) => node.view()));
  const pendingStatus = statuses.find(
    // In the status API, `moves.arcs` counts the token ranges being rebalanced, and `safety` is the health summary.
    (status) =>
      status.phase !== 'stable' || status.members.length !== memberCount || !status.isSafe || status.moves.arcs > 0,
  );
  if (pendingStatus !== undefined) return pendingStatus.safety;
  return views.find(({ state, progress }) => state !== 'serving' || progress !== null)?.stateDetail ?? null;
}

export async function pollUntil(condition: () => Promise<boolean>, timeoutMs: number): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  while (!(await condition())) {
    if (performance.now() > deadline) throw new Error('Timed out waiting for full replication');
    await new Promise((resolve) => {
      setTimeout(resolve, POLL_MS);
    });
  }
}

export const sumStreamedBytes = async (nodes: readonly RealNode[]): Promise<number> =>
  (
    await Promise.all(nodes.map((node) => node.metric('dht_rebalance_transferred_bytes_total', 'direction="in"')))
  ).reduce((a, b) => a + b, 0);
