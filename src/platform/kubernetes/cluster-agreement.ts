/**
 * Agreement through the installation's Secret. The chart renders it empty and keeps it on uninstall. Nodes write it
 * with compare-and-swap updates; the loser of a race reads the winner's value.
 *
 * - *secret*: the first node generates 32 random bytes. No node contacts a peer before it has the secret.
 * - *clusterId*: the bootstrap node writes it just before bootstrapping. While it is set no other node may bootstrap,
 *   so a node that lost its disk waits for its cluster instead of creating a second one. A member fills an empty entry
 *   with its own cluster's ID and refuses to run if the entry names another cluster.
 * - *statefulSetUid*: the StatefulSet in which that cluster last started. It distinguishes a reinstall from the loss
 *   of volumes under a running installation; see `claimBootstrap`.
 * - *tokens*: every node fills this before bootstrapping. A cluster ID without tokens therefore means that the cluster
 *   predates authentication and that its clients have no token.
 *
 * Reads and writes of the Secret are retried indefinitely.
 * Source: protocol#founding, I2.
 */
import type { Clock } from '../../common/ports/clock.ts';
import {
  EVERYBODY,
  type ClusterInfo,
  type ClusterRecord,
  type FoundingPermit,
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

/** Milliseconds before the first repeated read, and at most. */
const RETRY_MIN_MS = 250;
const RETRY_MAX_MS = 10_000;
const SECRET_BYTES = 32;
const TOKEN_BYTES = 24;

export class ClusterAgreement {
  readonly #deps: ClusterAgreementDeps;

  constructor(deps: ClusterAgreementDeps) {
    this.#deps = deps;
  }

  /** The secret of the installation, filled in by this node if it was the first. */
  async secret(): Promise<string> {
    const record = await this.#agreed('secret', () => this.#deps.random.hex(SECRET_BYTES));
    return record.secret ?? '';
  }

  /**
   * Records `clusterId` as the installation's cluster so that the caller may bootstrap it.
   *
   * A different recorded cluster is replaced only after a reinstall on new volumes: it last ran in another StatefulSet,
   * and no data volume claim predates the current one. If either fact is unknown, the request is refused.
   *
   * @param statefulSetUid - The caller's StatefulSet, or null if it could not be read.
   */
  async claimBootstrap(clusterId: string, statefulSetUid: string | null): Promise<FoundingPermit> {
    let refusal = '';
    const record = await this.#update('clusterId', async (current) => {
      if (current.clusterId === clusterId) return null;
      if (current.clusterId === null) return { clusterId, statefulSetUid: statefulSetUid ?? '' };
      const claims = await this.#deps.info.retainedClaims();
      if (claims.kind === 'unknown') refusal = `its volumes could not be checked: ${claims.detail}`;
      else if (claims.names.length > 0) refusal = `these claims may hold its data: ${claims.names.join(', ')}`;
      else if (current.statefulSetUid === null || current.statefulSetUid === claims.statefulSetUid)
        refusal = 'it may have run in this StatefulSet';
      else return { clusterId, statefulSetUid: claims.statefulSetUid };
      return null;
    });
    if (record.clusterId === clusterId) return { kind: 'permitted' };
    return {
      kind: 'refused',
      detail:
        `the installation's Secret records cluster ${record.clusterId ?? ''}, and ${refusal}; waiting for a member ` +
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
      // Clear the entry if the UID is unknown: a stale one would later look like a reinstall.
      return { clusterId, statefulSetUid: statefulSetUid ?? '' };
    });
    return record.clusterId ?? '';
  }

  /**
   * Who may use the gateway: whoever has the first token, which this node makes if nobody did before. `isOldRingOpen`:
   * a ring that was founded before there were first tokens stays open to everybody.
   */
  async tokens(isOldRingOpen: boolean): Promise<string> {
    const first = (): string => `first:${this.#deps.random.hex(TOKEN_BYTES)}`;
    const record = await this.#agreed('tokens', ({ clusterId }) =>
      clusterId !== null && isOldRingOpen ? EVERYBODY : first(),
    );
    return record.tokens ?? '';
  }

  #agreed(entry: keyof ClusterRecord, fresh: (record: ClusterRecord) => string): Promise<ClusterRecord> {
    return this.#update(entry, (record) => (record[entry] === null ? { [entry]: fresh(record) } : null));
  }

  /** Read-modify-write. `change` returns the entries to write, or null to leave the record as it is. */
  async #update(
    entry: keyof ClusterRecord,
    change: (record: ClusterRecord) => Changes | Promise<Changes>,
  ): Promise<ClusterRecord> {
    for (let retryMs = RETRY_MIN_MS; ; retryMs = Math.min(RETRY_MAX_MS, retryMs * 2)) {
      const found = await this.#deps.info.record();
      if (found.kind === 'record') {
        const changes = await change(found.record);
        if (changes === null) return found.record;
        const filled = await this.#deps.info.fill(changes, found.version);
        if (filled.kind === 'filled') {
          this.#deps.log.info("Filled an entry of the installation's Secret", { entry });
          return { ...found.record, ...changes };
        }
        if (filled.kind === 'conflict') continue;
        this.#deps.log.warn("The installation's Secret can not be written", { entry, detail: filled.detail });
      } else {
        this.#deps.log.warn("The installation's Secret can not be read", { entry, detail: found.detail });
      }
      await this.#pause(retryMs * (0.5 + this.#deps.random.float() / 2));
    }
  }

  #pause(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      this.#deps.clock.after(delayMs, resolve);
    });
  }
}
