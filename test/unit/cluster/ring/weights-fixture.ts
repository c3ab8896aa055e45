/** Runs weighted clusters through the real planner and measures the result. */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import type { JoiningNode } from '../../../../src/cluster/layout/initial-layout.ts';
import { EMPTY_UPDATE, type LayoutUpdate } from '../../../../src/cluster/layout/layout-update.ts';
import type { LayoutPlanInput } from '../../../../src/cluster/layout/next-layout.ts';
import { computeRingShares } from '../../../../src/cluster/ring/shares.ts';
import { planNextLayout } from '../../../support/blocking-layouts.ts';
import { buildInitialLayout, buildJoiningNode, steadyState } from './ring-fixture.ts';

export interface ChangeResult {
  readonly layout: Layout;
  /** The data that the members receive, divided by the least that would produce their new shares. */
  readonly movementRatio: number;
}

export function buildNodes(seed: number, weights: readonly number[]): JoiningNode[] {
  return weights.map((weight, i) => ({ ...buildJoiningNode(`node-${i}.cluster-${seed}:7400`), weight }));
}

export function bootstrap(nodes: readonly JoiningNode[], replicas = 3): Layout {
  return buildInitialLayout(nodes, { keyBits: 48, replicas, tokensPerNode: 16, candidatesPerToken: 8 });
}

export function planStep(layout: Layout, change: Partial<LayoutPlanInput> = {}): Layout | null {
  return planNextLayout(layout, steadyState(layout, change), { abortAfterMs: 10_000, catchUpWaitMs: 0 });
}

export function join(layout: Layout, node: JoiningNode): ChangeResult {
  const live = new Set([...layout.members, node].map(({ nodeId }) => nodeId));
  return complete(layout, assertDefined(planStep(layout, { joins: [node], live }), 'a rebalance'));
}

export function update(layout: Layout, change: Partial<LayoutUpdate>): ChangeResult {
  const updated = assertDefined(planStep(layout, { update: { ...EMPTY_UPDATE, ...change } }), 'an update');
  const moving = planStep(updated);
  return moving === null ? { layout: updated, movementRatio: 0 } : complete(layout, moving);
}

/** Returns how far the utilization of any member is from the mean, as a fraction of the mean. */
export function getMaxDeviation(layout: Layout): number {
  const shares = computeRingShares(layout);
  const mean = layout.replicas / layout.members.reduce((sum, { weight }) => sum + weight, 0);
  return Math.max(
    ...layout.members.map(({ nodeId, weight }) => Math.abs((shares.get(nodeId)?.heldShare ?? 0) / weight / mean - 1)),
  );
}

function complete(before: Layout, moving: Layout): ChangeResult {
  const ends = new Set(moving.ranges.map(({ end }) => end));
  const caughtUp = new Map(moving.members.map(({ nodeId }) => [nodeId, ends]));
  const layout = assertDefined(planStep(moving, { caughtUp }), 'a stable layout');
  const sumGains = (after: Layout): number => {
    const shares = computeRingShares(before);
    return [...computeRingShares(after)].reduce(
      (sum, [nodeId, { heldShare }]) => sum + Math.max(0, heldShare - (shares.get(nodeId)?.heldShare ?? 0)),
      0,
    );
  };
  return { layout, movementRatio: sumGains(moving) / sumGains(layout) };
}
