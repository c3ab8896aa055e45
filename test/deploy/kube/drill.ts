/** One maintenance drill: installs a release, runs the steps in seeded order under load, and checks the outcome. */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RingView } from '../../../src/node/status/node-service.ts';
import { KubernetesCluster } from '../../e2e/chaos/kubernetes-cluster.ts';
import { PodWatch } from '../../e2e/chaos/pod-watch.ts';
import { shuffled, SimRandom } from '../../simulation/harness/sim-random.ts';
import { pollUntilHealthy } from '../../support/cluster-health.ts';
import { setBearerToken } from '../../support/retrying-load.ts';
import { fetchAdminJson } from './cluster-monitor.ts';
import {
  LOCAL_VOLUME_STEPS,
  MAX_ADDED_PODS,
  NETWORK_VOLUME_STEPS,
  type DrillContext,
  type Step,
} from './drill-steps.ts';
import { Guide } from './guide.ts';
import { KubeClient, runCommand } from './kube-client.ts';
import { LoopVolumes } from './loop-volumes.ts';
import { VerifiedLoad } from './verified-load.ts';

const RELEASE = 'dht';
const POD_NAME = /dht-\d+/;
const BUCKET = 'drill';
const HEALTH_INTERVAL_MS = 1_000;
/** Shortens every fixed delay, so that none can stand in for waiting on the data. */
const VALUES = [
  `gateway.buckets={${BUCKET}}`,
  'minReadySeconds=0',
  // A pod that is restarting when a scale-down removes it cannot leave, and its removal must fit into the timeout.
  'membership.reapAfterSeconds=60',
  'shutdown.drainDelaySeconds=2',
  'probes.startup.periodSeconds=1',
  'probes.readiness.periodSeconds=1',
];

export interface DrillOptions {
  readonly hosts: readonly string[];
  /** Contains the chart, in `charts/dht`. */
  readonly checkout: string;
  readonly helmArguments: readonly string[];
  readonly objectCount: number;
  /** Whether the volumes are small and can move between hosts. See `LoopVolumes`. */
  readonly usesLoopVolumes: boolean;
  /** Limit on each procedure and each wait. */
  readonly timeoutMs: number;
  /** How long a request is retried before it counts as failed. */
  readonly retryMs: number;
  /** Receives the pod logs and, after a failure, the state of the cluster. */
  readonly directory: string;
}

/** Returns the failures. Odd seeds use three copies, and even seeds 4+2. */
export async function runDrill(seed: number, options: DrillOptions): Promise<readonly string[]> {
  const { hosts, checkout, helmArguments, timeoutMs, directory, usesLoopVolumes } = options;
  const isCoded = seed % 2 === 0;
  const random = new SimRandom(`drill ${seed}`);
  const steps = shuffled(random, usesLoopVolumes ? NETWORK_VOLUME_STEPS : LOCAL_VOLUME_STEPS);
  const client = new KubeClient(`dht-drill-${seed}-${randomBytes(3).toString('hex')}`);
  const cluster = new KubernetesCluster(client, RELEASE, isCoded ? 6 : 3, []);
  const guide = new Guide(client.namespace, { directory: checkout, helmArguments, timeoutMs });
  const log = (text: string): void => console.log(`${new Date().toISOString().slice(11, 21)} seed ${seed}: ${text}`);
  const failures: string[] = [];
  const recordFailure = (error: unknown): void => void failures.push(String(error));

  log(`${isCoded ? '4+2' : 'three copies'} in ${client.namespace}: ${steps.map(({ name }) => name).join(', ')}`);
  await client.createNamespace();
  const watch = await PodWatch.start(client, RELEASE, directory);
  const volumes = new LoopVolumes(client, directory);
  try {
    const values = [...VALUES, `replicaCount=${cluster.replicas}`, ...(isCoded ? ['cluster.code=4+2'] : [])];
    if (usesLoopVolumes) {
      // A scale-up can be undone while an earlier one is in effect.
      await volumes.create(cluster.replicas + 2 * MAX_ADDED_PODS);
      values.push(`persistence.storageClassName=${volumes.storageClass}`);
    }
    await guide.runBlocks(['helm install dht ./charts/dht'], { helmArguments: ['--set', values.join(',')] });
    await client.waitUntilReady(RELEASE, cluster.replicas, timeoutMs);
    setBearerToken(await client.readRootKey(RELEASE));
    await cluster.waitUntilHealthy(timeoutMs);
    log(`store ${options.objectCount} objects`);
    const url = await client.getServiceUrl(RELEASE);
    const load = new VerifiedLoad(url, `${BUCKET}/`, random.fork('load'), options.retryMs);
    await load.preload(options.objectCount);
    load.start();
    await runSteps({ cluster, guide, load, hosts, timeoutMs, log, usesLoopVolumes }, steps, random).catch(
      recordFailure,
    );
    await load.stop();
    log('read every key');
    await load.audit();
    log(load.summarize());
    failures.push(...load.failures, ...watch.unexpectedExits, ...watch.fatalLogLines);
  } catch (error) {
    recordFailure(error);
  }
  await watch.stop();
  if (failures.length > 0) await saveState(client, directory, failures).catch(recordFailure);
  await cleanUp(client, hosts).catch(recordFailure);
  await volumes.delete().catch(recordFailure);
  return failures;
}

async function runSteps(
  context: DrillContext & Pick<DrillOptions, 'usesLoopVolumes'>,
  steps: readonly Step[],
  random: SimRandom,
): Promise<void> {
  const { cluster, load, log } = context;
  const { clusterId } = await readRing(cluster.client);
  for (const [index, step] of steps.entries()) {
    const pods = await cluster.client.listPods(RELEASE);
    log(`${step.name} (pods on ${pods.map(({ node }) => node).join(' ')})`);
    await step(context, random.fork(`step ${index}`));
    if (load.failures.length > 0) throw new Error(`Requests failed by the end of ${step.name}`);
  }
  log('wait until healthy');
  // With volumes that can move, the cluster must regain its host tolerance by itself.
  await (context.usesLoopVolumes ? cluster.waitUntilHealthy(context.timeoutMs) : restoreHealth(context));
  const ring = await readRing(cluster.client);
  if (ring.clusterId !== clusterId) throw new Error('The cluster ID has changed');
  const members = ring.members
    .map(({ name }) => POD_NAME.exec(name)?.[0] ?? name)
    .sort()
    .join(' ');
  if (members !== cluster.ordinals.map((ordinal) => cluster.podName(ordinal)).join(' '))
    throw new Error(`Unexpected members: ${members}`);
  log(`healthy with the members ${members}`);
}

/** Waits until the cluster is healthy. If the scheduler has put replicas together, follows the advice of the status. */
async function restoreHealth({ cluster, guide, timeoutMs, log }: DrillContext): Promise<void> {
  for (let moves = 0; moves < cluster.replicas; moves++) {
    let podToMove: string | undefined;
    await pollUntilHealthy(async () => {
      await sleep(HEALTH_INTERVAL_MS);
      podToMove = await findPodToMove(cluster.client).catch(() => undefined);
      return podToMove === undefined ? await cluster.findHealthProblem() : null;
    }, timeoutMs);
    if (podToMove === undefined) return;
    log(`host-tolerance-reduced: move ${podToMove} to another host`);
    await guide.run('Move a pod to another host', { variables: { POD: podToMove } });
  }
  throw new Error('Moving pods did not restore the host tolerance');
}

async function findPodToMove(client: KubeClient): Promise<string | undefined> {
  const { phase, causes } = await readRing(client);
  if (phase !== 'stable' || causes.map(({ code }) => code).join() !== 'host-tolerance-reduced') return undefined;
  return POD_NAME.exec(causes[0]?.nextStep ?? '')?.[0];
}

async function readRing(client: KubeClient): Promise<RingView> {
  const [pod] = await client.listPods(RELEASE);
  return await fetchAdminJson<RingView>(pod?.ip ?? '', '/v1/ring');
}

const runKubectl = ({ namespace }: KubeClient, ...args: readonly string[]): Promise<string> =>
  runCommand('kubectl', ['--namespace', namespace, ...args]);

async function saveState(client: KubeClient, directory: string, failures: readonly string[]): Promise<void> {
  const save = (file: string, text: string): Promise<void> => writeFile(path.join(directory, file), text);
  await save('failures.txt', failures.join('\n'));
  await save('events.txt', await runKubectl(client, 'events'));
  await save('resources.yaml', await runKubectl(client, 'get', 'statefulset,pod,pvc,pdb', '--output=yaml'));
  for (const { name, ip } of await client.listPods(RELEASE)) {
    const [node, ring] = await Promise.all(
      ['/v1/node', '/v1/ring'].map((route) => fetchAdminJson(ip, route).catch(String)),
    );
    await save(`${name}-status.json`, JSON.stringify({ node, ring }, null, 2));
  }
}

async function cleanUp(client: KubeClient, hosts: readonly string[]): Promise<void> {
  await runKubectl(client, 'uncordon', ...hosts);
  await client.deleteNamespace();
  // The pods of a broken cluster might use their whole grace period.
  await runKubectl(client, 'delete', 'pod', '--all', '--grace-period=1', '--wait=false');
}
