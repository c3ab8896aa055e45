/**
 * A pod's interface to its Kubernetes installation (one StatefulSet and its shared Secret). It provides the cluster
 * secret and the root key, authorizes bootstrap, verifies the cluster ID and detects members whose pods were removed
 * by a scale-down.
 *
 * None of this is on the data path. During a Kubernetes API outage a running cluster keeps serving. Only the initial
 * secret fetch, bootstrap and decommissioning are delayed or skipped.
 */
import { getCodeWidth, type ErasureCode } from '../../common/domain/bodies/erasure-code.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { ClusterInfo, DesiredNodes, HostZone, BootstrapAuthorization } from '../../common/ports/cluster-info.ts';
import type { DeclarationSource } from '../../common/ports/declaration-source.ts';
import type { Log } from '../../common/ports/log.ts';
import type { PodControl } from './pod-control.ts';
import type { Random } from '../../common/ports/random.ts';
import { ClusterAgreement, type ClusterAgreementDeps, type WaitListener } from './cluster-agreement.ts';
import type { KeptSecrets } from './kept-secrets.ts';
import { ORPHAN_CHECK_INTERVAL_MS, findOrphanMembers, type OrphanCheckInput } from './orphan-members.ts';
import { isSurplus } from './scaling-rules.ts';
import { protectStartup } from './startup-protection.ts';

export interface InstallationDeps extends Pick<ClusterAgreementDeps, 'readSupplied' | 'hasOwnData'> {
  readonly secrets: Pick<KeptSecrets, 'restoreAll' | 'deletionWarning'>;
  readonly declarationSource?: DeclarationSource | null;
  readonly info: ClusterInfo;
  readonly pods: PodControl;
  readonly scope: TaskScope;
  readonly random: Random;
  readonly log: Log;
}

export interface InstallationOptions {
  readonly podName: string;
  readonly statefulSet: string;
  readonly orphanRemovalDelayMs: number;
}

type OrphanRing = Pick<OrphanCheckInput, 'members' | 'replicationFactor'>;
type OrphanHandler = (names: readonly string[]) => unknown;

const MAX_BOOTSTRAP_NODES = 3;
/** If all attempts fail, the node falls back to --bootstrap-expect. */
const MAX_STARTUP_READ_ATTEMPTS = 5;
const RETRY_DELAY_MS = 500;

export class Installation {
  readonly #deps: InstallationDeps;
  readonly #options: InstallationOptions;
  readonly #agreement: ClusterAgreement;
  /** UID of the StatefulSet that owns this pod, or null if it could not be read. */
  #ownerUid: string | null = null;
  /** Set once the Secret is known to record this node's cluster. */
  #clusterId: string | null = null;
  /** The previous read of the StatefulSet. A member counts as orphaned only if two consecutive reads agree. */
  #previousRead: DesiredNodes | null = null;
  #desiredMembers: number | null = null;
  #ordinals: readonly number[] = [];

  constructor(deps: InstallationDeps, options: InstallationOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#agreement = new ClusterAgreement(deps, options.podName);
  }

  get api(): Pick<InstallationDeps, 'info' | 'pods' | 'secrets'> {
    const { info, pods, secrets } = this.#deps;
    return { info, pods, secrets };
  }

  /** Null unless the declaration file is the chart's. */
  get declarationSource(): DeclarationSource | null {
    return this.#deps.declarationSource ?? null;
  }

  /** Returns the cluster secret, waiting until it is stored in the Secret. */
  ensureSecret(onWait?: WaitListener): Promise<string> {
    return this.#agreement.ensureSecret(onWait);
  }

  /** Call before the process exits, because it may hold the last copy. See `KeptSecrets.restoreAll`. */
  restoreSecrets(): Promise<void> {
    return this.#deps.secrets.restoreAll();
  }

  /** See `ClusterAgreement.ensureRootKey`. Waits until the Secret is readable. */
  ensureRootKey(): Promise<string> {
    return this.#agreement.ensureRootKey();
  }

  /** See `ClusterAgreement.adoptRootKey`. Waits until the key is stored. */
  adoptRootKey(rootKey: string): Promise<string> {
    return this.#agreement.adoptRootKey(rootKey);
  }

  /** Returns null if the Secret records no cluster. Waits until it is readable. */
  readClusterId(): Promise<string | null> {
    return this.#agreement.readClusterId();
  }

  /**
   * Returns the initial cluster size, or null if it cannot be read. It is the desired replica count, at most three, or
   * the width of the code.
   */
  async readBootstrapCount(code: ErasureCode | null = null): Promise<number | null> {
    const desiredNodes = await this.#readWithRetry('the desired replica count', () => this.#readDesiredNodes());
    if (desiredNodes.kind !== 'known') return null;
    this.#ownerUid = desiredNodes.uid;
    return code === null ? Math.max(1, Math.min(MAX_BOOTSTRAP_NODES, desiredNodes.replicas)) : getCodeWidth(code);
  }

  /** Returns the names of the StatefulSet's nodes, as of its last successful read. */
  listNodeNames(port: number): readonly string[] {
    return this.#ordinals.map((ordinal) => `${this.#options.statefulSet}-${ordinal}:${port}`);
  }

  /** Returns the zone of a Kubernetes node, or null if it cannot be read. */
  async readZone(host: string): Promise<string | null> {
    const { info, log } = this.#deps;
    const result = await this.#readWithRetry('the zone', () => info.getHostZone(host));
    if (result.kind === 'known') return result.zone;
    log.warn('Cannot read the zone of the Kubernetes node; keeping the previous zone', { host, detail: result.detail });
    return null;
  }

  /** Blocks this pod's eviction while `start` runs. See `protectStartup`. */
  protectStartup<T>(start: () => Promise<T>, isMember: (node: T) => boolean): Promise<T> {
    return protectStartup({ ...this.#deps, podName: this.#options.podName }, start, isMember);
  }

  /** Requests permission to bootstrap a cluster. The new cluster's ID is `nodeId`. */
  claimBootstrap(nodeId: string): Promise<BootstrapAuthorization> {
    return this.#agreement.claimBootstrap(nodeId, this.#ownerUid);
  }

  /** Returns null if `clusterId` matches the ID in the Secret. Otherwise returns a description of the mismatch. */
  async checkClusterId(clusterId: string): Promise<string | null> {
    const recordedId = await this.#agreement.recordMember(clusterId, this.#ownerUid);
    if (recordedId === clusterId) this.#clusterId = clusterId;
    return recordedId === clusterId
      ? null
      : `the data on this volume belongs to cluster ${clusterId}, but the Secret records cluster ${recordedId}; ` +
          'either the volume or the Secret belongs to another installation';
  }

  /**
   * The desired replica count at the last read, or null if that read failed. Refreshed once a minute by orphan
   * detection.
   */
  get desiredMembers(): number | null {
    return this.#desiredMembers;
  }

  /** Delays a stop signal while a surplus pod opens its volume, because only a started node can hand off its data. */
  async waitIfSurplus(isOpening: () => boolean): Promise<void> {
    const { podName, statefulSet } = this.#options;
    for (; isOpening() && !this.#deps.scope.isStopped; await this.#deps.scope.wait(RETRY_DELAY_MS)) {
      if (!isSurplus(podName, statefulSet, await this.#readDesiredNodes())) return;
    }
  }

  /** Periodically reports orphans (down members whose pods were removed by a scale-down). */
  watchOrphans(getRing: () => OrphanRing, onOrphans: OrphanHandler): void {
    this.#deps.scope.every(ORPHAN_CHECK_INTERVAL_MS, 'orphan-check', () => this.#checkForOrphans(getRing, onOrphans));
  }

  async #checkForOrphans(getRing: () => OrphanRing, onOrphans: OrphanHandler): Promise<void> {
    const { statefulSet, orphanRemovalDelayMs } = this.#options;
    const latestRead = await this.#readDesiredNodes();
    const orphans = findOrphanMembers({
      statefulSet,
      orphanRemovalDelayMs,
      latestRead,
      previousRead: this.#previousRead,
      ...getRing(),
    });
    this.#previousRead = latestRead;
    if (latestRead.kind !== 'known' || !(await this.#isOwnedBy(latestRead.uid))) return;
    if (orphans.length > 0) await onOrphans(orphans);
    if (latestRead.uid === this.#ownerUid) return;
    this.#ownerUid = latestRead.uid;
    // With the old UID in the Secret, the loss of all volumes would pass for a reinstall.
    if (this.#clusterId !== null) await this.#agreement.recordOwner(this.#clusterId, latestRead.uid);
  }

  /** A StatefulSet that is recreated around running pods adopts them, so that is assumed if the pod cannot be read. */
  async #isOwnedBy(uid: string): Promise<boolean> {
    if (uid === this.#ownerUid) return true;
    const pods = await this.#deps.pods.listPods();
    return (
      pods.kind !== 'ok' || pods.value.some(({ name, ownerUid }) => name === this.#options.podName && ownerUid === uid)
    );
  }

  async #readDesiredNodes(): Promise<DesiredNodes> {
    const desiredNodes = await this.#deps.info.getDesiredNodes();
    this.#desiredMembers = desiredNodes.kind === 'known' ? desiredNodes.replicas : null;
    if (desiredNodes.kind === 'known')
      this.#ordinals = Array.from({ length: desiredNodes.replicas }, (_, i) => desiredNodes.firstOrdinal + i);
    return desiredNodes;
  }

  async #readWithRetry<T extends DesiredNodes | HostZone>(subject: string, read: () => Promise<T>): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      const result = await read();
      if (result.kind !== 'unknown' || attempt >= MAX_STARTUP_READ_ATTEMPTS) return result;
      this.#deps.log.warn(`Cannot read ${subject}`, { detail: result.detail });
      await this.#deps.scope.wait(RETRY_DELAY_MS);
    }
  }
}
