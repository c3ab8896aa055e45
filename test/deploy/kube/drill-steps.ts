/** The maintenance procedures of the drill. Like an operator's automation, they wait only for Kubernetes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { MIN_RESERVE_BYTES } from '../../../src/common/domain/drives/space-level.ts';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { RingView } from '../../../src/node/status/node-service.ts';
import type { KubernetesCluster } from '../../e2e/chaos/kubernetes-cluster.ts';
import { pick, shuffled, type SimRandom } from '../../simulation/harness/sim-random.ts';
import { adminUrl, fetchAdminJson, scrapeMetric } from './cluster-monitor.ts';
import { readCommands, type Guide } from './guide.ts';
import { pollUntil, runCommand, runHelm, type PodState } from './kube-client.ts';
import type { VerifiedLoad } from './verified-load.ts';

export const HOST_COUNT = 3;
const EVICTION_INTERVAL_MS = 250;
const HOST_DOWNTIME_MS = 3_000;
/** The latest moment at which a change is undone. By then, a handoff or join has usually started or even finished. */
const MAX_UNDO_DELAY_MS = 12_000;
/** What a nearly full volume leaves for the writes of the load. */
const MIN_ROOM_BYTES = 16 * 2 ** 20;
const FILLER = '/var/lib/dht/filler';
export const MAX_ADDED_PODS = 2;

export interface DrillContext {
  /** Its `replicas` is the initial pod count, which is also the number of copies or shards. */
  readonly cluster: KubernetesCluster;
  readonly guide: Guide;
  readonly load: VerifiedLoad;
  readonly hosts: readonly string[];
  readonly timeoutMs: number;
  readonly log: (text: string) => void;
}

export type Step = (context: DrillContext, random: SimRandom) => Promise<void>;

/** `scale` runs twice: up, then down. */
const COMMON_STEPS: readonly Step[] = [scale, scale, undoScaleUp, undoScaleDown, upgrade, forceUpgrade, restartAll];
export const LOCAL_VOLUME_STEPS = [...COMMON_STEPS, drainHosts, replaceVolume, replaceAllVolumes, expandVolumes];
export const NETWORK_VOLUME_STEPS = [...COMMON_STEPS, drainEveryHost, scaleDownNearlyFull];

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

/** A round of reboots. Each evicted pod restarts at once beside another replica. */
async function drainEveryHost({ guide, hosts, log }: DrillContext, random: SimRandom): Promise<void> {
  for (const HOST of shuffled(random, hosts)) {
    await guide.run('Drain a host', { variables: { HOST } });
    log(`  drained ${HOST}`);
  }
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
  const { cluster, log } = context;
  const current = (await listPods(context)).length;
  const replicas = current > cluster.replicas ? cluster.replicas : current + pick(random, [1, 2]);
  await scaleTo(context, replicas);
  log(`  scaled from ${current} to ${replicas} pods`);
}

async function scaleTo({ guide }: DrillContext, replicas: number): Promise<void> {
  await guide.run('Scale', { variables: { REPLICAS: String(replicas) } });
}

async function beginScaling({ guide }: DrillContext, replicas: number): Promise<void> {
  await guide.runBlocks([`helm upgrade dht ./charts/dht --reset-then-reuse-values --set replicaCount=${replicas}`]);
}

async function undoScaleUp(context: DrillContext, random: SimRandom): Promise<void> {
  const current = (await listPods(context)).length;
  await beginScaling(context, current + MAX_ADDED_PODS);
  await sleep(random.float() * MAX_UNDO_DELAY_MS);
  await scaleTo(context, current);
}

/** Adds pods, begins to remove them, takes that back after `midway`, and returns the initial pod count. */
async function revertScaleDown(
  context: DrillContext,
  beforehand: () => Promise<unknown>,
  midway: () => Promise<unknown>,
): Promise<number> {
  const { cluster, guide } = context;
  const initial = (await listPods(context)).length;
  const replicas = cluster.replicas + MAX_ADDED_PODS;
  await scaleTo(context, replicas);
  await beforehand();
  await beginScaling(context, cluster.replicas);
  await midway();
  await guide.run('Undo a scale-down', { variables: { REPLICAS: String(replicas) } });
  return initial;
}

async function undoScaleDown(context: DrillContext, random: SimRandom): Promise<void> {
  const midway = (): Promise<void> => sleep(random.float() * MAX_UNDO_DELAY_MS);
  await scaleTo(context, await revertScaleDown(context, () => Promise.resolve(), midway));
}

/** The load shows that uploads continue. With a code, the shards are small enough to fit. */
async function scaleDownNearlyFull(context: DrillContext): Promise<void> {
  const { cluster, timeoutMs } = context;
  const { namespace, core } = cluster.client;
  const listRemainingPods = async (): Promise<readonly PodState[]> =>
    (await listPods(context)).slice(0, cluster.replicas);
  const runInPod = ({ name }: PodState, ...command: readonly string[]): Promise<string> =>
    runCommand('kubectl', ['-n', namespace, 'exec', name, '--', ...command]);
  const fillVolumes = async (): Promise<void> => {
    // Lets the cleanup after the scale-up finish, which would otherwise make room again.
    await cluster.client.waitUntilReady(cluster.release, cluster.replicas + MAX_ADDED_PODS, timeoutMs);
    await pollUntil(() => isStable(context), timeoutMs, 'the pods have joined');
    await sleep(MAX_UNDO_DELAY_MS);
    for (const pod of await listRemainingPods())
      await runInPod(pod, 'fallocate', '--length', String(await computeFillerBytes(pod)), FILLER);
  };
  const hasEnded = async (): Promise<boolean> => {
    const { items } = await core.listNamespacedEvent({ namespace, fieldSelector: 'reason=ScaleDownBlocked' });
    const isBlocked = items.some(({ message = '' }) => /out of space|is full/.test(message));
    if (isBlocked) context.log('  the scale-down does not fit');
    return isBlocked || (await listPods(context)).length === cluster.replicas;
  };
  const initial = await revertScaleDown(context, fillVolumes, () => pollUntil(hasEnded, timeoutMs, 'it has ended'));
  for (const pod of await listRemainingPods()) await runInPod(pod, 'rm', FILLER);
  await scaleTo(context, initial);
}

async function isStable(context: DrillContext): Promise<boolean> {
  const pods = await listPods(context);
  const { phase, members } = await fetchAdminJson<RingView>(pods[0]?.ip ?? '', '/v1/ring');
  return phase === 'stable' && members.length === pods.length;
}

/** When five pods with three copies shrink to three, each grows by two thirds. This leaves room for half of that. */
async function computeFillerBytes({ ip }: PodState): Promise<number> {
  const read = async (name: string): Promise<number> =>
    assertDefined(await scrapeMetric(adminUrl(ip), `dht_storage_${name}_bytes`), name);
  const room = Math.max(MIN_ROOM_BYTES, Math.round((await read('objects')) / 3));
  return (await read('disk_available')) - Math.max(await read('disk_reserve'), MIN_RESERVE_BYTES) - room;
}

/** Replaces every rendered object, which empties the Secret, and restarts the pods. */
async function forceUpgrade({ cluster, guide }: DrillContext): Promise<void> {
  const readSecrets = async (): Promise<string> => {
    const read = (entry: string) => cluster.client.readSecretEntry(`${cluster.release}-cluster`, entry);
    return [await read('secret'), await read('rootKey'), await read('clusterId')].join();
  };
  const before = await readSecrets();
  const isHelm4 = (await runHelm('upgrade', '--help')).includes('--force-replace');
  const force = isHelm4 ? ['--force-replace', '--server-side=false'] : ['--force'];
  await guide.run('Upgrade', { helmArguments: [...force, '--set', 'podAnnotations.forced=once'] });
  if ((await readSecrets()) !== before) throw new Error('The forced upgrade changed the generated secrets');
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
