/**
 * Drives the layout planner of a coded cluster through random joins, leaves, replacements, updates, aborts, recoveries
 * and restores, without nodes or messages. Checks the slots of every layout (C5), and that a completed rebalance leaves
 * empty only the slots of lost members.
 */
import { EMPTY_UPDATE, type LayoutUpdate } from '../../../../src/cluster/layout/layout-update.ts';
import { isSettled, type LayoutPlanInput } from '../../../../src/cluster/layout/next-layout.ts';
import { isRecoveryLayout } from '../../../../src/cluster/layout/lineage.ts';
import { buildRecoveryLayout } from '../../../../src/cluster/layout/recovery.ts';
import { buildRestoreLayout } from '../../../../src/cluster/layout/restore-plan.ts';
import type { JoiningNode } from '../../../../src/cluster/layout/initial-layout.ts';
import { getAllReplicaSets, isRemoved } from '../../../../src/cluster/ring/placement.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { getCodeWidth, type ErasureCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { planNextLayout, applyUpdate } from '../../../support/blocking-layouts.ts';
import { buildInitialLayout, buildJoiningNode, steadyState } from '../ring/ring-fixture.ts';
import { SlotChecker } from '../../../simulation/harness/checkers/slots.ts';
import { chance, pick, shuffled, SimRandom } from '../../../simulation/harness/sim-random.ts';

const CODES: readonly ErasureCode[] = [
  { dataShards: 2, parityShards: 1 },
  { dataShards: 2, parityShards: 2 },
  { dataShards: 4, parityShards: 2 },
  { dataShards: 6, parityShards: 3 },
];
const COPIES: ErasureCode = { dataShards: 1, parityShards: 2 };
const MAX_MEMBERS = 11;
const PLAN_OPTIONS = { abortAfterMs: 1, catchUpWaitMs: 0 };

export class SlotChurn {
  readonly violations: string[] = [];
  readonly counts = { joins: 0, leaves: 0, replacements: 0, updates: 0, aborts: 0, recoveries: 0, restores: 0 };
  layout: Layout;
  readonly #random: SimRandom;
  readonly #rules: Rules;
  readonly #checker = new SlotChecker();

  constructor(seed: number, rules: Rules) {
    this.#random = new SimRandom(String(seed));
    this.#rules = rules;
    const members = Array.from({ length: 1 + this.#random.intBelow(MAX_MEMBERS) }, () => this.#createNode());
    const code = chance(this.#random, 0.7) && { code: pick(this.#random, CODES) };
    this.layout = buildInitialLayout(members, { keyBits: 32, candidatesPerToken: 1, ...code });
    this.#adopt(this.layout);
  }

  /** Applies one random change, and runs its rebalance to the end. */
  step(): void {
    const random = this.#random;
    const { members } = this.layout;
    const member = pick(random, members);
    const choice = random.float();
    if (choice < 0.1) this.#disrupt();
    else if (choice < 0.3) this.#update(member.nodeId);
    else if (choice < 0.4) this.#start('replacements', { joins: [this.#createNode(member.name)] }, member.nodeId);
    else if (choice < 0.75 && members.length < MAX_MEMBERS) this.#start('joins', { joins: [this.#createNode()] });
    else this.#start('leaves', { leaves: new Set([member.nodeId]) }, chance(random, 0.3) ? member.nodeId : undefined);
    if (chance(random, 0.15)) this.#disrupt();
    if (chance(random, 0.2)) this.#abort();
    if (this.layout.phase === 'moving') this.#complete();
    // Sometimes the next change finds the placement unfinished.
    if (chance(random, 0.8)) this.#settle();
  }

  #createNode(name = `n${this.#random.hex(4)}:7000`): JoiningNode {
    return buildJoiningNode(name, pick(this.#random, ['', '', 'a', 'b']), this.#random.hex(16) as NodeId);
  }

  #adopt(layout: Layout | null): boolean {
    if (layout === null) return false;
    this.violations.push(...this.#checker.check(layout));
    this.layout = layout;
    return true;
  }

  #plan(change: Partial<LayoutPlanInput>): Layout | null {
    return planNextLayout(this.layout, steadyState(this.layout, change), PLAN_OPTIONS, this.#rules);
  }

  #start(kind: 'joins' | 'leaves' | 'replacements', change: Partial<LayoutPlanInput>, down?: NodeId): void {
    const live = new Set([...this.layout.members, ...(change.joins ?? [])].map(({ nodeId }) => nodeId));
    if (down !== undefined) live.delete(down);
    if (this.#adopt(this.#plan({ ...change, live }))) this.counts[kind]++;
  }

  #update(nodeId: NodeId): void {
    const { code, replicas } = this.layout;
    let update: LayoutUpdate = { ...EMPTY_UPDATE, code: pick(this.#random, [...CODES, COPIES]) };
    if (code !== undefined && getCodeWidth(code) < replicas) update = { ...EMPTY_UPDATE, replicas: getCodeWidth(code) };
    else if (chance(this.#random, 0.02)) update = { ...EMPTY_UPDATE, weights: [{ nodeId, weight: 1.2 }] };
    if (this.#adopt(applyUpdate(this.layout, update))) this.counts.updates++;
    this.#adopt(this.#plan({}));
  }

  /** Loses some members, and forces a recovery or restores snapshots of the others. */
  #disrupt(): void {
    const { layout } = this;
    const present = layout.members.filter(({ nodeId }) => !isRemoved(layout, nodeId));
    const kept = shuffled(this.#random, present).slice(0, 1 + this.#random.intBelow(present.length));
    const members = layout.members.filter((member) => kept.includes(member));
    const skipped = layout.members.filter((member) => !kept.includes(member));
    const epoch = layout.epoch + 1;
    if (skipped.length > 0 && chance(this.#random, 0.7)) {
      const record = { epoch, fromEpoch: layout.epoch, atMs: 0, by: 'test', lost: [] };
      this.#adopt(buildRecoveryLayout(layout, new Set(skipped.map(({ nodeId }) => nodeId)), record));
      this.counts.recoveries++;
      return;
    }
    const restored = members.map((member) => ({ ...member, state: 'member' as const }));
    const plan = { newest: layout, members: restored, skipped, firstSnapshotMs: 0, hasDifferentLayouts: false };
    this.#adopt(buildRestoreLayout({ kind: 'ready', ...plan }, 'test', epoch));
    this.counts.restores++;
  }

  #abort(): void {
    if (this.layout.phase === 'moving' && this.#adopt(this.#plan({ live: new Set(), layoutAgeMs: Infinity })))
      this.counts.aborts++;
  }

  /** The members catch up one by one, until the planner completes the rebalance. */
  #complete(): void {
    const { layout } = this;
    const ends = new Set(layout.ranges.map(({ end }) => end));
    const caughtUp = new Map<NodeId, typeof ends>();
    for (const { nodeId } of shuffled(this.#random, layout.members)) {
      if (this.#adopt(this.#plan({ caughtUp: caughtUp.set(nodeId, ends) }))) break;
    }
    if (this.layout === layout) this.violations.push(`epoch ${layout.epoch}: the rebalance cannot complete`);
    if (layout.code !== undefined && !isRecoveryLayout(layout)) this.#checkHandover(layout, new Set(caughtUp.keys()));
  }

  /** The shard of a live replica may be given up only for a shard that another replica has newly proved. */
  #checkHandover(layout: Layout, caughtUp: ReadonlySet<NodeId>): void {
    for (const { old, new: next, end } of getAllReplicaSets(layout)) {
      const before = old.filter((nodeId) => !isRemoved(layout, nodeId)).length;
      const after = next.filter((nodeId) => old.includes(nodeId) || caughtUp.has(nodeId)).length;
      const isProved = next.length >= before || next.every((nodeId) => caughtUp.has(nodeId));
      if (after < Math.min(before, next.length) || !isProved)
        this.violations.push(`epoch ${layout.epoch}: the range ending at ${end} was handed over with an empty slot`);
    }
  }

  /** Narrowing takes two rebalances, and a change of voters may follow. */
  #settle(): void {
    for (let i = 0; i < 3 && !isSettled(this.layout); i++) {
      this.#adopt(assertDefined(this.#plan({}), 'a next layout'));
      if (this.layout.phase === 'moving') this.#complete();
    }
    if (!isSettled(this.layout)) this.violations.push(`epoch ${this.layout.epoch}: the placement does not settle`);
  }
}
