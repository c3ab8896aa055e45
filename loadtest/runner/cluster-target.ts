/**
 * Targets a Helm release through its Service. If the Service is unreachable from this machine, falls back to `kubectl
 * port-forward`, which reaches a single pod and is unsuitable for measurements or fault injection.
 */
import { spawn } from 'node:child_process';
import { getHelmFullName, KubeClient } from '../../test/deploy/kube/kube-client.ts';
import { runInKubeContext } from '../../test/deploy/kube/kube-context.ts';
import { reservePorts, waitUntil } from '../../test/support/real-cluster.ts';
import { fetchBuildInfo, describeMachine, type Faults, type Target } from './target.ts';

const ADMIN_PORT = 9464;
const PROBE_TIMEOUT_MS = 3_000;
const PORT_FORWARD_TIMEOUT_MS = 15_000;
const READY_TIMEOUT_MS = 300_000;
const SCALE_OUT_NODES = 2;

export async function createClusterTarget(release: string, namespace: string, allowFaults: boolean): Promise<Target> {
  const client = new KubeClient(namespace);
  const statefulSet = await client.apps.readNamespacedStatefulSet({ namespace, name: getHelmFullName(release) });
  const replicas = statefulSet.spec?.replicas ?? 0;
  const serviceUrl = await client.getServiceUrl(release);
  const pods = await client.listPods(release);
  const isReachable = await isResponding(serviceUrl);
  const adminUrls: string[] = [];
  for (const { ip } of isReachable ? pods : [])
    if (await isResponding(`http://${ip}:${ADMIN_PORT}`)) adminUrls.push(`http://${ip}:${ADMIN_PORT}`);
  const environment = {
    target:
      `release ${release} in ${namespace}, ` +
      (isReachable ? 'via its Service' : 'one pod through kubectl port-forward'),
    replicas,
    chartVersion: statefulSet.metadata?.labels?.['helm.sh/chart'] ?? null,
    machine: describeMachine(),
    ...(adminUrls[0] !== undefined && (await fetchBuildInfo(adminUrls[0]))),
  };
  const token = await client.readRootKey(release);
  const faults = allowFaults ? createClusterFaults(client, release, replicas) : null;
  if (isReachable)
    return { baseUrls: [serviceUrl], adminUrls, token, environment, faults, stop: () => Promise.resolve() };
  const { url, stop } = await runInKubeContext((env) => portForward(release, namespace, env));
  return { baseUrls: [url], adminUrls: [], token, environment, faults, stop };
}

function createClusterFaults(client: KubeClient, release: string, replicas: number): Faults {
  return {
    async kill() {
      const podName = (await client.listPods(release)).at(-1)?.name ?? '';
      await client.deletePod(podName, 0);
      return `${podName} was killed`;
    },
    async restart() {
      await client.waitUntilReady(release, replicas, READY_TIMEOUT_MS);
      return 'all pods are ready again';
    },
    async scaleOut() {
      await client.scale(release, replicas + SCALE_OUT_NODES);
      await client.waitUntilReady(release, replicas + SCALE_OUT_NODES, READY_TIMEOUT_MS);
      return `${SCALE_OUT_NODES} pods joined`;
    },
  };
}

async function isResponding(url: string): Promise<boolean> {
  return await fetch(url, { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) }).then(
    () => true,
    () => false,
  );
}

async function portForward(
  release: string,
  namespace: string,
  env: NodeJS.ProcessEnv,
): Promise<{ readonly url: string; readonly stop: () => Promise<void> }> {
  const [port = 0] = await reservePorts(1);
  const child = spawn(
    'kubectl',
    ['--namespace', namespace, 'port-forward', `service/${getHelmFullName(release)}`, `${port}:http`],
    { env, stdio: ['ignore', 'ignore', 'inherit'] },
  );
  const exited = new Promise<void>((resolve) => {
    child.once('close', () => {
      resolve();
    });
  });
  child.on('error', (error) => {
    console.error(`kubectl port-forward: ${error.message}`);
  });
  const url = `http://127.0.0.1:${port}`;
  const stop = async (): Promise<void> => {
    child.kill('SIGTERM');
    await exited;
  };
  try {
    await waitUntil(() => isResponding(url), PORT_FORWARD_TIMEOUT_MS, `kubectl is forwarding ${url}`);
  } catch (error) {
    await stop();
    throw error;
  }
  return { url, stop };
}
