/** Scenarios 6 to 15: scaling, bootstrap, volume loss and Kubernetes API failures. */
import type { RingView } from '../../../src/node/status/node-service.ts';
import { until } from '../../support/real-ring.ts';
import type { ChaosRing } from './chaos-ring.ts';
import { LOOSE_LIMITS, type Scenario, type ScenarioContext } from './scenario.ts';

const READY_TIMEOUT_MS = 300_000;
const HEALTHY_TIMEOUT_MS = 300_000;
/** Load time before a membership change, so that there is data to rebalance. */
const LOAD_MS = 3_000;
/** The cluster removes a dead, scaled-in node after a one-minute delay and two Kubernetes API reads a minute apart. */
const REMOVAL_TIMEOUT_MS = 300_000;
/** Time for a scaled-in pod to request its leave: the drain delay plus an API call. */
const LEAVE_REQUEST_TIMEOUT_MS = 60_000;
/** Shorter than the delay between SIGTERM and the node's request to leave the cluster. */
const EARLY_KILL_MS = 500;
/** Time for killed nodes to be marked down. */
const DETECTION_MS = 10_000;
const MAX_SHARE_RATIO = 1.25;

export const MEMBERSHIP_SCENARIOS: readonly Scenario[] = [
  {
    number: 6,
    name: 'scale-out',
    description: 'scales from three to five under load; ownership stays balanced',
    replicas: 3,
    needs: [],
    steps: async (ring, context) => {
      await context.sleep(LOAD_MS);
      const before = await sumTransferredBytes(ring);
      await scaleTo(ring, context, 5);
      const moved = (await sumTransferredBytes(ring)) - before;
      const view = await fetchRingView(ring);
      // `heldShare` is the admin API's field name for the fraction of the ring that a node replicates.
      const shares = view.members.map(({ heldShare }) => heldShare);
      const ratio = Math.max(...shares) / (shares.reduce((sum, share) => sum + share, 0) / shares.length);
      const stored = (
        await Promise.all(ring.nodes.map((node) => node.metric('dht_storage_objects_bytes')))
      ).reduce<number>((sum, bytes) => sum + (bytes ?? 0), 0);
      context.report(
        `${moved} bytes moved of ${stored} bytes on all replicas (${(moved / Math.max(1, stored)).toFixed(2)}); ` +
          `largest share ${ratio.toFixed(2)} times the mean`,
      );
      if (ratio > MAX_SHARE_RATIO) context.fail(`the largest share is ${ratio.toFixed(2)} times the mean`);
    },
  },
  {
    number: 7,
    name: 'scale-in',
    description:
      'scales from five to three in one step; both nodes leave within the grace period and no token range loses ' +
      'quorum',
    replicas: 5,
    needs: [],
    isShort: true,
    steps: async (ring, context) => {
      await scaleTo(ring, context, 3);
    },
  },
  {
    number: 8,
    name: 'kill-leaving-node',
    description:
      'kills a scaled-in node, once while it is leaving and once before it starts to leave; both times the ' +
      'cluster becomes healthy with three nodes',
    replicas: 4,
    needs: ['delayed-restart'],
    allowedExitCodes: [0],
    steps: async (ring, context) => {
      await killLeavingNodes(ring, context, [3], 3, true);
      context.report(
        `leave completed after ${((await ring.waitUntilHealthy(HEALTHY_TIMEOUT_MS)) / 1000).toFixed(1)} s`,
      );
      context.note('scale to 4');
      await ring.scale(4);
      await ring.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
      await killLeavingNodes(ring, context, [3], 3, false);
      context.report(
        `removed automatically after ${((await ring.waitUntilHealthy(REMOVAL_TIMEOUT_MS)) / 1000).toFixed(0)} s`,
      );
    },
  },
  {
    number: 8,
    name: 'kill-leaving-nodes',
    description:
      'kills two scaled-in nodes of five before they leave; their shared token ranges lose quorum, and scaling ' +
      'back up restores all data',
    replicas: 5,
    needs: ['delayed-restart'],
    allowedExitCodes: [0],
    steps: async (ring, context) => {
      await killLeavingNodes(ring, context, [3, 4], 3, false);
      await context.sleep(DETECTION_MS);
      const ranges = await ring.nodes[0]?.metric('dht_ring_ranges', 'status="unavailable"');
      context.report(`${ranges ?? 'unknown'} token ranges without quorum`);
      context.note('scale to 5');
      await ring.scale(5);
      context.report(
        `healthy with five nodes after ${((await ring.waitUntilHealthy(HEALTHY_TIMEOUT_MS)) / 1000).toFixed(1)} s`,
      );
    },
  },
  {
    number: 9,
    name: 'scale-to-zero',
    description: 'scales to zero and back; no node leaves and no data is lost',
    replicas: 3,
    needs: [],
    isShort: true,
    steps: async (ring, context) => {
      const before = await listMemberIds(ring);
      await context.sleep(1_000);
      context.note('scale to 0');
      await ring.scale(0);
      await context.sleep(8_000);
      context.note('scale to 3');
      await ring.scale(3);
      const ms = await ring.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
      context.report(`healthy ${(ms / 1000).toFixed(1)} s after scaling up`);
      if (JSON.stringify(await listMemberIds(ring)) !== JSON.stringify(before)) context.fail('the membership changed');
    },
  },
  {
    number: 10,
    name: 'leave-and-rejoin',
    description:
      'scales from five to three and back on the old volumes; returning nodes reuse their data as a cache and ' +
      'resurrect no deleted objects',
    replicas: 5,
    needs: [],
    steps: async (ring, context) => {
      await scaleTo(ring, context, 3);
      await context.sleep(LOAD_MS);
      await scaleTo(ring, context, 5);
    },
  },
  {
    number: 11,
    name: 'cancel-scale-in',
    description: 'scales from five to three, then back to five while two nodes are leaving',
    replicas: 5,
    needs: [],
    steps: async (ring, context) => {
      for (const afterMs of [300, 1_500]) {
        context.note('scale to 3');
        await ring.scale(3);
        await context.sleep(afterMs);
        context.note('scale to 5');
        await ring.scale(5);
        const ms = await ring.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
        context.report(`healthy with five nodes after ${(ms / 1000).toFixed(1)} s`);
      }
    },
  },
  {
    number: 12,
    name: 'no-api',
    description: 'sends SIGTERM while the Kubernetes API hangs or fails; the node restarts instead of leaving',
    replicas: 3,
    needs: ['api-faults'],
    isShort: true,
    steps: async (ring, context) => {
      const before = await listMemberIds(ring);
      for (const [i, fault] of (['silent', 403, 404, 500] as const).entries()) {
        const ordinal = i % 3;
        await ring.setApiFault(fault);
        context.note(`API fault ${String(fault)}; SIGTERM of node ${ordinal}`);
        const startedAt = performance.now();
        await ring.restart(ordinal);
        const ms = performance.now() - startedAt;
        context.report(`with API fault ${String(fault)}, the node exited after ${(ms / 1000).toFixed(1)} s`);
        // The node takes up to ten seconds to decide whether to leave, and up to ten more to drain its requests.
        if (ms > 25_000)
          context.reportLimitExceeded(`shutdown took ${ms.toFixed(0)} ms with API fault ${String(fault)}`);
        // A starting node queries the API for its cluster ID, but must become ready even if that fails.
        await ring
          .waitUntilReady([ordinal], READY_TIMEOUT_MS)
          .catch(() => context.fail(`node ${ordinal} did not become ready with API fault ${String(fault)}`));
        await ring.setApiFault(null);
        await ring.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
      }
      if (JSON.stringify(await listMemberIds(ring)) !== JSON.stringify(before)) context.fail('the membership changed');
    },
  },
  {
    number: 13,
    name: 'cold-start',
    description: 'bootstraps five times with random pod and DNS delays; each attempt forms exactly one cluster',
    replicas: 3,
    needs: ['bootstrap'],
    isShort: true,
    steps: async (ring, context) => {
      for (let i = 0; i < 5; i++) {
        context.note(`bootstrap ${i + 1} of 5`);
        const ids = await ring.bootstrapNewCluster(() => context.random.float());
        if (ids.size !== 1) context.fail(`bootstrap formed ${ids.size} clusters: ${[...ids].join(', ')}`);
      }
    },
  },
  {
    number: 14,
    name: 'lose-volume',
    description: "wipes the first node's volume while its peers are up; it rejoins as a new node",
    replicas: 3,
    needs: [],
    isShort: true,
    steps: async (ring, context) => {
      const before = await ring.nodes[0]?.view();
      await context.observe(
        'volume loss',
        async () => {
          context.note('node 0 loses its volume');
          await ring.loseVolumes([0]);
          await ring.waitUntilReady([0], READY_TIMEOUT_MS);
          const ms = await ring.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
          context.report(`fully replicated ${(ms / 1000).toFixed(1)} s after the node was ready`);
        },
        LOOSE_LIMITS,
      );
      const after = await ring.nodes[0]?.view();
      if (after?.nodeId === before?.nodeId) context.fail('the wiped node kept its old ID');
    },
  },
  {
    number: 15,
    name: 'lose-volume-peers-down',
    description:
      "wipes the first node's volume while its peers are down; it waits instead of bootstrapping a new cluster",
    replicas: 3,
    needs: ['delayed-restart'],
    steps: async (ring, context) => {
      const downMs = 20_000;
      context.note('node 0 loses its volume, 1 and 2 are killed');
      await Promise.all([ring.kill([1, 2], downMs), ring.loseVolumes([0])]);
      const deadline = performance.now() + downMs - 3_000;
      while (performance.now() < deadline) {
        const view = await ring.nodes[0]?.view().catch(() => null);
        if (view?.clusterId !== null && view?.clusterId !== undefined)
          context.fail(`the wiped node is in cluster ${view.clusterId} while its peers are down`);
        if (ring.nodes[0]?.isReady === true) context.fail('the wiped node is ready while its peers are down');
        await context.sleep(500);
      }
      const ms = await ring.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
      context.report(`healthy after another ${(ms / 1000).toFixed(1)} s`);
    },
  },
];

async function scaleTo(ring: ChaosRing, context: ScenarioContext, replicas: number): Promise<void> {
  await context.observe(`scaling to ${replicas}`, async () => {
    context.note(`scale to ${replicas}`);
    await ring.scale(replicas);
    const ms = await ring.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
    context.report(`healthy with ${replicas} nodes after ${(ms / 1000).toFixed(1)} s`);
  });
}

/**
 * Scales in and kills the surplus nodes. With `waitsForLeave`, the kill comes after the cluster has marked them as
 * leaving; otherwise it comes before they request to leave.
 */
async function killLeavingNodes(
  ring: ChaosRing,
  context: ScenarioContext,
  ordinals: readonly number[],
  replicas: number,
  waitsForLeave: boolean,
): Promise<void> {
  const names = ordinals.map((ordinal) => ring.nodes[ordinal]?.name);
  context.note(`scale to ${replicas}`);
  await ring.scale(replicas);
  let states: readonly string[] = [];
  const areLeaving = async (): Promise<boolean> => {
    const view = await fetchRingView(ring).catch(() => null);
    states = names.map((name) =>
      view === null ? 'member' : (view.members.find((member) => member.name === name)?.state ?? 'removed'),
    );
    return states.every((state) => state !== 'member');
  };
  if (waitsForLeave) await until(areLeaving, LEAVE_REQUEST_TIMEOUT_MS, 'the layout marks the nodes as leaving');
  else await context.sleep(EARLY_KILL_MS);
  await ring.kill(ordinals);
  if (!waitsForLeave) await areLeaving();
  context.note(`SIGKILL of ${ordinals.join(' and ')} (layout state: ${states.join(' and ')})`);
}

async function fetchRingView(ring: ChaosRing): Promise<RingView> {
  const [node] = ring.nodes;
  if (node === undefined) throw new Error('The cluster has no nodes.');
  return await node.ring();
}

async function listMemberIds(ring: ChaosRing): Promise<readonly string[]> {
  return (await fetchRingView(ring)).members.map(({ nodeId }) => nodeId).sort();
}

async function sumTransferredBytes(ring: ChaosRing): Promise<number> {
  const counts = await Promise.all(
    ring.nodes.map((node) => node.metric('dht_rebalance_transferred_bytes_total', 'direction="in"')),
  );
  return counts.reduce<number>((sum, bytes) => sum + (bytes ?? 0), 0);
}
