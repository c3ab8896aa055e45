/**
 * Reads and writes the Secrets that the nodes fill in, and restores their entries from memory after a replacement
 * (`helm upgrade --force`, `kubectl replace`).
 *
 * The nodes add an annotation that the chart does not render. An edit keeps it and a replacement drops it, which
 * distinguishes a rotation from a loss. Its value is unique, so that a node without a copy, which annotates the empty
 * Secret anew, does not hide the replacement from the others.
 */
import type { V1Secret } from '@kubernetes/client-node';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import { CONFLICT, FORBIDDEN, NOT_FOUND, type ApiResult, type KubernetesApi } from './kubernetes-api.ts';

export interface KeptSecretsOptions {
  readonly namespace: string;
  /** The name of the cluster's Secret. */
  readonly secret: string;
  readonly pollMs: number;
  /** Entries of the cluster's Secret in the pod's volume, in base64. Used if the first read finds no cluster secret. */
  readonly mounted?: Readonly<Record<string, string>>;
}

/** Names the access key that a secret key was generated for, so that another one does not inherit it. */
export const OWNER_ANNOTATION = 'dht/generated-for';
export const ACCESS_KEY_ENTRY = 'AWS_ACCESS_KEY_ID';
const INCARNATION_ANNOTATION = 'dht/incarnation';

/** These durations are multiples of `pollMs`. */
const MAX_READ_INTERVAL_POLLS = 5;
/** By then, every running node has read every Secret. */
const SETTLE_POLLS = MAX_READ_INTERVAL_POLLS + 1;
const STALE_AFTER_POLLS = 10;
const RESTORE_TIMEOUT_POLLS = 10;

export class KeptSecrets {
  /** Resolves once the nodes that were already running have had time to restore what this one finds missing. */
  readonly whenSettled: Promise<void>;
  readonly #api: KubernetesApi;
  readonly #scope: TaskScope;
  readonly #log: Log;
  readonly #options: KeptSecretsOptions;
  readonly #copies = new Map<string, { readonly secret: V1Secret; readonly readAt: MonotonicMs }>();
  #isClusterSecretDeleted = false;

  constructor(api: KubernetesApi, { scope, log }: { scope: TaskScope; log: Log }, options: KeptSecretsOptions) {
    this.#api = api;
    this.#scope = scope;
    this.#log = log;
    this.#options = options;
    this.whenSettled = scope.wait(SETTLE_POLLS * options.pollMs);
  }

  /** Null unless the cluster's Secret has been deleted. The nodes may not create one, so they cannot restore it. */
  get deletionWarning(): string | null {
    if (!this.#isClusterSecretDeleted) return null;
    return (
      `The Secret ${this.#options.secret} has been deleted, and only the running pods have its keys. Keep them ` +
      'running, and recreate it with "helm upgrade". See docs/operations/kubernetes.md#lost-secret.'
    );
  }

  /** Keeps restoring the cluster's Secret, and every other one that has been read, until the scope stops. */
  start(): void {
    const { secret, pollMs } = this.#options;
    this.#scope.every(pollMs, 'cluster-secret-restore', () => this.#restore(secret), { startsNow: true });
    this.#scope.every(pollMs, 'generated-secrets-restore', async () => {
      const names = [...this.#copies.keys()].filter((name) => name !== secret);
      await Promise.all(names.map((name) => this.#restore(name)));
      return pollMs * Math.min(Math.max(names.length, 1), MAX_READ_INTERVAL_POLLS);
    });
  }

  /** Restores all Secrets now, also after the scope has stopped. Never rejects, and gives up after ten polls. */
  async restoreAll(): Promise<void> {
    const names = new Set([this.#options.secret, ...this.#copies.keys()]);
    const restoring = Promise.all([...names].map((name) => this.#restore(name)));
    await new Sleeper(this.#scope.clock).withTimeout(restoring, RESTORE_TIMEOUT_POLLS * this.#options.pollMs);
  }

  /** Returns the Secret, after restoring it if it has been replaced. Fails if that write fails. */
  async read(name: string): Promise<ApiResult<V1Secret>> {
    const { namespace, secret: clusterSecret, pollMs, mounted = {} } = this.#options;
    for (let attempt = 1; ; attempt++) {
      const result = await this.#api.call('secrets', 'get', () =>
        this.#api.core.readNamespacedSecret({ namespace, name }),
      );
      if (name === clusterSecret && result.kind !== 'no-response')
        this.#isClusterSecretDeleted = result.kind === 'http-error' && result.code === NOT_FOUND;
      const copy = this.#copies.get(name);
      const isStale =
        copy === undefined || elapsedMs(copy.readAt, this.#scope.clock.monotonicNow()) > STALE_AFTER_POLLS * pollMs;
      if (result.kind !== 'ok') {
        // The key has left the declaration, and must not return with a rollback.
        const isRemoved = result.kind === 'http-error' && [NOT_FOUND, FORBIDDEN].includes(result.code);
        if (isRemoved && isStale && name !== clusterSecret) this.#copies.delete(name);
        return result;
      }
      const fallback = name === clusterSecret && !result.body.data?.['secret'] ? { data: mounted } : {};
      const restored = restoreEntries(result.body, copy?.secret ?? fallback);
      if (restored === null) return this.#remember(name, result);
      // This node may have missed a rotation, so those with a recent copy go first.
      if (isStale && attempt === 1) {
        await this.#scope.wait(SETTLE_POLLS * pollMs);
        continue;
      }
      const written = await this.write(name, restored);
      if (written.kind === 'http-error' && written.code === CONFLICT) continue;
      if (written.kind === 'ok') this.#log.warn('Restored a Kubernetes Secret that had been replaced', { name });
      else this.#log.error('Cannot restore a replaced Kubernetes Secret', { name, detail: written.detail });
      return written;
    }
  }

  /** The resourceVersion in `secret` makes this a compare-and-swap. */
  async write(name: string, secret: V1Secret): Promise<ApiResult<V1Secret>> {
    const { metadata } = secret;
    const annotations = { [INCARNATION_ANNOTATION]: metadata?.resourceVersion ?? '', ...metadata?.annotations };
    const body = { ...secret, metadata: { ...metadata, annotations } };
    const result = await this.#api.call('secrets', 'update', () =>
      this.#api.core.replaceNamespacedSecret({ namespace: this.#options.namespace, name, body }),
    );
    return this.#remember(name, result);
  }

  async #restore(name: string): Promise<void> {
    const result = await this.read(name);
    if (result.kind === 'ok' && getIncarnation(result.body) === undefined) await this.write(name, result.body);
  }

  #remember(name: string, result: ApiResult<V1Secret>): ApiResult<V1Secret> {
    if (result.kind === 'ok') this.#copies.set(name, { secret: result.body, readAt: this.#scope.clock.monotonicNow() });
    return result;
  }
}

function getIncarnation({ metadata }: V1Secret): string | undefined {
  return metadata?.annotations?.[INCARNATION_ANNOTATION];
}

/** Returns `current` with the entries that a replacement has dropped since `copy`, or null if there are none. */
function restoreEntries(current: V1Secret, copy: V1Secret): V1Secret | null {
  if (getIncarnation(current) !== undefined && getIncarnation(current) === getIncarnation(copy)) return null;
  if (current.data?.[ACCESS_KEY_ENTRY] !== copy.data?.[ACCESS_KEY_ENTRY]) return null;
  const lost = Object.entries(copy.data ?? {}).filter(([entry, value]) => value !== '' && !current.data?.[entry]);
  if (lost.length === 0) return null;
  const ownAnnotations = Object.entries(copy.metadata?.annotations ?? {}).filter(([name]) =>
    [INCARNATION_ANNOTATION, OWNER_ANNOTATION].includes(name),
  );
  const annotations = { ...current.metadata?.annotations, ...Object.fromEntries(ownAnnotations) };
  return {
    ...current,
    metadata: { ...current.metadata, annotations },
    data: { ...current.data, ...Object.fromEntries(lost) },
  };
}
