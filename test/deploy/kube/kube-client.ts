/**
 * Client for the cluster that TEST_KUBE_CONTEXT names. Installing the chart requires Helm on the PATH and the image
 * loaded into the cluster. See test/e2e/chaos/README.md for the DHT_TEST_* variables.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import * as k8s from '@kubernetes/client-node';
import { CHART, HELM } from '../chart/chart-files.ts';
import { requireKubeContext, runInKubeContext } from './kube-context.ts';

/** Image under test. Empty selects the chart default. */
export const IMAGE = process.env['DHT_TEST_IMAGE'] ?? '';
const IMAGE_NAME = /^(.+):([^:/]+)$/;
const CONNECT_TIMEOUT_MS = 10_000;
/** Helm values that shorten the waits for a pod to turn ready and to stop. */
export const SHORT_DELAYS =
  'minReadySeconds=1,shutdown.drainDelaySeconds=2,probes.readiness.periodSeconds=1,probes.startup.periodSeconds=1';

/** Returns why the chart cannot be installed from this machine, or null if it can. */
export function findMissingPrerequisite(): string | null {
  if (HELM === null) return 'helm is not on the PATH';
  if (IMAGE !== '' && !IMAGE_NAME.test(IMAGE)) return 'DHT_TEST_IMAGE must be a name with a tag, such as dht:0.8.0';
  return null;
}

/** Converts a Kubernetes node name to the argument of a DHT_TEST_* command: "n2" becomes "2"; others are unchanged. */
export function toNodeArgument(node: string): string {
  return node.replace(/^n(?=\d+$)/, '');
}

export interface PodState {
  readonly name: string;
  readonly uid: string;
  readonly ip: string;
  readonly node: string;
  readonly isReady: boolean;
  readonly isTerminating: boolean;
  readonly restarts: number;
}

export class KubeClient {
  readonly namespace: string;
  readonly config = new k8s.KubeConfig();
  readonly core: k8s.CoreV1Api;
  readonly apps: k8s.AppsV1Api;

  constructor(namespace: string) {
    const { config } = this;
    const context = requireKubeContext();
    config.loadFromDefault();
    if (!config.getContexts().some(({ name }) => name === context))
      throw new Error(`The kubeconfig has no context "${context}"; check TEST_KUBE_CONTEXT.`);
    config.setCurrentContext(context);
    this.namespace = namespace;
    this.core = config.makeApiClient(k8s.CoreV1Api);
    this.apps = config.makeApiClient(k8s.AppsV1Api);
  }

  /** Fails with advice if this machine cannot reach Service addresses, where each test would otherwise time out. */
  async requireServiceRoute(): Promise<void> {
    const { spec } = await this.core.readNamespacedService({ namespace: 'default', name: 'kubernetes' });
    const socket = connect(443, spec?.clusterIP ?? '');
    try {
      await once(socket, 'connect', { signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) });
    } catch (error) {
      throw new Error('This machine needs routes to pod and Service addresses; see test/README.md.', { cause: error });
    } finally {
      socket.destroy();
    }
  }

  /** Creates the namespace with the restricted Pod Security Standard enforced. */
  async createNamespace(): Promise<void> {
    await this.core.createNamespace({
      body: { metadata: { name: this.namespace, labels: { 'pod-security.kubernetes.io/enforce': 'restricted' } } },
    });
  }

  async deleteNamespace(): Promise<void> {
    await this.core.deleteNamespace({ name: this.namespace, gracePeriodSeconds: 0 }).catch(() => undefined);
  }

  /** Lists the node pods of a release, sorted by ordinal. */
  async listPods(release: string): Promise<readonly PodState[]> {
    const { items } = await this.core.listNamespacedPod({
      namespace: this.namespace,
      labelSelector: `app.kubernetes.io/instance=${release},app.kubernetes.io/component=node`,
    });
    return items
      .map(({ metadata, status, spec }) => ({
        name: metadata?.name ?? '',
        uid: metadata?.uid ?? '',
        ip: status?.podIP ?? '',
        node: spec?.nodeName ?? '',
        isReady: status?.conditions?.some(({ type, status: value }) => type === 'Ready' && value === 'True') ?? false,
        isTerminating: metadata?.deletionTimestamp !== undefined,
        restarts: status?.containerStatuses?.[0]?.restartCount ?? 0,
      }))
      .sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }));
  }

  async waitUntilReady(release: string, count: number, timeoutMs: number): Promise<readonly PodState[]> {
    await pollUntil(
      async () => {
        const pods = await this.listPods(release);
        return pods.length === count && pods.every(({ isReady, isTerminating }) => isReady && !isTerminating);
      },
      timeoutMs,
      `${count} pods of ${release} are ready`,
    );
    return await this.listPods(release);
  }

  async getServiceUrl(release: string): Promise<string> {
    const service = await this.core.readNamespacedService({
      namespace: this.namespace,
      name: getHelmFullName(release),
    });
    return `http://${service.spec?.clusterIP ?? ''}:${service.spec?.ports?.[0]?.port ?? 0}`;
  }

  async readSecretEntry(name: string, entry: string): Promise<string | null> {
    const { data } = await this.core.readNamespacedSecret({ namespace: this.namespace, name });
    const value = data?.[entry];
    return value === undefined ? null : Buffer.from(value, 'base64').toString();
  }

  /** @param value - Null removes the entry. */
  async writeSecretEntry(name: string, entry: string, value: string | null): Promise<void> {
    const secret = await this.core.readNamespacedSecret({ namespace: this.namespace, name });
    const { [entry]: _, ...data } = secret.data ?? {};
    const body = { ...secret, data, stringData: value === null ? {} : { [entry]: value } };
    await this.core.replaceNamespacedSecret({ namespace: this.namespace, name, body });
  }

  /** Returns the generated root key of a release as ACCESS_KEY:SECRET_KEY, or "" if there is none. */
  async readRootKey(release: string): Promise<string> {
    return (await this.readSecretEntry(`${getHelmFullName(release)}-cluster`, 'rootKey').catch(() => null)) ?? '';
  }

  async deletePod(name: string, gracePeriodSeconds: number): Promise<void> {
    await this.core.deleteNamespacedPod({ namespace: this.namespace, name, gracePeriodSeconds });
  }

  async scale(release: string, replicas: number): Promise<void> {
    const statefulSet = { namespace: this.namespace, name: getHelmFullName(release) };
    // Without a resourceVersion the update cannot conflict with the controller's status updates.
    const body = { metadata: statefulSet, spec: { replicas } };
    await this.apps.replaceNamespacedStatefulSetScale({ ...statefulSet, body });
  }
}

export function getHelmFullName(release: string): string {
  return release.includes('dht') ? release : `${release}-dht`;
}

/**
 * Runs Helm and returns its output.
 *
 * @throws Error with the output if Helm fails.
 */
export async function runHelm(...args: readonly string[]): Promise<string> {
  return await runCommand(HELM ?? 'helm', args);
}

export async function install(
  client: KubeClient,
  release: string,
  ...valueOverrides: readonly string[]
): Promise<void> {
  await runHelm(
    'upgrade',
    '--install',
    release,
    CHART,
    '--namespace',
    client.namespace,
    ...buildImageArguments(),
    ...valueOverrides.flatMap((override) => ['--set', override]),
    '--wait',
    '--timeout',
    '5m',
  );
}

export async function uninstall(client: KubeClient, release: string): Promise<void> {
  await runHelm('uninstall', release, '--namespace', client.namespace, '--wait', '--timeout', '5m');
}

/** Returns the Helm arguments that select an image, by default the one under test. */
export function buildImageArguments(image = IMAGE): readonly string[] {
  if (image === '') return [];
  const [, repository = '', tag = ''] = IMAGE_NAME.exec(image) ?? [];
  return ['--set', `image.registry=,image.repository=${repository},image.tag=${tag}`];
}

/** Runs a program with the named Kubernetes context, and returns its output. */
export function runCommand(program: string, args: readonly string[]): Promise<string> {
  return runInKubeContext((env) => collectOutput(program, args, env));
}

function collectOutput(program: string, args: readonly string[], env: NodeJS.ProcessEnv): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { env, stdio: ['ignore', 'pipe', 'pipe'] });
    let text = '';
    child.stdout.on('data', (bytes: Buffer) => {
      text += bytes.toString();
    });
    child.stderr.on('data', (bytes: Buffer) => {
      text += bytes.toString();
    });
    child.on('error', reject);
    child.on('close', (code) => {
      if (code === 0) resolve(text);
      else reject(new Error(`${program} ${args.join(' ')}: exit ${code ?? 'by a signal'}\n${text}`));
    });
  });
}

export function isCommandSet(name: string): boolean {
  return (process.env[name] ?? '') !== '';
}

export async function pollUntil(
  condition: () => Promise<boolean>,
  timeoutMs: number,
  description: string,
): Promise<number> {
  const startMs = performance.now();
  for (;;) {
    if (await condition().catch(() => false)) return performance.now() - startMs;
    if (performance.now() - startMs > timeoutMs)
      throw new Error(`Timed out after ${timeoutMs} ms waiting until ${description}`);
    await sleep(200);
  }
}
