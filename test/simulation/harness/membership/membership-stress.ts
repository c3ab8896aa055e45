/**
 * Membership stress run for one seed. After bootstrap, nodes crash, restart, lose disks, join, leave and are
 * partitioned for 30 seconds, with a random subset of fault kinds per seed. Then faults stop and the cluster must
 * converge: joins and leaves complete, ring neighbors are correct, and all nodes share one epoch.
 *
 * A wipe permanently loses a node identity. The cluster tolerates one such loss at a time, so the next wipe waits until
 * the replacement is a member of a stable layout. A wiped node's old disk may later be reattached, which counts as
 * another loss.
 */
import type { MembershipEvent } from '../../../../src/cluster/membership/membership-event.ts';
import { between, chance, pick } from '../sim-random.ts';
import { MembershipRing } from './membership-ring.ts';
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

export function runMembershipStress(seed: number): MembershipStressOutcome {
  return new MembershipStress(seed).run();
}

class MembershipStress {
  readonly #ring: MembershipRing;
  /** Nodes that should be members at the end. */
  readonly #expectedMembers = new Set<string>();
  readonly #leaving = new Set<string>();
  readonly #initialNames: readonly string[];
  #lastWiped: string | null = null;
  /** The disks that members had before being wiped. */
  readonly #detachedDisks = new Map<string, MembershipDisk>();
  /** Permanently lost nodes. Their names are not reused. */
  readonly #lost = new Set<string>();
  readonly #counts = { crashes: 0, wipes: 0, reattachments: 0, losses: 0, joins: 0, leaves: 0, partitions: 0 };

  constructor(seed: number) {
    this.#ring = new MembershipRing(seed, {
      ring: { keyBits: 16, replicas: 3, tokensPerNode: 1 + (seed % 3), candidatesPerToken: 2 },
      latencyMs: [0.2, 20],
      writeMs: [0.2, 30],
      catchUpMs: [5, 2000],
      outAfterMs: REMOVAL_DELAY_MS,
    });
    this.#initialNames = NAMES.slice(0, [1, 2, 3, 3, 5][seed % 5]);
  }

  run(): MembershipStressOutcome {
    const { random } = this.#ring;
    this.#bootstrap();
    if (chance(random, 0.5)) this.#ring.faults.lossRate = between(random, 0, 0.2);
    if (chance(random, 0.5)) this.#ring.faults.duplicateRate = 0.1;
    if (chance(random, 0.3)) this.#ring.faults.slowRate = 0.05;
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
        this.#lose();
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
    while (this.#ring.nowMs < FAULT_PHASE_MS && faults.length > 0) {
      this.#ring.run(this.#ring.nowMs + between(random, 50, 3000));
      pick(random, faults)();
    }
    this.#stopFaults();
    this.#ring.run(this.#ring.nowMs + QUIESCE_TIMEOUT_MS, () => this.#findViolations().length === 0);
    const epochs = Math.max(
      0,
      ...this.#members().map((name) => this.#ring.machine(name).clusterView()?.layout.epoch ?? 0),
    );
    return { violations: this.#findViolations(), counts: { ...this.#counts, epochs } };
  }

  // ------------------------------------------------------------------------------------------------------- faults

  #bootstrap(): void {
    const { random } = this.#ring;
    for (const name of this.#initialNames) {
      this.#expectedMembers.add(name);
      this.#ring.at(between(random, 0, 3000), () => {
        this.#start(name);
      });
    }
    // Losing a disk during bootstrap must not create two clusters (protocol#bootstrap). Skip this with two nodes, which
    // cannot tolerate any loss.
    if (this.#initialNames.length > 2 && chance(random, 0.3)) {
      const name = pick(random, this.#initialNames);
      this.#ring.at(between(random, 0, 5000), () => {
        if (this.#lastWiped !== null) return;
        this.#ring.wipe(name);
        this.#lastWiped = name;
        this.#counts.wipes += 1;
        this.#ring.at(between(random, 0, 1000), () => {
          this.#start(name);
        });
      });
    }
    this.#ring.run(chance(random, 0.5) ? 6000 : 2000);
  }

  /** Starts a node with the same configuration on every restart. */
  #start(name: string): void {
    const { random } = this.#ring;
    if (!this.#expectedMembers.has(name) || this.#ring.node(name).machine !== null) return;
    const isInitial = this.#initialNames.includes(name);
    const bootstrap: MembershipEvent = { kind: 'bootstrap' };
    const seeds = isInitial ? this.#initialNames : [...new Set([...this.#initialNames, pick(random, NAMES)])];
    const join: MembershipEvent = {
      kind: 'join',
      seeds,
      initialNames: isInitial ? this.#initialNames : [],
      whenMember: 'stay',
      timeoutMs: null,
    };
    this.#ring.start(
      name,
      this.#initialNames.length === 1 && isInitial && this.#ring.clusters.size === 0 ? bootstrap : join,
    );
    if (this.#leaving.has(name)) this.#ring.dispatch(name, { kind: 'leave' });
  }

  #crash(): void {
    const { random } = this.#ring;
    const all = chance(random, 0.05);
    const name = pick(random, [...this.#expectedMembers]);
    for (const victim of all ? [...this.#expectedMembers] : [name]) {
      this.#ring.crash(victim);
      this.#counts.crashes += 1;
      this.#ring.at(between(random, 0, 8000), () => {
        this.#start(victim);
      });
    }
  }

  #wipe(): void {
    const { random } = this.#ring;
    const name = this.#pickDiskLossVictim(3);
    if (name === null) return;
    this.#detachedDisks.set(name, this.#ring.node(name).disk);
    this.#ring.wipe(name);
    this.#lastWiped = name;
    this.#counts.wipes += 1;
    this.#ring.at(between(random, 0, 3000), () => {
      this.#start(name);
    });
  }

  #reattachDisk(): void {
    const name = this.#pickDiskLossVictim(3, (other) => this.#detachedDisks.has(other));
    const disk = name === null ? undefined : this.#detachedDisks.get(name);
    if (name === null || disk === undefined) return;
    this.#ring.crash(name);
    this.#ring.node(name).disk = disk;
    this.#detachedDisks.delete(name);
    this.#lastWiped = name;
    this.#counts.reattachments += 1;
    this.#ring.at(between(this.#ring.random, 0, 3000), () => {
      this.#start(name);
    });
  }

  /** Permanently loses a node and its disk, which requires automatic removal. */
  #lose(): void {
    const name = this.#pickDiskLossVictim(4);
    // A wiped node rejoins through the initial nodes, so at least one other must remain.
    const hasEnoughSeeds = this.#initialNames.filter((other) => other !== name && !this.#lost.has(other)).length >= 2;
    if (name === null || (!hasEnoughSeeds && this.#initialNames.includes(name))) return;
    this.#ring.wipe(name);
    this.#expectedMembers.delete(name);
    this.#lost.add(name);
    this.#counts.losses += 1;
  }

  /** Picks a member whose disk can safely be lost now, or returns null. */
  #pickDiskLossVictim(membersMin: number, isEligible: (name: string) => boolean = () => true): string | null {
    // If there is only one initial node, wiping it would make it bootstrap a second cluster (protocol#bootstrap).
    const canWipeInitialNode = this.#initialNames.length > 1;
    const members = this.#members();
    const candidates = members.filter(
      (name) => isEligible(name) && !this.#leaving.has(name) && (canWipeInitialNode || name !== this.#initialNames[0]),
    );
    if (
      members.length < membersMin ||
      candidates.length === 0 ||
      this.#findViolations().length > 0 ||
      !this.#isIntact(this.#lastWiped)
    )
      return null;
    return pick(this.#ring.random, candidates);
  }

  #join(): void {
    const name = pick(this.#ring.random, NAMES);
    if (this.#expectedMembers.has(name) || this.#lost.has(name) || this.#ring.node(name).machine !== null) return;
    this.#expectedMembers.add(name);
    this.#counts.joins += 1;
    this.#start(name);
  }

  #leave(): void {
    // Keep enough members to replace a lost one.
    if (this.#lost.size > 0 && this.#expectedMembers.size - this.#leaving.size <= 3) return;
    const candidates = [...this.#expectedMembers].filter(
      (name) => this.#ring.node(name).outcome.joined && !this.#initialNames.includes(name),
    );
    if (candidates.length === 0) return;
    const name = pick(this.#ring.random, candidates);
    this.#leaving.add(name);
    this.#counts.leaves += 1;
    this.#ring.dispatch(name, { kind: 'leave' });
    this.#stopAfterLeave(name);
  }

  #stopAfterLeave(name: string): void {
    this.#ring.at(50, () => {
      if (!this.#ring.node(name).outcome.left) {
        this.#stopAfterLeave(name);
        return;
      }
      this.#leaving.delete(name);
      this.#expectedMembers.delete(name);
      this.#detachedDisks.delete(name);
      this.#ring.crash(name);
    });
  }

  #partition(): void {
    const { random } = this.#ring;
    const [a, b] = [pick(random, NAMES), pick(random, NAMES)];
    this.#counts.partitions += 1;
    if (chance(random, 0.5)) this.#ring.blockedLinks.add(`${a}>${b}`);
    else for (const other of NAMES) if (other !== a && chance(random, 0.7)) this.#ring.disconnect(a, other);
    this.#ring.at(between(random, 500, 12_000), () => {
      this.#ring.blockedLinks.clear();
    });
  }

  #stopFaults(): void {
    const { faults, blockedLinks } = this.#ring;
    faults.lossRate = faults.duplicateRate = faults.slowRate = 0;
    blockedLinks.clear();
    for (const name of this.#expectedMembers) this.#start(name);
  }

  // -------------------------------------------------------------------------------------------------------- checks

  #members(): readonly string[] {
    return [...this.#expectedMembers].filter((name) => this.#ring.node(name).machine !== null);
  }

  #isIntact(name: string | null): boolean {
    return name === null || this.#ring.node(name).outcome.joined;
  }

  #findViolations(): readonly string[] {
    const violations = [...this.#leaving].map(
      (name) => `${name} has not left: ${this.#ring.node(name).machine?.state.detail ?? 'down'}`,
    );
    const staying = [...this.#expectedMembers].filter((name) => !this.#leaving.has(name));
    for (const name of staying) {
      const { machine } = this.#ring.node(name);
      if (machine?.state.kind !== 'member')
        violations.push(`${name} is ${machine?.state.kind ?? 'down'}: ${machine?.state.detail ?? ''}`);
      else if (machine.clusterView()?.layout.phase !== 'stable') violations.push(`${name} has a transitional layout`);
    }
    for (const name of this.#lost) {
      const staleMember = staying.find((other) =>
        this.#ring
          .node(other)
          .machine?.clusterView()
          ?.layout.members.some((member) => member.name === name),
      );
      if (staleMember !== undefined) violations.push(`${staleMember} still lists lost node ${name} as a member`);
    }
    if (violations.length === 0) violations.push(...this.#ring.checkNeighbors(staying));
    if (this.#ring.clusters.size > 1) violations.push(`I2: ${this.#ring.clusters.size} clusters`);
    return violations;
  }
}
