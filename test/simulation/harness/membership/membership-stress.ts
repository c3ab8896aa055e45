/**
 * Membership stress run for one seed. After bootstrap, nodes crash, restart, lose disks, join, leave and are
 * partitioned for 30 seconds, with a random subset of fault kinds per seed. Then faults stop and the cluster must
 * converge: joins and leaves complete, ring neighbors are correct, and all nodes share one epoch.
 *
 * Wiping a disk destroys the node's identity. The cluster tolerates one such loss at a time, so the next wipe waits
 * until the replacement node is a member of a stable layout. A wiped node's old disk may later be reattached, which
 * counts as another loss.
 */
import type { MembershipEvent } from '../../../../src/cluster/membership/membership-event.ts';
import { between, chance, pick } from '../sim-random.ts';
import { toRingOptions } from '../sim-tuning.ts';
import { MembershipCluster } from './membership-cluster.ts';
import type { MembershipDisk } from './membership-node.ts';

const FAULT_PHASE_MS = 30_000;
const QUIESCE_TIMEOUT_MS = 60_000;
/** Delay from suspicion to automatic removal. Short enough that some crashed nodes are removed too. */
const REMOVAL_DELAY_MS = 1_500;
const NAMES = Array.from({ length: 8 }, (_, i) => `localhost:${7400 + i}`);

export interface MembershipStressOutcome {
  /** Violations remaining at the end. */
  readonly violations: readonly string[];
  readonly counts: {
    readonly crashes: number;
    readonly wipes: number;
    readonly reattachments: number;
    readonly losses: number;
    readonly joins: number;
    readonly leaves: number;
    readonly partitions: number;
    readonly epochs: number;
  };
}

/** @param isCoded - Uses 2+1, the only code that three nodes can hold. */
export function runMembershipStress(seed: number, isCoded = false): MembershipStressOutcome {
  return new MembershipStress(seed, isCoded).run();
}

class MembershipStress {
  readonly #cluster: MembershipCluster;
  /** Nodes that should be members at the end. */
  readonly #expectedMembers = new Set<string>();
  readonly #leavingNodes = new Set<string>();
  readonly #initialNames: readonly string[];
  readonly #isCoded: boolean;
  #lastWipedNode: string | null = null;
  /** The disks that members had before being wiped. */
  readonly #detachedDisks = new Map<string, MembershipDisk>();
  /** Permanently lost nodes. Their names are not reused. */
  readonly #lostNodes = new Set<string>();
  readonly #counts = { crashes: 0, wipes: 0, reattachments: 0, losses: 0, joins: 0, leaves: 0, partitions: 0 };

  constructor(seed: number, isCoded: boolean) {
    const code = isCoded ? { dataShards: 2, parityShards: 1 } : null;
    this.#isCoded = isCoded;
    this.#cluster = new MembershipCluster(seed, {
      ring: { keyBits: 16, ...toRingOptions(code), tokensPerNode: 1 + (seed % 3), candidatesPerToken: 2 },
      latencyMs: [0.2, 20],
      writeMs: [0.2, 30],
      catchUpMs: [5, 2000],
      outAfterMs: REMOVAL_DELAY_MS,
    });
    this.#initialNames = NAMES.slice(0, [1, 2, 3, 3, 5][seed % 5]);
  }

  run(): MembershipStressOutcome {
    const { random } = this.#cluster;
    this.#bootstrap();
    if (chance(random, 0.5)) this.#cluster.faults.lossRate = between(random, 0, 0.2);
    if (chance(random, 0.5)) this.#cluster.faults.duplicateRate = 0.1;
    if (chance(random, 0.3)) this.#cluster.faults.slowRate = 0.05;
    const faults = [
      () => {
        this.#crash();
      },
      () => {
        this.#wipe();
      },
      () => {
        this.#reattachDisk();
      },
      () => {
        this.#destroyNode();
      },
      () => {
        this.#join();
      },
      () => {
        this.#leave();
      },
      () => {
        this.#partition();
      },
    ].filter(() => chance(random, 0.6));
    while (this.#cluster.nowMs < FAULT_PHASE_MS && faults.length > 0) {
      this.#cluster.run(this.#cluster.nowMs + between(random, 50, 3000));
      pick(random, faults)();
    }
    this.#stopFaults();
    this.#cluster.run(this.#cluster.nowMs + QUIESCE_TIMEOUT_MS, () => this.#findViolations().length === 0);
    const epochs = Math.max(
      0,
      ...this.#listRunningMembers().map((name) => this.#cluster.machine(name).clusterView()?.layout.epoch ?? 0),
    );
    return { violations: this.#findViolations(), counts: { ...this.#counts, epochs } };
  }

  // ------------------------------------------------------------------------------------------------------- faults

  #bootstrap(): void {
    const { random } = this.#cluster;
    for (const name of this.#initialNames) {
      this.#expectedMembers.add(name);
      this.#cluster.schedule(between(random, 0, 3000), () => {
        this.#start(name);
      });
    }
    // Losing a disk during bootstrap must not create two clusters (protocol#bootstrap). Skip this with two nodes, which
    // cannot tolerate any loss.
    if (this.#initialNames.length > 2 && chance(random, 0.3)) {
      const name = pick(random, this.#initialNames);
      this.#cluster.schedule(between(random, 0, 5000), () => {
        if (this.#lastWipedNode !== null) return;
        this.#cluster.wipe(name);
        this.#lastWipedNode = name;
        this.#counts.wipes += 1;
        this.#cluster.schedule(between(random, 0, 1000), () => {
          this.#start(name);
        });
      });
    }
    this.#cluster.run(chance(random, 0.5) ? 6000 : 2000);
  }

  /** Starts a node with the same configuration on every restart. */
  #start(name: string): void {
    const { random } = this.#cluster;
    if (!this.#expectedMembers.has(name) || this.#cluster.node(name).machine !== null) return;
    const isInitial = this.#initialNames.includes(name);
    const bootstrap: MembershipEvent = { kind: 'bootstrap' };
    const seeds = isInitial ? this.#initialNames : [...new Set([...this.#initialNames, pick(random, NAMES)])];
    const join: MembershipEvent = {
      kind: 'join',
      seeds,
      initialNames: isInitial ? this.#initialNames : [],
      ifAlreadyMember: 'keep-cluster',
      timeoutMs: null,
    };
    this.#cluster.start(
      name,
      this.#initialNames.length === 1 && isInitial && this.#cluster.clusters.size === 0 ? bootstrap : join,
    );
    if (this.#leavingNodes.has(name)) this.#cluster.dispatch(name, { kind: 'leave' });
  }

  #crash(): void {
    const { random } = this.#cluster;
    const crashesAllNodes = chance(random, 0.05);
    const name = pick(random, [...this.#expectedMembers]);
    for (const victim of crashesAllNodes ? [...this.#expectedMembers] : [name]) {
      this.#cluster.crash(victim);
      this.#counts.crashes += 1;
      this.#cluster.schedule(between(random, 0, 8000), () => {
        this.#start(victim);
      });
    }
  }

  #wipe(): void {
    const { random } = this.#cluster;
    const name = this.#pickDiskLossVictim(3);
    if (name === null) return;
    this.#detachedDisks.set(name, this.#cluster.node(name).disk);
    this.#cluster.wipe(name);
    this.#lastWipedNode = name;
    this.#counts.wipes += 1;
    this.#cluster.schedule(between(random, 0, 3000), () => {
      this.#start(name);
    });
  }

  #reattachDisk(): void {
    const name = this.#pickDiskLossVictim(3, (other) => this.#detachedDisks.has(other));
    const disk = name === null ? undefined : this.#detachedDisks.get(name);
    if (name === null || disk === undefined) return;
    this.#cluster.crash(name);
    this.#cluster.node(name).disk = disk;
    this.#detachedDisks.delete(name);
    this.#lastWipedNode = name;
    this.#counts.reattachments += 1;
    this.#cluster.schedule(between(this.#cluster.random, 0, 3000), () => {
      this.#start(name);
    });
  }

  /** Permanently destroys a node and its disk. The cluster must then remove that node automatically. */
  #destroyNode(): void {
    const name = this.#pickDiskLossVictim(4);
    // A wiped node rejoins through another initial node, so at least two initial nodes must remain.
    const hasEnoughSeeds =
      this.#initialNames.filter((other) => other !== name && !this.#lostNodes.has(other)).length >= 2;
    if (name === null || (!hasEnoughSeeds && this.#initialNames.includes(name))) return;
    this.#cluster.wipe(name);
    this.#expectedMembers.delete(name);
    this.#lostNodes.add(name);
    this.#counts.losses += 1;
  }

  /** Picks a member whose disk can safely be lost now, or returns null. */
  #pickDiskLossVictim(membersMin: number, isEligible: (name: string) => boolean = () => true): string | null {
    // If there is only one initial node, wiping it would make it bootstrap a second cluster (protocol#bootstrap).
    const canWipeInitialNode = this.#initialNames.length > 1;
    const members = this.#listRunningMembers();
    const candidates = members.filter(
      (name) =>
        isEligible(name) && !this.#leavingNodes.has(name) && (canWipeInitialNode || name !== this.#initialNames[0]),
    );
    if (
      members.length < membersMin ||
      candidates.length === 0 ||
      this.#findViolations().length > 0 ||
      !this.#hasRejoined(this.#lastWipedNode)
    )
      return null;
    return pick(this.#cluster.random, candidates);
  }

  #join(): void {
    const name = pick(this.#cluster.random, NAMES);
    if (this.#expectedMembers.has(name) || this.#lostNodes.has(name) || this.#cluster.node(name).machine !== null)
      return;
    this.#expectedMembers.add(name);
    this.#counts.joins += 1;
    this.#start(name);
  }

  #leave(): void {
    // Keep enough members to replace a lost one, or to hold all shards.
    if ((this.#isCoded || this.#lostNodes.size > 0) && this.#expectedMembers.size - this.#leavingNodes.size <= 3)
      return;
    const candidates = [...this.#expectedMembers].filter(
      (name) => this.#cluster.node(name).outcome.joined && !this.#initialNames.includes(name),
    );
    if (candidates.length === 0) return;
    const name = pick(this.#cluster.random, candidates);
    this.#leavingNodes.add(name);
    this.#counts.leaves += 1;
    this.#cluster.dispatch(name, { kind: 'leave' });
    this.#stopAfterLeave(name);
  }

  #stopAfterLeave(name: string): void {
    this.#cluster.schedule(50, () => {
      if (!this.#cluster.node(name).outcome.left) {
        // A coded cluster cancels the leave while it has no spare member.
        if (this.#isCoded && this.#cluster.node(name).machine?.state.kind === 'member')
          this.#cluster.dispatch(name, { kind: 'leave' });
        this.#stopAfterLeave(name);
        return;
      }
      this.#leavingNodes.delete(name);
      this.#expectedMembers.delete(name);
      this.#detachedDisks.delete(name);
      this.#cluster.crash(name);
    });
  }

  #partition(): void {
    const { random } = this.#cluster;
    const [a, b] = [pick(random, NAMES), pick(random, NAMES)];
    this.#counts.partitions += 1;
    if (chance(random, 0.5)) this.#cluster.blockedLinks.add(`${a}>${b}`);
    else for (const other of NAMES) if (other !== a && chance(random, 0.7)) this.#cluster.disconnect(a, other);
    this.#cluster.schedule(between(random, 500, 12_000), () => {
      this.#cluster.blockedLinks.clear();
    });
  }

  #stopFaults(): void {
    const { faults, blockedLinks } = this.#cluster;
    faults.lossRate = faults.duplicateRate = faults.slowRate = 0;
    blockedLinks.clear();
    for (const name of this.#expectedMembers) this.#start(name);
  }

  // -------------------------------------------------------------------------------------------------------- checks

  #listRunningMembers(): readonly string[] {
    return [...this.#expectedMembers].filter((name) => this.#cluster.node(name).machine !== null);
  }

  #hasRejoined(name: string | null): boolean {
    return name === null || this.#cluster.node(name).outcome.joined;
  }

  #findViolations(): readonly string[] {
    const violations = [...this.#leavingNodes].map(
      (name) => `${name} has not left: ${this.#cluster.node(name).machine?.state.detail ?? 'down'}`,
    );
    const remainingMembers = [...this.#expectedMembers].filter((name) => !this.#leavingNodes.has(name));
    for (const name of remainingMembers) {
      const { machine } = this.#cluster.node(name);
      if (machine?.state.kind !== 'member')
        violations.push(`${name} is ${machine?.state.kind ?? 'down'}: ${machine?.state.detail ?? ''}`);
      else if (machine.clusterView()?.layout.phase !== 'stable') violations.push(`${name} has a transitional layout`);
    }
    for (const name of this.#lostNodes) {
      const staleMember = remainingMembers.find((other) =>
        this.#cluster
          .node(other)
          .machine?.clusterView()
          ?.layout.members.some((member) => member.name === name),
      );
      if (staleMember !== undefined) violations.push(`${staleMember} still lists lost node ${name} as a member`);
    }
    if (violations.length === 0) violations.push(...this.#cluster.checkNeighbors(remainingMembers));
    if (this.#cluster.clusters.size > 1) violations.push(`I2: ${this.#cluster.clusters.size} clusters`);
    return violations;
  }
}
