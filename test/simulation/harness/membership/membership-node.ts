/**
 * One node of the membership simulation: a persistent disk, plus a Membership state machine while the node is running.
 * Writes become durable in order after a delay. As in a log, a crash keeps a random prefix of the pending writes.
 */
import { PROTOCOL_VERSIONS, UNGATED_VERSION } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { EMPTY_SLOT, type Layout, type LayoutSlot } from '../../../../src/common/domain/cluster/layout.ts';
import type { PeerIdentity } from '../../../../src/common/domain/cluster/peer-identity.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { Membership } from '../../../../src/cluster/membership/membership.ts';
import type { MembershipEffect } from '../../../../src/cluster/membership/membership-effect.ts';
import type { MembershipTimes } from '../../../../src/cluster/membership/membership-options.ts';
import type { TokenAllocationOptions } from '../../../../src/cluster/ring/token-allocation.ts';
import type { SimRandom } from '../sim-random.ts';

/** Durable state. `slot` is the Paxos acceptor state for the next layout. */
export interface MembershipDisk {
  readonly nodeId: NodeId;
  bootCount: number;
  layout: Layout | null;
  slot: LayoutSlot;
  caughtUpRanges: ReadonlySet<Position>;
  promisedBootstrapNode: NodeId | null;
}

export type WriteEffect = Extract<
  MembershipEffect,
  { kind: 'adopt' | 'save-acceptor-state' | 'save-bootstrap-node' | 'abandon' }
>;

export interface MembershipOutcome {
  joined: boolean;
  joinFailure: string | null;
  left: boolean;
  /** 'recovered', the rejection reason, or null if no recovery was requested. */
  recovery: string | null;
}

export class MembershipNode {
  readonly name: string;
  readonly #random: SimRandom;
  readonly #tokenOptions: TokenAllocationOptions;
  readonly #times: MembershipTimes;
  readonly #needsBootstrapAuthorization: boolean;
  #wipeCount = 0;
  /** Takes effect at the next start. */
  zone = '';
  machineLabel = '';
  disk: MembershipDisk;
  machine: Membership | null = null;
  /** Incremented on each crash, so that events for an earlier process are dropped. */
  crashCount = 0;
  pendingWrites: WriteEffect[] = [];
  writeDoneAtMs = 0;
  outcome: MembershipOutcome = { joined: false, joinFailure: null, left: false, recovery: null };

  constructor(
    name: string,
    random: SimRandom,
    tokenOptions: TokenAllocationOptions,
    times: MembershipTimes,
    needsBootstrapAuthorization: boolean,
  ) {
    this.name = name;
    this.#random = random;
    this.#tokenOptions = tokenOptions;
    this.#times = times;
    this.#needsBootstrapAuthorization = needsBootstrapAuthorization;
    this.disk = this.#createDisk();
  }

  get identity(): PeerIdentity {
    return { nodeId: this.disk.nodeId, name: this.name, advertise: this.name, bootCount: this.disk.bootCount };
  }

  start(now: MonotonicMs): void {
    this.disk.bootCount += 1;
    this.outcome = { joined: false, joinFailure: null, left: false, recovery: null };
    const { nodeId, bootCount, layout, slot, caughtUpRanges, promisedBootstrapNode } = this.disk;
    this.machine = new Membership(
      {
        random: this.#random.fork(`boot-${this.#wipeCount}-${bootCount}`),
        now,
        durable: { layout, layoutAcceptorState: slot, caughtUpRanges, promisedBootstrapNode },
      },
      {
        self: { nodeId, name: this.name, advertise: this.name },
        bootCount,
        zone: this.zone,
        machine: this.machineLabel,
        weight: 1,
        ring: this.#tokenOptions,
        versionMax: PROTOCOL_VERSIONS.max,
        versionMin: UNGATED_VERSION,
        needsBootstrapAuthorization: this.#needsBootstrapAuthorization,
        times: this.#times,
        rules: ALL_RULES,
      },
    );
  }

  crash(): void {
    this.machine = null;
    this.crashCount += 1;
    const survivingWriteCount = this.#random.intBelow(this.pendingWrites.length + 1);
    for (const write of this.pendingWrites.slice(0, survivingWriteCount)) this.apply(write);
    this.pendingWrites = [];
    this.writeDoneAtMs = 0;
  }

  wipe(): void {
    this.#wipeCount += 1;
    this.disk = this.#createDisk();
  }

  apply(write: WriteEffect): void {
    const { disk } = this;
    switch (write.kind) {
      case 'adopt':
        disk.layout = write.layout;
        disk.slot = EMPTY_SLOT;
        disk.caughtUpRanges = new Set();
        return;
      case 'save-acceptor-state':
        disk.slot = write.slot;
        return;
      case 'save-bootstrap-node':
        disk.promisedBootstrapNode = write.bootstrapNode;
        return;
      case 'abandon':
        disk.layout = null;
        disk.slot = EMPTY_SLOT;
        return;
    }
  }

  #createDisk(): MembershipDisk {
    const nodeId = this.#random.fork(`disk-${this.#wipeCount}`).hex(16) as NodeId;
    return {
      nodeId,
      bootCount: 0,
      layout: null,
      slot: EMPTY_SLOT,
      caughtUpRanges: new Set(),
      promisedBootstrapNode: null,
    };
  }
}
