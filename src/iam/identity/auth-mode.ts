/**
 * The authentication mode. A cluster stores that it is open, or that it requires authentication. The second record
 * overrides the first and is permanent (auth-requirement.ts). The absence of both never means "open".
 *
 * @see docs/reference/authentication.md
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import type { Log } from '../../common/ports/log.ts';
import { SETTINGS_CACHE } from '../../documents/document-cache.ts';
import type { Documents } from '../../documents/documents.ts';
import {
  AUTH_OPEN_NAME,
  BUCKET_PREFIX,
  KEY_PREFIX,
  REVOKED_TOKEN_PREFIX,
  toKeyRevocation,
} from '../../documents/reserved-names.ts';
import { RESERVED_USER_NAMES } from '../access/principal.ts';
import type { AuthRequirement } from './auth-requirement.ts';
import { RANDOM_USER_ID, type Freshness } from './identities.ts';

/** "unknown" is a state of a node, which then serves no client. */
export type AuthMode = 'required' | 'open' | 'unknown';

export interface NodeAccess {
  readonly hasRootKey: boolean;
  /** Whether --anonymous is set. */
  readonly isAnonymous: boolean;
  /** Whether the gateway, the console or the admin port listens on a non-loopback address. */
  readonly isExposed: boolean;
}

/** Whether the node must exit instead of bootstrapping a cluster or serving an open one. */
export function needsClusterKey({ hasRootKey, isAnonymous, isExposed }: NodeAccess): boolean {
  return isExposed && !hasRootKey && !isAnonymous;
}

/** Returns the mode in which a node serves its clients. */
export function decideAuthMode(node: NodeAccess, clusterMode: AuthMode): AuthMode {
  if (node.hasRootKey) return 'required';
  if (node.isAnonymous) return 'open';
  return clusterMode === 'open' && needsClusterKey(node) ? 'unknown' : clusterMode;
}

export interface MemberNode {
  readonly nodeId: string;
  /** The ID of the bootstrap node. Null if this node has no cluster. */
  readonly clusterId: string | null;
  readonly isSingleNode: boolean;
}

export interface AuthModeTrackerDeps {
  readonly access: NodeAccess;
  readonly requirement: AuthRequirement;
  readonly documents: Documents;
  readonly localReplica: Pick<LocalReplica, 'readState' | 'writeState'>;
  /** Returns null until the node has started. */
  readonly node: () => MemberNode | null;
  readonly clock: Clock;
  readonly log: Log;
}

/** The mode of a new cluster is stored just after its second node has arrived. */
const STORE_WAIT = { attempts: 20, intervalMs: 100 };
/** How long a request that must work without a quorum waits for the mode. Shorter than a scrape timeout. */
const RECOVERY_WAIT_MS = 3_000;
/** The `auth-mode` file has this text, or the ID of the cluster that the node has seen to be open. */
const NEW_NODE = 'unknown';
/** Bounds the search for a bucket that a gateway token has created. */
const MAX_BUCKETS_CHECKED = 100;

export class AuthModeTracker {
  readonly #deps: AuthModeTrackerDeps;
  /** The latest read that found a cluster open. An empty node can move to another cluster without a restart. */
  #open: { readonly clusterId: string; readonly readAt: MonotonicMs; readonly isStored: boolean } | null = null;
  #isNewNode = false;
  #pendingRefresh: Promise<void> | null = null;

  constructor(deps: AuthModeTrackerDeps) {
    this.#deps = deps;
  }

  get access(): NodeAccess {
    return this.#deps.access;
  }

  /** The cluster's mode as last read. */
  get clusterMode(): AuthMode {
    if (this.#deps.requirement.isRequired === true) return 'required';
    return this.#open !== null && this.#open.clusterId === this.#deps.node()?.clusterId ? 'open' : 'unknown';
  }

  /** This node's mode as last read. */
  get mode(): AuthMode {
    return decideAuthMode(this.#deps.access, this.clusterMode);
  }

  /**
   * Returns this node's mode, after rereading it if it may be outdated. Never rejects.
   *
   * @param freshness - With "current", a node stays open for only five seconds without a quorum.
   */
  resolve(freshness: Freshness): AuthMode | Promise<AuthMode> {
    return this.#isCurrent() ? this.mode : this.#reread(freshness);
  }

  /**
   * Reads the mode, and stores it if the cluster has none. Concurrent callers share one read.
   *
   * @throws DhtError if no quorum is available.
   */
  refresh(): Promise<void> {
    return (this.#pendingRefresh ??= this.#read().finally(() => (this.#pendingRefresh = null)));
  }

  /** Records that the node starts without a cluster, so that it never guesses the mode of one that it joins. */
  async markNewNode(): Promise<void> {
    this.#isNewNode = true;
    await this.#save(NEW_NODE);
  }

  #isCurrent(): boolean {
    const { access, clock } = this.#deps;
    if (access.hasRootKey || access.isAnonymous || this.clusterMode === 'required') return true;
    const ageMs = this.#open === null ? Infinity : elapsedMs(this.#open.readAt, clock.monotonicNow());
    return this.clusterMode === 'open' && ageMs < SETTINGS_CACHE.maxAgeMs;
  }

  async #reread(freshness: Freshness): Promise<AuthMode> {
    await this.#deps.requirement.restore();
    // The background refresh keeps it up to date, so a status request need not wait for a quorum that is missing.
    if (freshness === 'last-known' && this.clusterMode !== 'unknown') return this.mode;
    if (this.#isCurrent()) return this.mode;
    const reading = this.#refreshUntilStored().catch(() => undefined);
    await (freshness === 'current' ? reading : new Sleeper(this.#deps.clock).withTimeout(reading, RECOVERY_WAIT_MS));
    return this.#isCurrent() ? this.mode : 'unknown';
  }

  async #refreshUntilStored(): Promise<void> {
    await this.refresh();
    for (let i = 0; i < STORE_WAIT.attempts && this.clusterMode === 'unknown'; i++) {
      await new Sleeper(this.#deps.clock).wait(STORE_WAIT.intervalMs);
      await this.refresh();
    }
  }

  async #read(): Promise<void> {
    const { requirement, node, clock, log } = this.#deps;
    const readAt = clock.monotonicNow();
    const clusterId = node()?.clusterId ?? null;
    await requirement.refresh();
    if (requirement.isRequired !== false || clusterId === null) return;
    const previous = this.#open?.clusterId === clusterId ? this.#open : null;
    if (previous === null && (await this.#hasHadCredentials())) {
      log.warn('Enabling authentication, because the cluster has had gateway tokens or access keys', {
        detail: 'start a node with a root key; see docs/reference/authentication.md',
      });
      return await requirement.require();
    }
    let isStored = previous?.isStored ?? (await this.#deps.documents.read(AUTH_OPEN_NAME)) !== null;
    if (previous === null) {
      if (!isStored && !(await this.#mayChooseOpen(clusterId))) return;
      await this.#save(clusterId);
    }
    // A single node keeps the mode in its file, because a record would stop it from joining another cluster.
    if (!isStored && node()?.isSingleNode === false && node()?.clusterId === clusterId) {
      // A joining node serves no client without this record, so a full disk must accept it.
      await this.#deps.documents.write(AUTH_OPEN_NAME, {}, { kind: 'absent' }, { freesSpace: true });
      isStored = true;
    }
    this.#open = { clusterId, readAt, isStored };
  }

  /** Release 0.3.0 stored the requirement only for a root key. */
  async #hasHadCredentials(): Promise<boolean> {
    if (await this.#hasLoadedTokens()) return true;
    for (const prefix of [KEY_PREFIX, toKeyRevocation(''), REVOKED_TOKEN_PREFIX])
      if ((await this.#deps.documents.listNames(prefix, { limit: 1 })).length > 0) return true;
    const hasSavedMode = (await this.#deps.localReplica.readState('auth-mode').catch(() => null)) !== null;
    return !hasSavedMode && !this.#isNewNode && (await this.#hasTokenBucket());
  }

  /** This is the only trace of the tokens of other nodes: a token's buckets have its name as their owner. */
  async #hasTokenBucket(): Promise<boolean> {
    const { documents } = this.#deps;
    for (const name of await documents.listNames(BUCKET_PREFIX, { limit: MAX_BUCKETS_CHECKED })) {
      const bucket = await documents.read(BUCKET_PREFIX + name).catch((error: unknown) => {
        if (isDamage(error)) return null;
        throw error;
      });
      const owner = (bucket?.value as { readonly owner?: string } | undefined)?.owner ?? '';
      if (owner !== '' && !RESERVED_USER_NAMES.includes(owner) && !RANDOM_USER_ID.test(owner)) return true;
    }
    return false;
  }

  async #hasLoadedTokens(): Promise<boolean> {
    try {
      const text = await this.#deps.localReplica.readState('token-state');
      return Object.values(JSON.parse(text ?? '{}') as Record<string, readonly string[]>).flat().length > 0;
    } catch (error) {
      if (isDamage(error)) return true;
      throw error;
    }
  }

  /**
   * A node that has joined cannot tell an open cluster from one whose other nodes have yet to store their root key. A
   * member that has no saved mode has a directory of release 0.3.0, and had no tokens.
   */
  async #mayChooseOpen(clusterId: string): Promise<boolean> {
    const { node, localReplica } = this.#deps;
    if (node()?.nodeId === clusterId) return true;
    const saved = await localReplica.readState('auth-mode');
    return saved === clusterId || (saved === null && !this.#isNewNode);
  }

  async #save(text: string): Promise<void> {
    const { localReplica, log } = this.#deps;
    await localReplica.writeState('auth-mode', text).catch((error: unknown) => {
      log.debug('Failed to save the authentication mode', { detail: String(error) });
    });
  }
}

function isDamage(error: unknown): boolean {
  return error instanceof DhtError && (error.code === 'DHT_ERR_DATA_DAMAGED' || error.code === 'DHT_ERR_DATA_LOST');
}
