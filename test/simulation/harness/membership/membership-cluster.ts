/**
 * Simulates a cluster of Membership state machines without connections, stores or clients. Messages may be delayed,
 * lost, duplicated or partitioned, and crashes lose pending writes. Data streaming is simulated as a random delay.
 *
 * Whenever a node adopts a layout (a cluster map, versioned by epoch), the simulation checks that the epoch has only
 * one layout (I1), that only one cluster exists (I2), and that the node's epoch increases. The caller checks the
 * remaining invariants once the cluster is quiescent.
 *
 * Callbacks from before a crash are ignored, by comparing the node's `crashCount`.
 */
import { assert, assertNever, assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { ClusterId, NodeId } from '../../../../src/common/domain/ids.ts';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import type { BootstrapRingOptions } from '../../../../src/cluster/layout/initial-layout.ts';
import type { Membership } from '../../../../src/cluster/membership/membership.ts';
import type { MembershipEffect } from '../../../../src/cluster/membership/membership-effect.ts';
import type { MembershipEvent } from '../../../../src/cluster/membership/membership-event.ts';
import { MEMBERSHIP_TIMES } from '../../../../src/cluster/membership/membership-options.ts';
import type { PeerReply } from '../../../../src/rpc/protocol/message.ts';
import { findMember, getAllReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { computeNeighbors } from '../../../../src/cluster/ring/neighbors.ts';
import { encodeLayouts } from '../../../../src/rpc/protocol/message-fields.ts';
import { SlotChecker } from '../checkers/slots.ts';
import { EventQueue } from '../event-queue.ts';
import { SimRandom, between, chance } from '../sim-random.ts';
import { MembershipNode, type WriteEffect } from './membership-node.ts';

export interface NetworkFaultRates {
  /** Probability that a message is lost. */
  lossRate: number;
  /** Probability that a request is duplicated. */
  duplicateRate: number;
  /** Probability that a message is delayed by up to a second. */
  slowRate: number;
}

export interface MembershipClusterOptions {
  readonly ring: BootstrapRingOptions;
  readonly latencyMs: readonly [number, number];
  readonly writeMs: readonly [number, number];
  readonly catchUpMs: readonly [number, number];
  /** Milliseconds before a down member is automatically removed. Defaults to the production value. */
  readonly outAfterMs?: number | null;
  /** Whether a node must acquire a lock shared by all nodes before it bootstraps a cluster. */
  readonly requiresBootstrapLock?: boolean;
}

type SendEffect = Extract<MembershipEffect, { kind: 'send' }>;

export class MembershipCluster {
  readonly nodes = new Map<string, MembershipNode>();
  readonly faults: NetworkFaultRates = { lossRate: 0, duplicateRate: 0, slowRate: 0 };
  /** One-way blocked links, each written as `from>to`. */
  readonly blockedLinks = new Set<string>();
  readonly random: SimRandom;
  readonly #options: MembershipClusterOptions;
  readonly #queue = new EventQueue();
  readonly #slots = new SlotChecker();
  readonly #layouts = new Map<string, string>();
  readonly clusters = new Set<ClusterId>();
  readonly #replies = new Map<number, (reply: PeerReply) => void>();
  #nextRequestId = 1;
  #nowMs = 0;
  messageCount = 0;
  /** The first node to acquire the bootstrap lock. */
  recordedBootstrapNode: NodeId | null = null;

  constructor(seed: number, options: MembershipClusterOptions) {
    this.random = new SimRandom(`membership/${seed}`);
    this.#options = options;
  }

  get nowMs(): number {
    return this.#nowMs;
  }

  node(name: string): MembershipNode {
    const existing = this.nodes.get(name);
    if (existing !== undefined) return existing;
    const node = new MembershipNode(
      name,
      this.random.fork(name),
      this.#options.ring,
      { ...MEMBERSHIP_TIMES, outAfterMs: this.#options.outAfterMs ?? MEMBERSHIP_TIMES.outAfterMs },
      this.#options.requiresBootstrapLock ?? false,
    );
    this.nodes.set(name, node);
    return node;
  }

  /** Starts the process and dispatches its startup command. */
  start(name: string, command: MembershipEvent | null): void {
    const node = this.node(name);
    if (node.machine !== null) return;
    node.start(this.#now());
    if (node.disk.layout !== null) this.#catchUp(node, node.disk.layout);
    this.#tick(node, node.crashCount);
    if (command !== null) this.dispatch(name, command);
  }

  dispatch(name: string, event: MembershipEvent): void {
    this.#step(this.node(name), event);
  }

  crash(name: string): void {
    const node = this.node(name);
    if (node.machine === null) return;
    node.crash();
    if (node.disk.layout !== null) this.#checkLayout(node.disk.layout);
  }

  wipe(name: string): void {
    this.crash(name);
    this.node(name).wipe();
  }

  disconnect(a: string, b: string): void {
    this.blockedLinks.add(`${a}>${b}`).add(`${b}>${a}`);
  }

  /** Runs until the deadline or until the condition holds. Returns whether it holds. */
  run(untilMs: number, condition: () => boolean = () => false): boolean {
    for (;;) {
      if (condition()) return true;
      const next = this.#queue.pop();
      if (next === null) return condition();
      if (next.atMs > untilMs) {
        this.#queue.push(next.atMs, assertDefined(next.run, 'the event'));
        this.#nowMs = untilMs;
        return condition();
      }
      this.#nowMs = next.atMs;
      next.run?.();
    }
  }

  schedule(delayMs: number, run: () => void): void {
    this.#queue.push(this.#nowMs + delayMs, run);
  }

  machine(name: string): Membership {
    return assertDefined(this.node(name).machine, `${name}'s process`);
  }

  /**
   * Returns the violations: each named node must list all of `names` as members and choose its neighbors among them.
   */
  checkNeighbors(names: readonly string[]): readonly string[] {
    const violations: string[] = [];
    const epochs = new Set<number>();
    const findDeadMembers = (layout: Layout): ReadonlySet<string> =>
      new Set(layout.members.filter((member) => !names.includes(member.name)).map((member) => member.nodeId));
    for (const name of names) {
      const view = this.node(name).machine?.clusterView() ?? null;
      if (view === null) {
        violations.push(`${name} has no layout`);
        continue;
      }
      epochs.add(view.layout.epoch);
      const missing = names.filter(
        (other) =>
          !view.layout.members.some(
            (member) => member.name === other && member.nodeId === this.node(other).disk.nodeId,
          ),
      );
      if (missing.length > 0) violations.push(`${name} is missing members ${missing.join()}`);
      const actual = JSON.stringify(computeNeighbors(view.layout, view.self, view.unreachable));
      const expected = JSON.stringify(
        computeNeighbors(view.layout, view.self, findDeadMembers(view.layout) as ReadonlySet<never>),
      );
      if (actual !== expected)
        violations.push(
          `${name} has incorrect ring neighbors, unreachable: ` +
            `${[...view.unreachable].map((id) => findMember(view.layout, id)?.name).join()}`,
        );
    }
    if (epochs.size > 1) violations.push(`epochs differ: ${[...epochs].join()}`);
    return violations;
  }

  #checkLayout(layout: Layout): void {
    this.clusters.add(layout.clusterId);
    const key = `${layout.clusterId}/${layout.epoch}`;
    // Compares the encodings, because a layout built from a delta has its properties in another order.
    const text = encodeLayouts(layout).toString('hex');
    const existing = this.#layouts.get(key);
    assert(existing === undefined || existing === text, `I1: two layouts of epoch ${key}`);
    this.#layouts.set(key, text);
    const [violation] = existing === undefined ? this.#slots.check(layout) : [];
    assert(violation === undefined, violation ?? '');
  }

  #now(): MonotonicMs {
    return this.#nowMs as MonotonicMs;
  }

  #tick(node: MembershipNode, crashCount: number): void {
    if (node.crashCount !== crashCount || node.machine === null) return;
    this.#step(node, { kind: 'tick', position: 0, lateMs: 0 });
    this.schedule(MEMBERSHIP_TIMES.tickMs, () => {
      this.#tick(node, crashCount);
    });
  }

  #step(node: MembershipNode, event: MembershipEvent): void {
    if (node.machine === null) return;
    for (const effect of node.machine.step(event, this.#now())) this.#applyEffect(node, effect);
  }

  #applyEffect(node: MembershipNode, effect: MembershipEffect): void {
    switch (effect.kind) {
      case 'send':
        return this.#send(node, effect);
      case 'reply': {
        const reply = this.#replies.get(effect.id);
        this.#replies.delete(effect.id);
        return reply?.(effect.reply);
      }
      case 'adopt':
      case 'save-acceptor-state':
      case 'save-bootstrap-node':
      case 'abandon':
        return this.#write(node, effect);
      case 'joined':
        node.outcome.joined = true;
        return;
      case 'join-failed':
        node.outcome.joinFailure = effect.detail;
        return;
      case 'left':
        node.outcome.left = true;
        return;
      case 'duplicate-identity':
        throw new Error(`${node.name}: ${effect.detail}`);
      case 'recovered':
        node.outcome.recovery = 'recovered';
        return;
      case 'recovery-rejected':
        node.outcome.recovery = effect.detail;
        return;
      case 'authorize-bootstrap':
        this.recordedBootstrapNode ??= node.disk.nodeId;
        return this.#deliverLater(
          node,
          this.recordedBootstrapNode === node.disk.nodeId
            ? { kind: 'bootstrap-authorized' }
            : { kind: 'bootstrap-denied', detail: `cluster ${this.recordedBootstrapNode} is already recorded` },
        );
      case 'record-peer-position':
      case 'log':
        return;
      default:
        assertNever(effect);
    }
  }

  #deliverLater(node: MembershipNode, event: MembershipEvent): void {
    const { crashCount } = node;
    this.schedule(between(this.random, ...this.#options.latencyMs), () => {
      if (node.crashCount === crashCount) this.#step(node, event);
    });
  }

  #write(node: MembershipNode, write: WriteEffect): void {
    const { crashCount } = node;
    node.pendingWrites.push(write);
    node.writeDoneAtMs = Math.max(node.writeDoneAtMs, this.#nowMs + between(this.random, ...this.#options.writeMs));
    this.#queue.push(node.writeDoneAtMs, () => {
      if (node.crashCount !== crashCount) return;
      node.pendingWrites.shift();
      if (write.kind === 'adopt') {
        assert(write.layout.epoch > (node.disk.layout?.epoch ?? 0), 'I1: the epoch on a disk never regresses');
        this.#checkLayout(write.layout);
      }
      node.apply(write);
      this.#step(node, { kind: 'persisted', effectId: write.effectId });
      if (write.kind === 'adopt' && node.disk.layout === write.layout) this.#catchUp(node, write.layout);
    });
  }

  /** Reports, after a random delay, that the node has finished streaming its new token ranges. */
  #catchUp(node: MembershipNode, layout: Layout): void {
    const { crashCount } = node;
    const rangeEnds = getAllReplicaSets(layout)
      .filter((range) => range.isMoving && range.new.includes(node.disk.nodeId))
      .map((range) => range.end);
    if (rangeEnds.length === 0) return;
    this.schedule(between(this.random, ...this.#options.catchUpMs), () => {
      if (node.crashCount !== crashCount || node.disk.layout !== layout) return;
      node.disk.caughtUpRanges = new Set(rangeEnds);
      this.#step(node, { kind: 'caught-up', epoch: layout.epoch, rangeEnds });
    });
  }

  #send(sender: MembershipNode, { effectId, target, request, timeoutMs }: SendEffect): void {
    const { crashCount } = sender;
    let isComplete = false;
    const complete = (event: MembershipEvent): void => {
      if (isComplete || sender.crashCount !== crashCount) return;
      isComplete = true;
      this.#step(sender, event);
    };
    this.schedule(timeoutMs, () => {
      complete({ kind: 'no-reply', effectId, failure: 'no-reply', detail: 'timed out' });
    });
    const receiver = this.nodes.get(target.advertise);
    const from = {
      identity: sender.identity,
      clusterId: sender.disk.layout?.clusterId ?? null,
      epoch: sender.disk.layout?.epoch ?? 0,
    };
    const copyCount = chance(this.random, this.faults.duplicateRate) ? 2 : 1;
    for (let i = 0; i < copyCount; i++) {
      this.#transmit(sender.name, target.advertise, () => {
        if (receiver === undefined || receiver.machine === null) {
          this.#transmit(target.advertise, sender.name, () => {
            complete({ kind: 'no-reply', effectId, failure: 'not-sent', detail: 'connection refused' });
          });
          return;
        }
        const cluster = receiver.disk.layout?.clusterId ?? null;
        const isForeign = cluster !== null && from.clusterId !== null && cluster !== from.clusterId;
        if (isForeign || (target.nodeId !== null && target.nodeId !== receiver.disk.nodeId)) {
          this.#transmit(target.advertise, sender.name, () => {
            complete({
              kind: 'no-reply',
              effectId,
              failure: 'wrong-node',
              detail: 'a different node is at this address',
            });
          });
          return;
        }
        this.#step(receiver, { kind: 'peer-seen', peer: from.identity, clusterId: from.clusterId, epoch: from.epoch });
        const id = this.#nextRequestId++;
        this.#replies.set(id, (reply) => {
          const peerSeenEvent: MembershipEvent = {
            kind: 'peer-seen',
            peer: receiver.identity,
            clusterId: receiver.disk.layout?.clusterId ?? null,
            epoch: receiver.disk.layout?.epoch ?? 0,
          };
          this.#transmit(receiver.name, sender.name, () => {
            if (sender.crashCount === crashCount) this.#step(sender, peerSeenEvent);
            complete({ kind: 'reply', effectId, from: peerSeenEvent.peer.nodeId, reply });
          });
        });
        // These nodes have no volumes.
        if (request.kind === 'capacity') {
          this.#replies.get(id)?.({ kind: 'fault', code: 'DHT_ERR_NOT_READY', detail: 'no volume' });
          this.#replies.delete(id);
        } else this.#step(receiver, { kind: 'request', id, from: from.identity, epoch: from.epoch, request });
      });
    }
  }

  #transmit(from: string, to: string, onArrival: () => void): void {
    this.messageCount += 1;
    if (from !== to && (this.blockedLinks.has(`${from}>${to}`) || chance(this.random, this.faults.lossRate))) return;
    const delayMs = chance(this.random, this.faults.slowRate)
      ? between(this.random, 0, 1000)
      : between(this.random, ...this.#options.latencyMs);
    this.schedule(from === to ? 0 : delayMs, onArrival);
  }
}
