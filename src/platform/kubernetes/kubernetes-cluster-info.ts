/**
 * Implements the ClusterInfo port with the Kubernetes API. It reads the StatefulSet, reads and conditionally updates
 * the Secret that stores the cluster's identity, and lists volume claims before a new cluster is bootstrapped.
 *
 * There is no watch or cache, because a stale replica count is dangerous and watches can fail silently. The count is
 * needed only at SIGTERM, and once a minute to detect members that were scaled away.
 *
 * Every call completes within `callTimeoutMs` (the client library has no timeout). No method throws; failures are
 * returned as "unknown". The library is large (60 MB on disk), so it is imported lazily.
 */
import type { ApiException, AppsV1Api, CoreV1Api, KubeConfig, V1Secret, V1StatefulSet } from '@kubernetes/client-node';
import type {
  ClusterInfo,
  ClusterRecord,
  ClusterRecordOutcome,
  DesiredNodes,
  HostZone,
  RecordUpdateOutcome,
  RetainedClaims,
} from '../../common/ports/cluster-info.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { declareLabels, type Counter, type Gauge, type Meter } from '../../common/ports/meter.ts';
import { parseOrdinal } from './ordinal.ts';

export interface KubernetesClusterInfoDeps {
  readonly clock: Clock;
  readonly meter: Meter;
  /** Added to the options of each connection, such as its `lookup`. */
  readonly socketOptions?: object;
}

export interface KubernetesClusterInfoOptions {
  readonly namespace: string;
  readonly statefulSet: string;
  readonly secret: string;
  readonly callTimeoutMs: number;
}

/** The resources that have a last-sync metric. PersistentVolumeClaims and Nodes are read too rarely to need one. */
const SYNC_METRIC_RESOURCES = ['statefulsets', 'secrets'] as const;
type Resource = (typeof SYNC_METRIC_RESOURCES)[number] | 'persistentvolumeclaims' | 'nodes';
type Verb = 'get' | 'list' | 'update';

/** Name of the chart's volume claim template. */
const DATA_CLAIM_TEMPLATE = 'data';
const ZONE_LABEL = 'topology.kubernetes.io/zone';

type ApiResult<T> =
  | { readonly kind: 'ok'; readonly body: T }
  | { readonly kind: 'http-error'; readonly code: number; readonly detail: string }
  | { readonly kind: 'no-response'; readonly detail: string };

const CODE_LABELS = ['200', '401', '403', '404', '409', '500', 'timeout', 'error'];
const API_CALLS: readonly (readonly [Resource, Verb])[] = [
  ['statefulsets', 'get'],
  ['secrets', 'get'],
  ['secrets', 'update'],
  ['persistentvolumeclaims', 'list'],
];
const CONFLICT = 409;
const NOT_FOUND = 404;

export class KubernetesClusterInfo implements ClusterInfo {
  readonly #clock: Clock;
  readonly #options: KubernetesClusterInfoOptions;
  readonly #apps: AppsV1Api;
  readonly #core: CoreV1Api;
  readonly #requests: Counter;
  readonly #lastSync: Gauge;

  private constructor(
    deps: KubernetesClusterInfoDeps,
    options: KubernetesClusterInfoOptions,
    apps: AppsV1Api,
    core: CoreV1Api,
  ) {
    this.#clock = deps.clock;
    this.#options = options;
    this.#apps = apps;
    this.#core = core;
    this.#requests = deps.meter.counter({
      name: 'dht_kubernetes_requests_total',
      help: 'Kubernetes API requests. The code label is "timeout" or "error" if there was no response.',
      labelNames: ['resource', 'verb', 'code'],
      initial: API_CALLS.flatMap(([resource, verb]) => CODE_LABELS.map((code) => ({ resource, verb, code }))),
    });
    this.#lastSync = deps.meter.gauge({
      name: 'dht_kubernetes_last_sync_timestamp_seconds',
      help:
        'Unix time of the last successful read or update of the resource through the Kubernetes API; 0 if none ' +
        'yet.',
      ...declareLabels({ resource: SYNC_METRIC_RESOURCES }),
    });
  }

  /** @param configure - Configures API access. Defaults to the pod's service account. */
  static async load(
    deps: KubernetesClusterInfoDeps,
    options: KubernetesClusterInfoOptions,
    configure?: (config: KubeConfig) => void,
  ): Promise<KubernetesClusterInfo> {
    const library = await import('@kubernetes/client-node');
    const config = new library.KubeConfig();
    if (configure === undefined) config.loadFromCluster();
    else configure(config);
    const createOptions = config.createDispatcherOptions.bind(config);
    config.createDispatcherOptions = (...args) => {
      const created = createOptions(...args);
      return created.type === 'agent'
        ? { ...created, connect: { ...created.connect, ...deps.socketOptions } }
        : created;
    };
    return new KubernetesClusterInfo(
      deps,
      options,
      config.makeApiClient(library.AppsV1Api),
      config.makeApiClient(library.CoreV1Api),
    );
  }

  async getDesiredNodes(): Promise<DesiredNodes> {
    const result = await this.#readStatefulSet();
    if (result.kind === 'http-error' && result.code === NOT_FOUND) return { kind: 'gone' };
    if (result.kind !== 'ok') return { kind: 'unknown', detail: result.detail };
    const { metadata, spec } = result.body;
    if (metadata?.uid === undefined || spec?.replicas === undefined)
      return { kind: 'unknown', detail: 'the StatefulSet has no uid or no replicas' };
    return {
      kind: 'known',
      uid: metadata.uid,
      replicas: spec.replicas,
      firstOrdinal: spec.ordinals?.start ?? 0,
      isDeleting: metadata.deletionTimestamp !== undefined,
    };
  }

  async getHostZone(name: string): Promise<HostZone> {
    const result = await this.#call('nodes', 'get', () => this.#core.readNode({ name }));
    if (result.kind !== 'ok') return { kind: 'unknown', detail: result.detail };
    return { kind: 'known', zone: result.body.metadata?.labels?.[ZONE_LABEL] ?? '' };
  }

  async listRetainedClaims(): Promise<RetainedClaims> {
    const { namespace, statefulSet } = this.#options;
    const statefulSetResult = await this.#readStatefulSet();
    if (statefulSetResult.kind !== 'ok') return { kind: 'unknown', detail: statefulSetResult.detail };
    const { uid, creationTimestamp: createdAt } = statefulSetResult.body.metadata ?? {};
    if (uid === undefined || createdAt === undefined)
      return { kind: 'unknown', detail: 'the StatefulSet has no uid or creationTimestamp' };
    // Match by name, as the StatefulSet controller does: claims created by hand or restored may have no labels.
    const claims = await this.#call('persistentvolumeclaims', 'list', () =>
      this.#core.listNamespacedPersistentVolumeClaim({ namespace }),
    );
    if (claims.kind !== 'ok') return { kind: 'unknown', detail: claims.detail };
    // Include the chart's template even if this StatefulSet has none, because an earlier release may have used it.
    const templates = [
      DATA_CLAIM_TEMPLATE,
      ...(statefulSetResult.body.spec?.volumeClaimTemplates ?? []).map((t) => t.metadata?.name),
    ];
    const names = claims.body.items
      .filter(({ metadata }) => metadata?.creationTimestamp === undefined || metadata.creationTimestamp < createdAt)
      .map(({ metadata }) => metadata?.name ?? '')
      .filter((name) => templates.some((template) => parseOrdinal(name, `${template ?? ''}-${statefulSet}`) !== null));
    return { kind: 'known', statefulSetUid: uid, names };
  }

  async readRecord(): Promise<ClusterRecordOutcome> {
    const secretResult = await this.#readSecret();
    if (secretResult.kind !== 'ok') return { kind: 'unknown', detail: secretResult.detail };
    const { data, metadata } = secretResult.body;
    const version = metadata?.resourceVersion;
    if (version === undefined) return { kind: 'unknown', detail: 'the Secret has no resourceVersion' };
    const record = {
      secret: decodeEntry(data?.['secret']),
      clusterId: decodeEntry(data?.['clusterId']),
      statefulSetUid: decodeEntry(data?.['statefulSetUid']),
      rootKey: decodeEntry(data?.['rootKey']),
      tokens: decodeEntry(data?.['tokens']),
      tokensMigrated: decodeEntry(data?.['tokensMigrated']),
    };
    return { kind: 'record', record, version };
  }

  async updateRecord(entries: Partial<ClusterRecord>, version: string): Promise<RecordUpdateOutcome> {
    const { namespace, secret } = this.#options;
    const secretResult = await this.#readSecret();
    if (secretResult.kind !== 'ok') return { kind: 'unknown', detail: secretResult.detail };
    if (secretResult.body.metadata?.resourceVersion !== version) return { kind: 'conflict' };
    const data = { ...secretResult.body.data };
    for (const [key, value] of Object.entries(entries))
      if (value !== null) data[key] = Buffer.from(value, 'utf8').toString('base64');
    const result = await this.#call('secrets', 'update', () =>
      this.#core.replaceNamespacedSecret({ namespace, name: secret, body: { ...secretResult.body, data } }),
    );
    if (result.kind === 'ok') return { kind: 'updated' };
    return result.kind === 'http-error' && result.code === CONFLICT
      ? { kind: 'conflict' }
      : { kind: 'unknown', detail: result.detail };
  }

  #readStatefulSet(): Promise<ApiResult<V1StatefulSet>> {
    const { namespace, statefulSet: name } = this.#options;
    return this.#call('statefulsets', 'get', () => this.#apps.readNamespacedStatefulSet({ namespace, name }));
  }

  #readSecret(): Promise<ApiResult<V1Secret>> {
    const { namespace, secret } = this.#options;
    return this.#call('secrets', 'get', () => this.#core.readNamespacedSecret({ namespace, name: secret }));
  }

  async #call<T>(resource: Resource, verb: Verb, run: () => Promise<T>): Promise<ApiResult<T>> {
    const { callTimeoutMs } = this.#options;
    const timeout = Promise.withResolvers<ApiResult<T>>();
    const timer = this.#clock.after(callTimeoutMs, () => {
      timeout.resolve({
        kind: 'no-response',
        detail: `no response from the Kubernetes API within ${callTimeoutMs} ms`,
      });
    });
    const result = await Promise.race([
      timeout.promise,
      run().then(
        (body): ApiResult<T> => ({ kind: 'ok', body }),
        (error: unknown): ApiResult<T> => toFailure(resource, verb, error),
      ),
    ]);
    timer.cancel();
    const code =
      result.kind === 'ok'
        ? '200'
        : result.kind === 'http-error'
          ? String(result.code)
          : result.detail.startsWith('no response')
            ? 'timeout'
            : 'error';
    this.#requests.add(1, { resource, verb, code: CODE_LABELS.includes(code) ? code : '500' });
    const isSynced = result.kind === 'ok' || (result.kind === 'http-error' && result.code === NOT_FOUND);
    if (isSynced && resource !== 'persistentvolumeclaims' && resource !== 'nodes')
      this.#lastSync.set(this.#clock.wallNow() / 1000, { resource });
    return result;
  }
}

/** Only the client library's ApiException carries an HTTP status. Any other error is a network failure. */
function toFailure(resource: Resource, verb: Verb, error: unknown): ApiResult<never> {
  const code = error instanceof Error && 'code' in error ? (error as ApiException<unknown>).code : null;
  if (typeof code === 'number')
    return { kind: 'http-error', code, detail: `the Kubernetes API returned ${code} for ${verb} ${resource}` };
  return {
    kind: 'no-response',
    detail: `the Kubernetes API is unreachable: ${error instanceof Error ? error.message : String(error)}`,
  };
}

function decodeEntry(value: string | undefined): string | null {
  if (value === undefined || value === '') return null;
  return Buffer.from(value, 'base64').toString('utf8').trim() || null;
}
