/**
 * Keeps two nodes from doing the same long work. A lease only saves effort: it relies on wall clocks, and the work must
 * be safe without it.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Documents } from '../../documents/documents.ts';

export interface ReplicationLeaseDeps {
  readonly documents: Documents;
  readonly clock: Clock;
}

/** Another delivery is doing the work. */
export class BusyError extends Error {
  override readonly name = 'BusyError';
}

const LEASE_MS = 2 * 60_000;
const RENEWAL_MS = 20_000;

/** Every method throws DhtError without a quorum. */
export class ReplicationLease {
  readonly #deps: ReplicationLeaseDeps;
  readonly #name: string;
  /** When this holder last wrote the record, in Unix milliseconds. */
  #renewedMs: number | null = null;

  constructor(deps: ReplicationLeaseDeps, name: string) {
    this.#deps = deps;
    this.#name = name;
  }

  /** Acquires or renews the lease. Cheap if it was renewed recently. @throws BusyError if someone else holds it. */
  async hold(): Promise<void> {
    const nowMs = this.#deps.clock.wallNow();
    if (this.#renewedMs !== null && Math.abs(nowMs - this.#renewedMs) < RENEWAL_MS) return;
    const held = await this.#read();
    const isFree = held === null || held.renewedMs === this.#renewedMs || Math.abs(nowMs - held.renewedMs) > LEASE_MS;
    const condition = held === null ? ({ kind: 'absent' } as const) : toCondition(held.version);
    if (
      !isFree ||
      !(await this.#deps.documents.write(this.#name, { renewedMs: nowMs }, condition, { freesSpace: true }))
    )
      throw new BusyError('Another node is doing the same work.');
    this.#renewedMs = nowMs;
  }

  /** Never rejects. A lease that cannot be released expires. */
  async release(): Promise<void> {
    if (this.#renewedMs === null) return;
    const held = await this.#read().catch(() => null);
    if (held?.renewedMs === this.#renewedMs)
      await this.#deps.documents.remove(this.#name, toCondition(held.version)).catch(() => false);
  }

  async #read(): Promise<{ renewedMs: number; version: Ballot } | null> {
    const document = await this.#deps.documents.read(this.#name);
    return document && { ...(document.value as { renewedMs: number }), version: document.version };
  }
}

export function toCondition(version: Ballot): { readonly kind: 'version'; readonly versions: readonly Ballot[] } {
  return { kind: 'version', versions: [version] };
}
