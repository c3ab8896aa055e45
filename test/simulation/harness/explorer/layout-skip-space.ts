/**
 * Model checks how a node discards stale data when it skips layouts (numbered cluster configurations). For each token
 * range, a layout records each replica's start epoch, from which that node has continuously replicated that range. In
 * this model, the cluster goes through a sequence of layouts, and each node may adopt or skip any of them.
 *
 * A node that adopts a layout must discard a range if and only if some skipped layout did not assign that range to the
 * node (protocol rule L10). Discarding less would let stale data count toward a quorum, and discarding more would lose
 * acknowledged data.
 */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Epoch, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout, LayoutRange } from '../../../../src/common/domain/cluster/layout.ts';
import { isInTokenRange, type Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { planAdoption } from '../../../../src/cluster/layout/adoption.ts';
import { findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { createScopeLayout, planScopeLayout, type LayoutChange } from './layout-paxos-scope.ts';
import { Interner, Memo } from './interner.ts';
import { formatLayoutLabel, serializeLayout } from './layout-format.ts';
import { replicaId } from './register-scope.ts';
import type { StateSpace } from './search.ts';

export interface LayoutSkipScope {
  readonly name: string;
  /**
   * How start epochs are computed. Only `rebalance-start` is correct; the others are injected bugs.
   */
  readonly startEpochVariant: 'rebalance-start' | 'per-range' | 'rebalance-end' | 'ignored';
  readonly nodes: number;
  readonly members: number;
  /** Replication factor. */
  readonly replicas: number;
  readonly epochMax: Epoch;
}

/** The layouts so far, and the index of each node's current layout (-1 for none). */
interface LayoutSkipState {
  readonly history: readonly number[];
  readonly adopted: readonly number[];
}

export class LayoutSkipSpace implements StateSpace {
  readonly #scope: LayoutSkipScope;
  readonly #nodes: readonly NodeId[];
  readonly #layouts = new Interner<Layout>(serializeLayout);
  readonly #historyIds = new Interner<readonly number[]>((ids) => ids.join(' '));
  readonly #nextLayoutCache = new Map<string, readonly number[]>();
  readonly #violationCache = new Memo<string | null>();
  readonly initial: string;

  constructor(scope: LayoutSkipScope) {
    this.#scope = scope;
    this.#nodes = Array.from({ length: scope.nodes }, (_, i) => replicaId(i));
    const initialLayoutId = this.#layouts.intern(createScopeLayout(scope.members, scope.replicas));
    this.initial = pack({
      history: [initialLayoutId],
      adopted: this.#nodes.map((_, i) => (i < scope.members ? 0 : -1)),
    });
  }

  forEachSuccessor(packed: string, visit: (next: string, action: () => string) => void): void {
    const { history, adopted: adoptedIndexes } = this.#unpack(packed);
    for (let node = 0; node < adoptedIndexes.length; node++) {
      for (let layoutIndex = (adoptedIndexes[node] as number) + 1; layoutIndex < history.length; layoutIndex++) {
        visit(
          pack({ history, adopted: adoptedIndexes.with(node, layoutIndex) }),
          () => `${this.#formatNode(node)} adopts layout ${layoutIndex + 1}`,
        );
      }
    }
    if (history.length >= this.#scope.epochMax) return;
    for (const next of this.#findNextLayouts(history, adoptedIndexes))
      visit(
        pack({ history: [...history, next], adopted: adoptedIndexes }),
        () =>
          `${formatLayoutLabel(this.#layouts.lookup(next))} is decided: ` +
          `${formatStartEpochs(this.#layouts.lookup(next))}`,
      );
  }

  /** Returns every possible next layout. Any subset of the nodes may have reported their epoch to the proposer. */
  #findNextLayouts(history: readonly number[], adoptedIndexes: readonly number[]): readonly number[] {
    const key = `${history.at(-1)} ${adoptedIndexes.join(' ')}`;
    const cached = this.#nextLayoutCache.get(key);
    if (cached !== undefined) return cached;
    const current = this.#layouts.lookup(assertDefined(history.at(-1), 'a layout'));
    const layoutIds = new Set<number>();
    for (let reportedMask = 0; reportedMask < 1 << adoptedIndexes.length; reportedMask++) {
      const reportedEpochs = new Map(
        this.#nodes.map((id, i): [NodeId, Epoch] => [
          id,
          (reportedMask & (1 << i)) === 0 ? 0 : (adoptedIndexes[i] as number) + 1,
        ]),
      );
      for (const change of this.#listChanges()) {
        const next = planScopeLayout({ nodes: this.#nodes }, current, change, reportedEpochs);
        if (next !== null)
          layoutIds.add(this.#layouts.intern(this.#applyStartEpochVariant(current, next, reportedEpochs)));
      }
    }
    const next = [...layoutIds];
    this.#nextLayoutCache.set(key, next);
    return next;
  }

  #listChanges(): readonly LayoutChange[] {
    return [
      'complete',
      'abort',
      ...this.#nodes.map((_, join) => ({ join })),
      ...this.#nodes.map((_, leave) => ({ leave })),
    ];
  }

  #applyStartEpochVariant(current: Layout, next: Layout, reportedEpochs: ReadonlyMap<NodeId, Epoch>): Layout {
    switch (this.#scope.startEpochVariant) {
      case 'rebalance-start':
        return next;
      case 'per-range':
        return injectSharedStartEpoch(next, reportedEpochs);
      case 'rebalance-end':
        return injectLateStartEpoch(current, next, reportedEpochs);
      case 'ignored':
        return {
          ...next,
          ranges: next.ranges.map((range) => ({ ...range, replicaStartEpochs: new Map<NodeId, Epoch>() })),
        };
    }
  }

  /** Checks every adoption possible in this state. */
  findViolation(packed: string): string | null {
    const { history, adopted: adoptedIndexes } = this.#unpack(packed);
    for (let node = 0; node < adoptedIndexes.length; node++) {
      const from = adoptedIndexes[node] as number;
      for (let to = Math.max(from, 0) + 1; from >= 0 && to < history.length; to++) {
        const violation = this.#checkAdoption(history.slice(from, to + 1), node);
        if (violation !== null) return violation;
      }
    }
    return null;
  }

  /** Checks an adoption that skips from the first of these layouts to the last. */
  #checkAdoption(ids: readonly number[], node: number): string | null {
    return this.#violationCache.get(this.#historyIds.intern(ids), node, () => {
      const layouts = ids.map((id) => this.#layouts.lookup(id));
      const self = assertDefined(this.#nodes[node], 'a node');
      const [current, next] = [assertDefined(layouts[0], 'a layout'), assertDefined(layouts.at(-1), 'a layout')];
      const { rangesToDiscard: discards } = planAdoption(current, next, self);
      for (const position of new Set(layouts.flatMap(({ ranges }) => ranges.map((range) => range.end)))) {
        if (!isReplica(next, position, self)) continue;
        const hadLostRange = layouts.some((layout) => !isReplica(layout, position, self));
        const isDiscarded = discards.some((range) => isInTokenRange(position, range.from, range.to));
        if (hadLostRange !== isDiscarded) {
          return (
            `${this.#formatNode(node)} adopts ${formatLayoutLabel(next)} from epoch ${current.epoch} and ` +
            `${isDiscarded ? 'discards valid data' : 'keeps stale data'} at ${position}`
          );
        }
      }
      return null;
    });
  }

  canonicalize(packed: string): string {
    return packed;
  }

  #unpack(packed: string): LayoutSkipState {
    const count = this.#scope.nodes;
    const codes = Array.from({ length: packed.length }, (_, i) => packed.charCodeAt(i));
    return { adopted: codes.slice(0, count).map((code) => code - 1), history: codes.slice(count) };
  }

  #formatNode(node: number): string {
    return 'ABCDEF'.charAt(node);
  }
}

function pack({ history, adopted: adoptedIndexes }: LayoutSkipState): string {
  return String.fromCharCode(...adoptedIndexes.map((layoutIndex) => layoutIndex + 1), ...history);
}

function isReplica(layout: Layout, position: Position, self: NodeId): boolean {
  return findReplicaSets(layout, position).all.includes(self);
}

function formatStartEpochs(layout: Layout): string {
  return layout.ranges
    .map(
      (range) =>
        `(${range.end}: ` +
        [...range.replicaStartEpochs].map(([id, epoch]) => `${id.charAt(0).toUpperCase()}${epoch}`).join(' ') +
        ')',
    )
    .join(' ');
}

/** Injected bug: sets the start epoch to the epoch in which a rebalance ends rather than begins. */
function injectLateStartEpoch(current: Layout, next: Layout, reportedEpochs: ReadonlyMap<NodeId, Epoch>): Layout {
  const isRebalancing = next.phase === 'moving';
  const ends = [...new Set([...current.ranges, ...next.ranges].map((range) => range.end))].sort((a, b) => a - b);
  const ranges = ends.map((end): LayoutRange => {
    const before = findReplicaSets(current, end);
    const after = findReplicaSets(next, end);
    const startEpochs = new Map<NodeId, Epoch>();
    for (const nodeId of isRebalancing ? before.old : after.old) {
      const startEpoch = before.old.includes(nodeId)
        ? (current.ranges.find((range) => range.end === before.end)?.replicaStartEpochs.get(nodeId) ?? 0)
        : next.epoch;
      if (startEpoch > (reportedEpochs.get(nodeId) ?? 0)) startEpochs.set(nodeId, startEpoch);
    }
    return { end, old: after.old, new: after.new, replicaStartEpochs: startEpochs };
  });
  return { ...next, ranges };
}

/** Injected bug: uses one start epoch for all replicas of a token range. */
function injectSharedStartEpoch(next: Layout, reportedEpochs: ReadonlyMap<NodeId, Epoch>): Layout {
  const ranges = next.ranges.map((range): LayoutRange => {
    const members = [...new Set([...range.old, ...range.new])];
    const minStartEpoch = Math.min(...members.map((nodeId) => range.replicaStartEpochs.get(nodeId) ?? 0));
    const startEpochs = new Map<NodeId, Epoch>();
    for (const nodeId of members)
      if (minStartEpoch > (reportedEpochs.get(nodeId) ?? 0)) startEpochs.set(nodeId, minStartEpoch);
    return { ...range, replicaStartEpochs: startEpochs };
  });
  return { ...next, ranges };
}
