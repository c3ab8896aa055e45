/**
 * Reads what is stored about the legacy gateway token "first", which an upgrade may have made the root key on
 * Kubernetes. These records may be the only evidence that such a key is revoked.
 */
import { hash } from 'node:crypto';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import { LEGACY_TOKEN_NAME } from '../../iam/access/principal.ts';
import { DocumentCache, SETTINGS_CACHE } from '../../documents/document-cache.ts';
import type { Documents } from '../../documents/documents.ts';
import { REVOKED_TOKEN_PREFIX } from '../../documents/reserved-names.ts';
import { QUORUM_WAIT_MS } from '../../iam/identity/auth-requirement.ts';
import type { Credential, Freshness } from '../../iam/identity/identities.ts';

export interface LegacyTokenDeps {
  readonly documents: Documents;
  readonly localReplica: Pick<LocalReplica, 'readState'>;
  readonly clock: Clock;
}

const FINGERPRINT_DIGITS = 32;

export class LegacyToken {
  readonly #deps: LegacyTokenDeps;
  readonly #records: DocumentCache<boolean>;
  /** The fingerprints in this node's `token-state`, which the cluster's records may lack. */
  #saved: readonly string[] | null = null;

  constructor(deps: LegacyTokenDeps) {
    this.#deps = deps;
    this.#records = new DocumentCache(deps.documents, deps.clock, () => true, {
      ...SETTINGS_CACHE,
      absentValue: false,
    });
  }

  /**
   * Whether the key is that token and has been revoked. If the saved revocations are unreadable, it counts
   * as revoked unless the cluster can be read.
   *
   * @throws DhtError if `freshness` is "current" and no quorum is available.
   */
  async isRevoked(key: Credential, freshness: Freshness): Promise<boolean> {
    if (key.id !== LEGACY_TOKEN_NAME) return false;
    const fingerprint = computeTokenFingerprint(key);
    const read = Promise.resolve(this.#records.get(REVOKED_TOKEN_PREFIX + fingerprint));
    const isStored = await (freshness === 'current'
      ? read
      : new Sleeper(this.#deps.clock).withTimeout(read, QUORUM_WAIT_MS).catch(() => null));
    if (isStored === true) return true;
    const saved = this.#saved ?? (await this.#readSaved().catch(() => null));
    // Before the node has started, its state files look absent. A successful read of the cluster rules that out.
    if (isStored === false) this.#saved = saved ?? [];
    return (saved ?? this.#saved)?.includes(fingerprint) ?? true;
  }

  async #readSaved(): Promise<readonly string[]> {
    const text = await this.#deps.localReplica.readState('token-state');
    return text === null ? [] : (JSON.parse(text) as { readonly revoked: readonly string[] }).revoked;
  }
}

/** Part of the stored format. */
export function computeTokenFingerprint({ id, secret }: Credential): string {
  return hash('sha256', `${id}:${hash('sha256', secret, 'hex')}`, 'hex').slice(0, FINGERPRINT_DIGITS);
}
