/**
 * Coordinates the nodes of an installation through their shared Kubernetes Secret. The chart renders the Secret empty
 * and keeps it on uninstall. Nodes write it with compare-and-swap; the loser of a race reads the winner's value.
 *
 * `secret`: the first node generates 32 random bytes. No node contacts a peer before it has the secret.
 *
 * `clusterId`: written by the bootstrap node just before bootstrapping. While it is set no other node may bootstrap, so
 * a node that lost its disk waits for its cluster instead of creating a second one. A member writes its own cluster ID
 * if the entry is empty, and exits if the entry names another cluster.
 *
 * `statefulSetUid`: the StatefulSet in which that cluster last started. It distinguishes a reinstall from the loss of
 * volumes under a running installation; see `claimBootstrap`.
 *
 * `tokens`: every node ensures that this is set before bootstrapping. A cluster ID without tokens therefore means that
 * the cluster predates authentication and its clients have no token.
 *
 * Reads and writes of the Secret are retried indefinitely. Source: protocol#bootstrap, I2.
 */
import type { Clock } from '../../common/ports/clock.ts';
import {
  ANONYMOUS_ACCESS,
  type ClusterInfo,
  type ClusterRecord,
  type BootstrapAuthorization,
} from '../../common/ports/cluster-info.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';

export interface ClusterAgreementDeps {
  readonly info: ClusterInfo;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

type Changes = Partial<ClusterRecord> | null;

/** Bounds of the exponential retry backoff. */
const MIN_RETRY_MS = 250;
const MAX_RETRY_MS = 10_000;
const SECRET_BYTES = 32;
const TOKEN_BYTES = 24;

export class ClusterAgreement {
  readonly #deps: ClusterAgreementDeps;

  constructor(deps: ClusterAgreementDeps) {
    this.#deps = deps;
  }

  /** Returns the cluster secret, generating it if no node has yet. */
  async ensureSecret(): Promise<string> {
    const record = await this.#getOrCreate('secret', () => this.#deps.random.hex(SECRET_BYTES));
    return record.secret ?? '';
  }

  /**
   * Records `clusterId` in the Secret, which authorizes the caller to bootstrap that cluster.
   *
   * If the Secret already records another cluster, that ID is replaced only after a reinstall on new volumes. This
   * requires that the other cluster last ran in a different StatefulSet, and that no PersistentVolumeClaim is older
   * than the current StatefulSet. If either condition cannot be checked, bootstrap is denied.
   *
   * @param statefulSetUid - The UID of the caller's StatefulSet, or null if it could not be read.
   */
  async claimBootstrap(clusterId: string, statefulSetUid: string | null): Promise<BootstrapAuthorization> {
    let reason = '';
    const record = await this.#update('clusterId', async (current) => {
      if (current.clusterId === clusterId) return null;
      if (current.clusterId === null) return { clusterId, statefulSetUid: statefulSetUid ?? '' };
      const claims = await this.#deps.info.retainedClaims();
      if (claims.kind === 'unknown') reason = `its volumes could not be checked: ${claims.detail}`;
      else if (claims.names.length > 0) reason = `these claims may hold its data: ${claims.names.join(', ')}`;
      else if (current.statefulSetUid === null || current.statefulSetUid === claims.statefulSetUid)
        reason = 'it may have run in this StatefulSet';
      else return { clusterId, statefulSetUid: claims.statefulSetUid };
      return null;
    });
    if (record.clusterId === clusterId) return { kind: 'authorized' };
    return {
      kind: 'denied',
      detail:
        `the installation's Secret records cluster ${record.clusterId ?? ''}, and ${reason}; waiting for a member ` +
        'of it (if all its volumes are permanently lost, remove the clusterId entry)',
    };
  }

  /**
   * Records that cluster `clusterId` runs in the given StatefulSet, unless the Secret names another cluster.
   *
   * @returns The recorded cluster ID.
   */
  async recordMember(clusterId: string, statefulSetUid: string | null): Promise<string> {
    const record = await this.#update('clusterId', (current) => {
      if (current.clusterId !== null && current.clusterId !== clusterId) return null;
      if (current.clusterId === clusterId && current.statefulSetUid === statefulSetUid) return null;
      // Clear the entry if the UID is unknown, because a stale UID would later be mistaken for a reinstall.
      return { clusterId, statefulSetUid: statefulSetUid ?? '' };
    });
    return record.clusterId ?? '';
  }

  /**
   * Returns the gateway tokens, generating the initial token if no node has yet.
   *
   * @param allowLegacyAnonymous - Keep anonymous access for an existing cluster that predates tokens.
   */
  async ensureTokens(allowLegacyAnonymous: boolean): Promise<string> {
    const generateToken = (): string => `first:${this.#deps.random.hex(TOKEN_BYTES)}`;
    const record = await this.#getOrCreate('tokens', ({ clusterId }) =>
      clusterId !== null && allowLegacyAnonymous ? ANONYMOUS_ACCESS : generateToken(),
    );
    return record.tokens ?? '';
  }

  #getOrCreate(entry: keyof ClusterRecord, generate: (record: ClusterRecord) => string): Promise<ClusterRecord> {
    return this.#update(entry, (record) => (record[entry] === null ? { [entry]: generate(record) } : null));
  }

  /** Read-modify-write. `change` returns the entries to write, or null to leave the record as it is. */
  async #update(
    entry: keyof ClusterRecord,
    change: (record: ClusterRecord) => Changes | Promise<Changes>,
  ): Promise<ClusterRecord> {
    for (let retryMs = MIN_RETRY_MS; ; retryMs = Math.min(MAX_RETRY_MS, retryMs * 2)) {
      const readResult = await this.#deps.info.record();
      if (readResult.kind === 'record') {
        const changes = await change(readResult.record);
        if (changes === null) return readResult.record;
        const writeResult = await this.#deps.info.fill(changes, readResult.version);
        if (writeResult.kind === 'filled') {
          this.#deps.log.info('Updated the Kubernetes Secret', { entry });
          return { ...readResult.record, ...changes };
        }
        if (writeResult.kind === 'conflict') continue;
        this.#deps.log.warn('Cannot write the Kubernetes Secret', { entry, detail: writeResult.detail });
      } else {
        this.#deps.log.warn('Cannot read the Kubernetes Secret', { entry, detail: readResult.detail });
      }
      await this.#sleep(retryMs * (0.5 + this.#deps.random.float() / 2));
    }
  }

  #sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      this.#deps.clock.after(delayMs, resolve);
    });
  }
}
