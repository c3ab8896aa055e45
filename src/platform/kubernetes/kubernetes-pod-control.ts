/** Implements the PodControl port with the Kubernetes API. The chart's disruption budgets select on the same label. */
import type { V1Pod } from '@kubernetes/client-node';
import type { Clock } from '../../common/ports/clock.ts';
import {
  EVENT_TYPES,
  SCALE_DOWN_OBSTACLES,
  type EventReason,
  type Pod,
  type PodControl,
  type PodMarks,
  type PodResult,
} from './pod-control.ts';
import { isDenied, NOT_FOUND, type ApiResult, type KubernetesApi } from './kubernetes-api.ts';
import { parseOrdinal } from './ordinal.ts';

export interface KubernetesPodControlOptions {
  readonly namespace: string;
  readonly statefulSet: string;
}

const EVICTION_LABEL = 'dht/eviction';
const MINORITY_ANNOTATION = 'dht/minority';
const OBSTACLE_ANNOTATION = 'dht/scale-down-obstacle';
const OBSTACLE_DETAIL_ANNOTATION = 'dht/scale-down-detail';
const TOUCH_ANNOTATION = 'dht/budget-closed-at';
const NODE_SELECTOR = 'app.kubernetes.io/component=node';

export class KubernetesPodControl implements PodControl {
  readonly #api: KubernetesApi;
  readonly #clock: Clock;
  readonly #namespace: string;
  readonly #statefulSet: string;

  constructor(api: KubernetesApi, clock: Clock, { namespace, statefulSet }: KubernetesPodControlOptions) {
    this.#api = api;
    this.#clock = clock;
    this.#namespace = namespace;
    this.#statefulSet = statefulSet;
  }

  async listPods(): Promise<PodResult<readonly Pod[]>> {
    const request = { namespace: this.#namespace, labelSelector: NODE_SELECTOR };
    const result = toResult(await this.#api.call('pods', 'list', () => this.#api.core.listNamespacedPod(request)));
    if (result.kind !== 'ok') return result;
    return {
      kind: 'ok',
      value: result.value.items.map(toPod).filter(({ name }) => parseOrdinal(name, this.#statefulSet) !== null),
    };
  }

  async hasBudget(): Promise<PodResult<boolean>> {
    const request = { namespace: this.#namespace, name: `${this.#statefulSet}-blocked` };
    const response = await this.#api.call('poddisruptionbudgets', 'get', () =>
      this.#api.policy.readNamespacedPodDisruptionBudget(request),
    );
    if (response.kind === 'http-error' && response.code === NOT_FOUND) return { kind: 'ok', value: false };
    const result = toResult(response);
    return result.kind === 'ok' ? { kind: 'ok', value: true } : result;
  }

  markPod(pod: Pod, marks: Partial<PodMarks>): Promise<PodResult> {
    const { eviction, isInMinority, obstacle } = { ...pod, ...marks };
    return this.#patchMetadata(pod.name, {
      resourceVersion: pod.version,
      labels: { [EVICTION_LABEL]: eviction },
      annotations: {
        [MINORITY_ANNOTATION]: isInMinority ? 'true' : null,
        [OBSTACLE_ANNOTATION]: obstacle?.kind ?? null,
        [OBSTACLE_DETAIL_ANNOTATION]: obstacle?.detail ?? null,
      },
    });
  }

  touchPod({ name }: Pod): Promise<PodResult> {
    const time = new Date(this.#clock.wallNow()).toISOString();
    return this.#patchMetadata(name, { annotations: { [TOUCH_ANNOTATION]: time } });
  }

  async evictPod(name: string, { isDryRun }: { readonly isDryRun: boolean }): Promise<PodResult> {
    const namespace = this.#namespace;
    const request = { namespace, name, body: { metadata: { name, namespace } }, ...(isDryRun && { dryRun: 'All' }) };
    return toResult(
      await this.#api.call('pods/eviction', 'create', () => this.#api.core.createNamespacedPodEviction(request)),
    );
  }

  async #patchMetadata(name: string, metadata: object): Promise<PodResult> {
    const request = { namespace: this.#namespace, name, body: { metadata } };
    const { PatchStrategy, setHeaderOptions } = await import('@kubernetes/client-node');
    const options = setHeaderOptions('Content-Type', PatchStrategy.MergePatch);
    return toResult(await this.#api.call('pods', 'patch', () => this.#api.core.patchNamespacedPod(request, options)));
  }

  async deletePod({ name, version }: Pod, graceMs: number): Promise<PodResult> {
    const body = { gracePeriodSeconds: graceMs / 1000, preconditions: { resourceVersion: version } };
    const request = { namespace: this.#namespace, name, body };
    return toResult(await this.#api.call('pods', 'delete', () => this.#api.core.deleteNamespacedPod(request)));
  }

  async createEvent({ name, uid }: Pod, reason: EventReason, message: string): Promise<PodResult> {
    const namespace = this.#namespace;
    const now = new Date(this.#clock.wallNow());
    const body = {
      metadata: { generateName: `${name}.` },
      involvedObject: { apiVersion: 'v1', kind: 'Pod', namespace, name, uid },
      type: EVENT_TYPES[reason],
      reason,
      message,
      source: { component: 'dht' },
      count: 1,
      firstTimestamp: now,
      lastTimestamp: now,
    };
    return toResult(
      await this.#api.call('events', 'create', () => this.#api.core.createNamespacedEvent({ namespace, body })),
    );
  }
}

function toResult<T>(result: ApiResult<T>): PodResult<T> {
  if (result.kind === 'ok') return { kind: 'ok', value: result.body };
  return { kind: isDenied(result) ? 'denied' : 'unknown', detail: result.detail };
}

function toPod({ metadata = {}, status }: V1Pod): Pod {
  const conditions = status?.conditions?.filter((condition) => condition.status === 'True') ?? [];
  const label = metadata.labels?.[EVICTION_LABEL];
  const kind = SCALE_DOWN_OBSTACLES.find((name) => name === metadata.annotations?.[OBSTACLE_ANNOTATION]);
  return {
    name: metadata.name ?? '',
    uid: metadata.uid ?? '',
    version: metadata.resourceVersion ?? '',
    ownerUid: metadata.ownerReferences?.find(({ controller }) => controller)?.uid ?? null,
    revision: metadata.labels?.['controller-revision-hash'] ?? '',
    isReady: conditions.some(({ type }) => type === 'Ready'),
    eviction: label === 'blocked' || label === 'allowed' ? label : null,
    isInMinority: metadata.annotations?.[MINORITY_ANNOTATION] === 'true',
    obstacle: kind === undefined ? null : { kind, detail: metadata.annotations?.[OBSTACLE_DETAIL_ANNOTATION] ?? '' },
    deletion:
      metadata.deletionTimestamp === undefined
        ? null
        : {
            graceMs: (metadata.deletionGracePeriodSeconds ?? 0) * 1000,
            deadlineMs: metadata.deletionTimestamp.getTime(),
            isEviction: conditions.some(({ type }) => type === 'DisruptionTarget'),
          },
  };
}
