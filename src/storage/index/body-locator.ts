/**
 * Tells where this node stores a body: in the key's accepted record, or among the staged and pinned bodies. It changes
 * nothing, and knows nothing of damage. A key must be held.
 */
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import { findLayoutRange } from '../../common/domain/cluster/layout.ts';
import { getKeyPosition, type ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { getStoredSize, type IndexEntry } from './entry-format.ts';
import type { KeyIndex } from './key-index.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import type { NodeState } from './node-state.ts';
import type { StagedBodies, BodyLocation } from './staged-bodies.ts';

export class BodyLocator {
  readonly #index: KeyIndex;
  readonly #staged: StagedBodies;
  readonly #node: NodeState;
  readonly #keyBits: number;
  readonly #rules: Pick<Rules, 'abortUnproposed'>;

  constructor(
    state: { readonly index: KeyIndex; readonly staged: StagedBodies; readonly node: NodeState },
    keyBits: number,
    rules: Pick<Rules, 'abortUnproposed'>,
  ) {
    this.#index = state.index;
    this.#staged = state.staged;
    this.#node = state.node;
    this.#keyBits = keyBits;
    this.#rules = rules;
  }

  /** Locates a body that is staged or referenced by the key's accepted record. Returns null if it is not stored. */
  locateBody(key: ObjectKey, bodyId: BodyId, now: MonotonicMs): BodyLocation | null {
    const staged = this.#staged.get(bodyId, now);
    if (staged !== null) return staged;
    const entry = this.#index.findStored(key);
    return entry !== null && entry.bodyId === bodyId && entry.bodyAt !== 0 ? toBodyLocation(entry) : null;
  }

  /** Returns whether the key's accepted record references a stored copy of this body. */
  hasAcceptedBody(key: ObjectKey, bodyId: BodyId): boolean {
    const entry = this.#index.find(key);
    return entry?.bodyId === bodyId && entry.bodyAt !== 0;
  }

  /** Returns whether the key's accepted record has this body and it is empty, which counts as stored. */
  hasEmptyBody(key: ObjectKey, bodyId: BodyId): boolean {
    const entry = this.#index.find(key);
    return entry?.bodyId === bodyId && entry.size === 0;
  }

  /** Returns whether the staged bodies or the key's accepted record reference the body at this log position. */
  isBodyAt(key: ObjectKey | null, bodyId: BodyId, at: number): boolean {
    return this.findBodyAt(key, bodyId, at) !== null;
  }

  /** Returns the location for which `isBodyAt` holds, if any. */
  findBodyAt(key: ObjectKey | null, bodyId: BodyId, at: number): BodyLocation | null {
    const staged = this.#staged.peek(bodyId);
    if (staged?.at === at) return staged;
    const entry = key === null ? null : this.#index.findStored(key);
    return entry?.bodyId === bodyId && entry.bodyAt === at ? toBodyLocation(entry) : null;
  }

  /** Returns whether the register no longer references the body. */
  isReplaced(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#index.find(key)?.bodyId !== bodyId;
  }

  /** Returns whether the body is staged, is not pinned, and the key's accepted record does not reference it. */
  isDiscardable(key: ObjectKey, bodyId: BodyId): boolean {
    if (this.#rules.abortUnproposed && this.#staged.getPin(bodyId) !== null) return false;
    return this.#staged.peek(bodyId) !== null && this.isReplaced(key, bodyId);
  }

  /** Returns the stored size of the key's accepted body or, if `key` is null, of a staged body. 0 if there is none. */
  getBodySize(key: ObjectKey | null, bodyId: BodyId): number {
    if (key === null) return this.#staged.peek(bodyId)?.size ?? 0;
    const entry = this.#index.find(key);
    return entry === null ? 0 : getStoredSize(entry);
  }

  /** Returns the total size of the accepted and staged bodies that have a file, counting every hard link. */
  sumFileBytes(): number {
    let bytes = this.#index.totals.fileBytes;
    for (const [, { at, size }] of this.#staged.entries()) if (at === BODY_IN_FILE) bytes += size;
    return bytes;
  }

  /** Returns the number of the shard that the node must store for the key, if any. */
  findSlot(self: NodeId, key: ObjectKey): number | undefined {
    const { layout } = this.#node;
    return layout === null ? undefined : findLayoutRange(layout, getKeyPosition(key, this.#keyBits))?.slots?.get(self);
  }

  /** Returns whether the file is a shard of another slot. To a previous replica, which has no slot, none is. */
  isForeignShard(self: NodeId, key: ObjectKey, shard: ShardId | undefined): boolean {
    return shard !== undefined && (this.findSlot(self, key) ?? shard.index) !== shard.index;
  }
}

export function toBodyLocation(entry: IndexEntry): BodyLocation {
  const { bodyAt: at, shard } = entry;
  const size = getStoredSize(entry);
  return shard === undefined ? { at, size } : { at, size, shard };
}
