/**
 * Revokes a gateway token on every node, permanently, once a node sees it removed from its tokens file. The files of
 * the nodes may differ, so each node compares its file only with its own previous one, which it saves together with
 * the revocations.
 *
 * @see docs/operations/credentials.md
 */
import { hash } from 'node:crypto';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Documents } from '../documents/documents.ts';
import { REVOKED_TOKEN_PREFIX } from '../documents/reserved-names.ts';
import { QUORUM_WAIT_MS } from './auth-requirement.ts';
import type { Freshness } from './identities.ts';

export interface NamedToken {
  readonly name: string;
  /** SHA-256 of the token. Tokens are random, so it needs no salt. */
  readonly digest: Buffer;
}

export interface TokenRevocationsDeps<Token> {
  readonly documents: Documents;
  readonly localReplica: Pick<LocalReplica, 'readState' | 'writeState'>;
  readonly clock: Clock;
  readonly log: Log;
  /** Returns the current contents of the tokens file. */
  readonly tokens: () => readonly Token[];
}

/** Lists of fingerprints. The property names are part of the stored format. */
interface SavedState {
  readonly loaded: readonly string[];
  readonly revoked: readonly string[];
}

const FINGERPRINT_DIGITS = 32;

export class TokenRevocations<Token extends NamedToken> {
  readonly #deps: TokenRevocationsDeps<Token>;
  readonly #fingerprints = new WeakMap<Token, string>();
  readonly #reported = new WeakSet<Token>();
  readonly #revoked = new Set<string>();
  /** The tokens that this node revokes when they leave its file. */
  readonly #loaded = new Set<string>();
  #savedText: string | null = null;
  #restoreFailure: 'corrupt' | 'transient' | null = null;
  #hasRead = false;
  #pendingRead: Promise<readonly string[]> | null = null;

  constructor(deps: TokenRevocationsDeps<Token>) {
    this.#deps = deps;
  }

  /**
   * Returns the tokens in the file that are not revoked. Only the first call after a start needs a quorum.
   * If the saved revocations are unreadable, no token is valid until then.
   *
   * @throws DhtError if `freshness` is "current" and no quorum has been available since the start.
   */
  async listValid(freshness: Freshness = 'current'): Promise<readonly Token[]> {
    const { tokens, clock } = this.#deps;
    if (!this.#hasRead && tokens().length > 0) {
      await this.#restore();
      if (freshness === 'current') await this.#read();
      else await new Sleeper(clock).withTimeout(this.#read(), QUORUM_WAIT_MS).catch(() => null);
    }
    if (this.#restoreFailure !== null && !this.#hasRead) return [];
    return tokens().filter((token) => !this.#isRevoked(token));
  }

  /**
   * Revokes the tokens that have left the file, and exchanges revocations with the cluster. This also restores those
   * that a recovery has lost. Call periodically, and not concurrently, once the node has started.
   *
   * @throws DhtError, or the error of the disk. The next call retries.
   */
  async synchronize(): Promise<void> {
    await this.#restore();
    const stored = await this.#read().catch(() => null);
    this.#revokeRemoved();
    // Saving would erase what the file holds. Only the cluster's revocations may replace a corrupt one.
    const maySave = this.#restoreFailure === null || (this.#restoreFailure === 'corrupt' && this.#hasRead);
    try {
      if (maySave) await this.#save();
    } finally {
      if (stored !== null) await this.#publish(new Set(stored));
    }
  }

  #revokeRemoved(): void {
    const tokens = this.#deps.tokens();
    const stale = tokens.filter((token) => this.#isRevoked(token));
    const present = new Set(tokens.map((token) => this.#getFingerprint(token)));
    for (const token of stale) this.#report(token);
    for (const fingerprint of present) this.#loaded.add(fingerprint);
    // An outdated file lacks the newer tokens, and must not revoke them.
    if (stale.length > 0 || tokens.length === 0) return;
    for (const fingerprint of this.#loaded) {
      if (present.has(fingerprint)) continue;
      this.#loaded.delete(fingerprint);
      this.#revoked.add(fingerprint);
    }
  }

  #report(token: Token): void {
    if (this.#reported.has(token)) return;
    this.#reported.add(token);
    this.#deps.log.error('The tokens file has a revoked token', {
      name: token.name,
      detail: 'remove or replace its line; see docs/operations/credentials.md',
    });
  }

  async #publish(stored: ReadonlySet<string>): Promise<void> {
    const { documents } = this.#deps;
    // The write revokes access, so a full disk must accept it.
    for (const fingerprint of [...this.#revoked].filter((known) => !stored.has(known)))
      await documents.write(REVOKED_TOKEN_PREFIX + fingerprint, {}, { kind: 'absent' }, { freesSpace: true });
  }

  /** Concurrent callers share one read. */
  #read(): Promise<readonly string[]> {
    this.#pendingRead ??= this.#deps.documents
      .listNames(REVOKED_TOKEN_PREFIX)
      .then((stored) => {
        for (const fingerprint of stored) this.#revoked.add(fingerprint);
        this.#hasRead = true;
        return stored;
      })
      .finally(() => (this.#pendingRead = null));
    return this.#pendingRead;
  }

  async #restore(): Promise<void> {
    const text = this.#savedText === null ? await this.#readSaved() : null;
    if (text === null || this.#savedText !== null) return;
    this.#savedText = text;
    const { loaded, revoked } = JSON.parse(text) as SavedState;
    for (const fingerprint of loaded) this.#loaded.add(fingerprint);
    for (const fingerprint of revoked) this.#revoked.add(fingerprint);
  }

  async #readSaved(): Promise<string | null> {
    const { localReplica, log } = this.#deps;
    try {
      const text = await localReplica.readState('token-state');
      this.#restoreFailure = null;
      return text;
    } catch (error) {
      if (this.#restoreFailure === null)
        log.warn('Cannot read the saved revocations; tokens need a quorum', { detail: String(error) });
      const isCorrupt = error instanceof DhtError && error.code === 'DHT_ERR_DATA_DAMAGED';
      this.#restoreFailure = isCorrupt ? 'corrupt' : 'transient';
      return null;
    }
  }

  async #save(): Promise<void> {
    const text = JSON.stringify({ loaded: [...this.#loaded], revoked: [...this.#revoked] } satisfies SavedState);
    if (text === this.#savedText) return;
    await this.#deps.localReplica.writeState('token-state', text);
    this.#savedText = text;
  }

  #isRevoked(token: Token): boolean {
    return this.#revoked.has(this.#getFingerprint(token));
  }

  /** Includes the name, which determines the token's permissions. */
  #getFingerprint(token: Token): string {
    const fingerprint =
      this.#fingerprints.get(token) ??
      hash('sha256', `${token.name}:${token.digest.toString('hex')}`, 'hex').slice(0, FINGERPRINT_DIGITS);
    this.#fingerprints.set(token, fingerprint);
    return fingerprint;
  }
}
