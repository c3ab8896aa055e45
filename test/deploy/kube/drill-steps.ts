/** The maintenance procedures of the drill. Like an operator's automation, they consult only Kubernetes, never dht. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { KubernetesCluster } from '../../e2e/chaos/kubernetes-cluster.ts';
import { pick, shuffled, type SimRandom } from '../../simulation/harness/sim-random.ts';
import { readCommands, type Guide } from './guide.ts';
import type { PodState } from './kube-client.ts';
import type { VerifiedLoad } from './verified-load.ts';

export const HOST_COUNT = 3;
const EVICTION_INTERVAL_MS = 250;
const HOST_DOWNTIME_MS = 3_000;

export interface DrillContext {
  /** Its `replicas` is the initial pod count, which is also the number of copies or shards. */
  readonly cluster: KubernetesCluster;
  readonly guide: Guide;
  readonly load: VerifiedLoad;
  readonly hosts: readonly string[];
  readonly timeoutMs: number;
  readonly log: (text: string) => void;
}

type Step = (context: DrillContext, random: SimRandom) => Promise<void>;

/** `scale` runs twice: up, then down. */
export const STEPS: readonly Step[] = [
  drainHosts,
  replaceVolume,
  replaceAllVolumes,
  expandVolumes,
  scale,
  scale,
  upgrade,
  restartAll,
];

const listPods = ({ cluster }: Pick<DrillContext, 'cluster'>): Promise<readonly PodState[]> =>
  cluster.client.listPods(cluster.release);

/** Drains two hosts in turn. While one is away, no pod of another may be evicted. */
async function drainHosts(context: DrillContext, random: SimRandom): Promise<void> {
  const { cluster, guide, hosts, timeoutMs, log } = context;
  const [drain = '', uncordon = ''] = readCommands('Drain a host');
  const pods = await listPods(context);
  const countPods = (host: string): number => pods.filter(({ node }) => node === host).length;
  // If one host has too few pods, another holds more than its share of the replicas, and its drain rightly waits.
  const share = cluster.replicas / HOST_COUNT;
  const isSpread = hosts.every((host) => countPods(host) >= share);
  const drainable = hosts.filter((host) => countPods(host) > 0 && (isSpread || countPods(host) <= share));
  if (drainable.length === 0) throw new Error('The placement allows no drain');
  for (const HOST of shuffled(random, drainable).slice(0, 2)) {
    await guide.runBlocks([drain], { variables: { HOST } });
    log(`  drained ${HOST}`);
    const others = pods.filter(({ node }) => node !== HOST);
    const other = pick(random, others);
    if (await tryEviction(cluster, other, HOST_DOWNTIME_MS))
      throw new Error(`${other.name} was evicted from ${other.node} while ${HOST} was drained`);
    await guide.runBlocks([uncordon], { variables: { HOST } });
  }
  await cluster.client.waitUntilReady(cluster.release, pods.length, timeoutMs);
}

async function replaceVolume(context: DrillContext, random: SimRandom): Promise<void> {
  const POD = pick(random, await listPods(context)).name;
  await context.guide.run('Replace a volume', { variables: { POD } });
  context.log(`  replaced the volume of ${POD}`);
}

/**
 * Destroys every volume, host by host, as a node pool upgrade does. Calls the eviction API directly, because
 * `kubectl drain` retries only every five seconds and would miss a budget that opens briefly.
 */
export async function replaceAllVolumes(
  context: Omit<DrillContext, 'guide' | 'load'>,
  random: SimRandom,
): Promise<void> {
  const { cluster, hosts, timeoutMs, log } = context;
  const { client } = cluster;
  const pods = await listPods(context);
  for (const pod of shuffled(random, hosts).flatMap((host) => pods.filter(({ node }) => node === host))) {
    if (!(await tryEviction(cluster, pod, timeoutMs)))
      throw new Error(`The eviction of ${pod.name} was refused for ${timeoutMs} ms`);
    await client.core.deleteNamespacedPersistentVolumeClaim({ namespace: client.namespace, name: `data-${pod.name}` });
    log(`  evicted ${pod.name} from ${pod.node} and deleted its volume`);
  }
  await client.waitUntilReady(cluster.release, pods.length, timeoutMs);
}

async function expandVolumes({ guide }: DrillContext): Promise<void> {
  await guide.run('Expand volumes', { variables: { SIZE: '11Gi' } });
}

async function scale(context: DrillContext, random: SimRandom): Promise<void> {
  const { cluster, guide, log } = context;
  const current = (await listPods(context)).length;
  const replicas = current > cluster.replicas ? cluster.replicas : current + pick(random, [1, 2]);
  await guide.run('Scale', { variables: { REPLICAS: String(replicas) } });
  log(`  scaled from ${current} to ${replicas} pods`);
}

async function upgrade(context: DrillContext): Promise<void> {
  const before = new Set((await listPods(context)).map(({ uid }) => uid));
  await context.guide.run('Upgrade', { helmArguments: ['--set', 'podAnnotations.upgraded=once'] });
  const outdated = (await listPods(context)).find(({ uid }) => before.has(uid));
  if (outdated !== undefined) throw new Error(`The upgrade did not replace ${outdated.name}`);
}

async function restartAll(context: DrillContext): Promise<void> {
  const { cluster, guide, load, timeoutMs } = context;
  const { length } = await listPods(context);
  await load.allowOutage(async () => {
    await guide.run('All at once');
    await cluster.client.waitUntilReady(cluster.release, length, timeoutMs);
  });
}

/** Repeats the eviction until it is accepted, and returns false if the time runs out first. */
async function tryEviction(cluster: KubernetesCluster, { name }: PodState, timeoutMs: number): Promise<boolean> {
  const ordinal = Number(name.slice(name.lastIndexOf('-') + 1));
  for (const deadline = performance.now() + timeoutMs; performance.now() < deadline; await sleep(EVICTION_INTERVAL_MS))
    if (await cluster.evict(ordinal)) return true;
  return false;
}
