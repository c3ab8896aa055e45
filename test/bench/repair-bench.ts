/**
 * Measures the time from losing a node to full redundancy. Loads a local five-node cluster, kills one node and deletes
 * its data, and waits for automatic removal and re-replication. A sample of keys is then verified. The main result is
 * streaming throughput, since the delay before removal is configurable.
 *
 * Usage: `npm run bench -- repair --gib 10`. All nodes share one machine's disk and CPUs, and there is no client
 * traffic.
 */
import { rm } from 'node:fs/promises';
import path from 'node:path';
import { RealRing, until, type RealNode } from '../support/real-ring.ts';
import { sumStreamedBytes, uploadObjects, findPendingWork, planObjects, pollUntil } from './dataset.ts';
import type { Report } from './report.ts';

const NODES = 5;
const AUTO_REMOVAL_DELAY_SECONDS = 5;
const GIB = 2 ** 30;
const SAMPLE_SIZE = 300;
const REPAIR_TIMEOUT_MS = 3 * 3600 * 1000;
export async function runRepairBench(report: Report, { gib }: { readonly gib: number }): Promise<void> {
  const cluster = await RealRing.create({ isBuilt: true, flags: ['--out-after', String(AUTO_REMOVAL_DELAY_SECONDS)] });
  try {
    const bootstrapNode = await cluster.startNew([]);
    for (let i = 1; i < NODES; i++) await cluster.startNew([bootstrapNode]);
    await until(
      async () => (await findPendingWork(cluster.nodes, NODES)) === null,
      60_000,
      'the cluster is fully replicated',
    );

    const objects = planObjects(gib * GIB);
    const uploadStartedAt = performance.now();
    const storedBytes = await uploadObjects(cluster.nodes, objects);
    report({
      label: `repair: load ${gib} GiB, ${objects.length} objects, MB/s`,
      perSecond: storedBytes / 1e6 / secondsSince(uploadStartedAt),
    });

    const failedNode = cluster.nodes[NODES - 1] as RealNode;
    const survivors = cluster.nodes.filter((node) => node !== failedNode);
    const streamedBefore = await sumStreamedBytes(survivors);
    const killedAt = performance.now();
    failedNode.kill('SIGKILL');
    await failedNode.exited;
    await rm(path.join(cluster.directory, 'data', `localhost_${failedNode.port}`), { recursive: true });
    await until(
      async () =>
        (await bootstrapNode.ring()).members.length < NODES || (await bootstrapNode.ring()).phase === 'moving',
      REPAIR_TIMEOUT_MS,
      'the dead node is removed',
    );
    const startMs = performance.now();
    const detectionSeconds = secondsSince(killedAt);
    await pollUntil(async () => (await findPendingWork(survivors, NODES - 1)) === null, REPAIR_TIMEOUT_MS);
    const streamingSeconds = secondsSince(startMs);
    const streamedBytes = (await sumStreamedBytes(survivors)) - streamedBefore;
    report({
      label: `repair: seconds from kill to start of streaming (--out-after ${AUTO_REMOVAL_DELAY_SECONDS})`,
      perSecond: detectionSeconds,
    });
    report({ label: 'repair: seconds from kill to full redundancy', perSecond: secondsSince(killedAt) });
    report({ label: 'repair: GiB streamed', perSecond: streamedBytes / GIB });
    report({ label: 'repair: streaming throughput, MB/s', perSecond: streamedBytes / 1e6 / streamingSeconds });
    report({
      label: `repair: under-replicated keys of ${SAMPLE_SIZE} (must be 0)`,
      perSecond: await countUnderReplicated(
        survivors,
        objects.map(({ name }) => name),
      ),
    });
  } finally {
    await cluster.stop();
  }
}

/** Counts the sampled keys that are not durable at the same version on all three replicas. */
async function countUnderReplicated(nodes: readonly RealNode[], names: readonly string[]): Promise<number> {
  let count = 0;
  const step = Math.max(1, Math.floor(names.length / SAMPLE_SIZE));
  for (let i = 0; i < names.length; i += step) {
    const { preferenceList } = await (nodes[i % nodes.length] as RealNode).explain(names[i] ?? '');
    const versions = new Set(
      // `holds` is the admin API's field name for the record that a replica stores.
      preferenceList.map(({ holds }) => (holds?.durable === true && holds.sha256 !== null ? holds.version : null)),
    );
    if (preferenceList.length < 3 || versions.size !== 1 || versions.has(null)) count += 1;
  }
  return count;
}

const secondsSince = (startedAt: number): number => (performance.now() - startedAt) / 1000;
