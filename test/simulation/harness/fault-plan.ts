/**
 * Generates a simulation run's fault plan from its seed. Each seed enables a random subset of faults at random rates,
 * because enabling everything hides bugs that need a mostly healthy cluster. Every seed has at least one crash and one
 * membership change. One seed in six adds a burst of joins, leaves and disk losses.
 *
 * Some seeds end in liveness mode: only a majority of the nodes is healed, and that majority must make progress while
 * the other nodes stay faulty. Source: [SwarmTesting] "Swarm testing"; [VOPR] "Liveness"; protocol#tests.
 */
import { assert } from '../../../src/common/domain/errors/assert.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import type { Fault, FaultByKind, FaultKind, FileArea, FileBackupPlan, FileOperation } from './fault.ts';
import { FAULT_KINDS } from './fault.ts';
import type { NetworkFaults } from './sim-network.ts';
import { HEALTHY_NETWORK } from './sim-network.ts';
import { between, chance, pick, shuffled } from './sim-random.ts';
import { drawTargetCode } from './sim-tuning.ts';

export interface PlannedFault {
  /** Virtual milliseconds after cluster startup. */
  readonly atMs: number;
  readonly fault: Fault;
}

/** A fault that is never healed in liveness mode. */
export type PermanentFault = 'down' | 'partitioned' | 'inbound-blocked' | 'outbound-blocked' | 'paused' | 'disk-full';
export const PERMANENT_FAULTS: readonly PermanentFault[] = [
  'down',
  'partitioned',
  'inbound-blocked',
  'outbound-blocked',
  'paused',
  'disk-full',
];

/** The permanent faults of liveness mode. They are applied to consecutive nodes, starting at index `first`. */
export interface LivenessPlan {
  readonly first: number;
  readonly states: readonly PermanentFault[];
}

/** Permanent loss of quorum at the end of a run, which requires operator recovery (disaster.ts). */
export interface Disaster {
  /** Index of the first machine to fail. The following machines also fail, until quorum is lost. */
  readonly first: number;
  /** Virtual milliseconds between the last writes and the failure. */
  readonly failureDelayMs: number;
  /** Index of the survivor that runs the recovery. */
  readonly survivorIndex: number;
  /** Whether the survivor that runs the recovery also crashes and restarts. */
  readonly isSurvivorRestarted: boolean;
  /** Whether the first lost machine returns with its disk after the recovery. */
  readonly hasReturningNode: boolean;
}

export interface FaultPlan {
  readonly initialNodes: number;
  /** No node leaves a cluster of this size or smaller. */
  readonly membersMin: number;
  readonly durationMs: number;
  /** Background network faults for the whole run. */
  readonly network: NetworkFaults;
  readonly faults: readonly PlannedFault[];
  /** Null if all nodes are healed at the end. */
  readonly livenessMode: LivenessPlan | null;
  /** Null if a majority always survives. */
  readonly disaster: Disaster | null;
  /** Whether to inject an extra crash and join if the planned ones could not be injected. */
  readonly addsFallbackFaults: boolean;
}

export interface FaultPlanOptions {
  /** Whether the cluster removes lost nodes automatically within a run. If false, no node is lost permanently. */
  readonly removesLostNodes: boolean;
  readonly initialNodesMin: number;
  readonly initialNodesMax: number;
  /** See `FaultPlan`. Random by default. */
  readonly membersMin?: number;
  /** Whether the operator changes the erasure code, to any that `membersMin` nodes can hold. */
  readonly changesCode?: boolean;
  readonly durationMs: number;
  /** Maximum faults in addition to the mandatory crash and layout change. */
  readonly extraFaultsMax: number;
  /** Fraction of runs that end in liveness mode. */
  readonly livenessModeShare: number;
  /** Fraction of runs that end with a disaster. */
  readonly disasterShare: number;
}

const BODY_FILE_OPERATIONS: readonly FileOperation[] = [
  'open',
  'write',
  'sync',
  'rename',
  'sync-directory',
  'remove',
  'remove',
  'remove',
];
const LOG_FILE_OPERATIONS: readonly FileOperation[] = ['write', 'write', 'write', 'sync', 'open', 'sync-directory'];
const FILE_OPERATIONS: readonly FileOperation[] = ['open', 'write', 'write', 'rename', 'sync-directory', 'sync'];
const AREAS: readonly FileArea[] = ['log', 'staging', 'bodies', 'any'];
const BURST_PROBABILITY = 1 / 6;
const BURST_MS = 1500;
const BURST_KINDS: readonly FaultKind[] = ['join', 'join', 'leave', 'leave', 'wipe', 'wipe-during-rebalance', 'crash'];
const TOPOLOGY_CHANGES = 8;
const RIVAL_KINDS: readonly FaultKind[] = ['crash', 'crash-all', 'leave', 'join', 'partition', 'long-outage'];
const CONVERSION_RIVALS: readonly FaultKind[] = [
  'crash',
  'body-crash',
  'wipe',
  'wipe-during-rebalance',
  'pause',
  'leave',
];
/** A snapshot does not record which files were corrupted, and `loss` needs automatic removal. */
const KINDS_WITHOUT_RESTORE: readonly FaultKind[] = ['body-corruption', 'log-corruption', 'loss'];
const KINDS_WITH_PEERS: readonly FaultKind[] = ['join', 'leave', 'wipe', 'wipe-during-rebalance', 'old-snapshot'];
/** Virtual milliseconds from the last snapshot until the restore is usually complete. */
const RESTORE_MS = 4_000;

export function createFaultPlan(random: Random, options: FaultPlanOptions): Omit<FaultPlan, 'disaster'> {
  const { durationMs } = options;
  const initialNodes = options.initialNodesMin + random.intBelow(options.initialNodesMax - options.initialNodesMin + 1);
  const membersMin = options.membersMin ?? Math.min(initialNodes, pick(random, [1, 2, 3, 3, 3]));
  const possibleKinds = FAULT_KINDS.filter((kind) => kind !== 'loss' || options.removesLostNodes);
  const enabledKinds = shuffled(random, possibleKinds).slice(0, 1 + random.intBelow(possibleKinds.length));
  const extraCount = random.intBelow(options.extraFaultsMax + 1);
  const kinds: FaultKind[] = ['crash', pick(random, ['join', 'leave'] as const)];
  for (let i = 0; i < extraCount; i++) kinds.push(pick(random, enabledKinds));
  const faults = kinds.map((kind) => ({
    atMs: Math.floor(random.float() * durationMs),
    fault: drawFault(kind, random),
  }));
  if (chance(random, BURST_PROBABILITY)) faults.push(...drawBurst(random, durationMs));
  if (options.changesCode === true) faults.push(...drawCodeChanges(random, durationMs, membersMin));
  return {
    initialNodes,
    membersMin,
    durationMs,
    network: drawNetworkFaults(random),
    faults: faults.sort((a, b) => a.atMs - b.atMs),
    livenessMode: chance(random, options.livenessModeShare)
      ? { first: random.intBelow(1000), states: [0, 1, 2].map(() => pick(random, PERMANENT_FAULTS)) }
      : null,
    addsFallbackFaults: true,
  };
}

/** Decides whether the run ends in a disaster. Pass a separate random stream, so that other faults are unaffected. */
export function drawDisaster(random: Random, probability: number): Disaster | null {
  if (!chance(random, probability)) return null;
  return {
    first: random.intBelow(1000),
    failureDelayMs: random.intBelow(30),
    survivorIndex: random.intBelow(1000),
    isSurvivorRestarted: chance(random, 0.3),
    hasReturningNode: chance(random, 0.5),
  };
}

/**
 * Adds changes of the replication factor and the weights to a plan, in a cluster that is large enough for them. Half of
 * the changes are followed at once by a fault that can abort their rebalance or compete with it.
 */
export function addTopologyChanges(plan: FaultPlan, random: Random): FaultPlan {
  const changes = Array.from({ length: TOPOLOGY_CHANGES }, (): PlannedFault[] => {
    const atMs = Math.floor(random.float() * plan.durationMs);
    const change = { atMs, fault: drawFault(pick(random, ['set-replicas', 'set-replicas', 'set-weight']), random) };
    if (chance(random, 0.5)) return [change];
    return [change, { atMs: atMs + random.intBelow(300), fault: drawFault(pick(random, RIVAL_KINDS), random) }];
  });
  return {
    ...plan,
    initialNodes: 6,
    membersMin: 3,
    faults: [...plan.faults, ...changes.flat()].sort((a, b) => a.atMs - b.atMs),
  };
}

/**
 * Plans a restore of the whole cluster, with other faults before, between and after its snapshots.
 *
 * @param codeWidth - Null for three copies.
 */
export function createRestorePlan(random: Random, codeWidth: number | null): FaultPlan {
  const initialNodes = pick(random, codeWidth === null ? [3, 5, 6] : [codeWidth, codeWidth, codeWidth + 1]);
  const restore = drawRestore(random);
  const backupMs = Math.floor(between(random, 4_000, 8_000));
  // An estimate, because the gaps are drawn during the run.
  const restoreMs = backupMs + (initialNodes * restore.maxGapMs) / 2;
  const durationMs = restoreMs + 2 * RESTORE_MS;
  const possibleKinds = FAULT_KINDS.filter((kind) => !KINDS_WITHOUT_RESTORE.includes(kind));
  const enabledKinds = shuffled(random, possibleKinds).slice(0, 1 + random.intBelow(possibleKinds.length));
  const scatter = (count: number, fromMs: number, toMs: number, draw: () => Fault): PlannedFault[] =>
    Array.from({ length: count }, () => ({ atMs: Math.floor(between(random, fromMs, toMs)), fault: draw() }));
  const drawEnabled = (): Fault => drawFault(pick(random, enabledKinds), random);
  const faults: PlannedFault[] = [
    ...scatter(random.intBelow(4), 0, backupMs, drawEnabled),
    { atMs: backupMs, fault: restore },
    ...scatter(Number(chance(random, 0.2)), backupMs - 500, backupMs, () => ({ kind: 'join' })),
    ...scatter(random.intBelow(4), backupMs, restoreMs, drawEnabled),
    ...scatter(random.intBelow(5), restoreMs, durationMs, drawEnabled),
    // Brief partitions make replicas miss some registers of a key and not others.
    ...scatter(Math.floor(restoreMs / 700), 0, restoreMs, () => ({
      ...drawFault('partial-partition', random),
      durationMs: 50 + random.intBelow(550),
    })),
    ...scatter(pick(random, [0, 2, 6]), restoreMs, restoreMs + RESTORE_MS, () => ({
      ...drawFault('crash', random),
      downMs: 0,
    })),
  ];
  // A full disk sweeps its replaced shards at once, which a missing snapshot leaves no spare shard for.
  const isSurvivable = ({ atMs, fault }: PlannedFault): boolean =>
    codeWidth === null || restore.missing === null || fault.kind !== 'disk-full' || atMs > restoreMs + RESTORE_MS / 2;
  return {
    initialNodes,
    membersMin: codeWidth ?? 3,
    durationMs,
    network: drawNetworkFaults(random),
    faults: faults.filter(isSurvivable).sort((a, b) => a.atMs - b.atMs),
    livenessMode: null,
    disaster: null,
    addsFallbackFaults: false,
  };
}

/**
 * Turns a restore plan into one with a file backup, on a single node for a third of the seeds without a code.
 *
 * @param codeWidth - Null for three copies.
 */
export function createBackupPlan(
  random: Random,
  codeWidth: number | null,
  overrides: Partial<FileBackupPlan> = {},
): FaultPlan {
  const plan = createRestorePlan(random, codeWidth);
  const isSingleNode = codeWidth === null && chance(random, 1 / 3);
  const fileBackup: FileBackupPlan = {
    order: pick(random, ['list-first', 'depth-first'] as const),
    durationMs: chance(random, 0.1) ? (isSingleNode ? 2 * 3_600_000 : 900_000) : pick(random, [1_000, 5_000, 15_000]),
    isConcurrent: chance(random, 0.5),
    overwritesPrevious: chance(random, 0.4),
    ...overrides,
  };
  const backup = plan.faults.find(({ fault }) => fault.kind === 'restore-all');
  assert(backup?.fault.kind === 'restore-all', 'a restore plan has a restore');
  const snapshotsMs = (plan.initialNodes * backup.fault.maxGapMs) / 2;
  const missing = isSingleNode ? null : backup.fault.missing;
  // The faults between the snapshots are spread over the copy, and the later ones follow it.
  const stretch = (atMs: number): number => {
    const progress = Math.min(1, Math.max(0, (atMs - backup.atMs) / snapshotsMs));
    return Math.floor(atMs + progress * (fileBackup.durationMs - snapshotsMs));
  };
  // Any fault can cost a copy, and a code then has no spare shard for those that a full disk has swept.
  const excluded: readonly FaultKind[] = isSingleNode ? KINDS_WITH_PEERS : codeWidth === null ? [] : ['disk-full'];
  const faults = plan.faults
    .filter(({ fault }) => !excluded.includes(fault.kind))
    .map(({ atMs, fault }) => ({
      atMs: stretch(atMs),
      fault: fault.kind === 'restore-all' ? { ...fault, missing, fileBackup } : fault,
    }));
  const sizes = isSingleNode && { initialNodes: 1, membersMin: 1 };
  return { ...plan, ...sizes, durationMs: stretch(plan.durationMs), faults };
}

function drawRestore(random: Random): FaultByKind<'restore-all'> {
  const missing = chance(random, 0.4) ? random.intBelow(1000) : null;
  return { kind: 'restore-all', maxGapMs: pick(random, [50, 1_000, 2_500]), missing };
}

/** The changes do not wait for each other, and half of them are followed at once by a fault. */
function drawCodeChanges(random: Random, durationMs: number, widthMax: number): PlannedFault[] {
  return Array.from({ length: TOPOLOGY_CHANGES }, (): PlannedFault[] => {
    const atMs = Math.floor(random.float() * durationMs);
    const fault = { kind: 'set-code', victim: random.intBelow(1000), code: drawTargetCode(random, widthMax) } as const;
    const rival = { atMs: atMs + random.intBelow(1_500), fault: drawFault(pick(random, CONVERSION_RIVALS), random) };
    return chance(random, 0.5) ? [{ atMs, fault }] : [{ atMs, fault }, rival];
  }).flat();
}

function drawBurst(random: Random, durationMs: number): PlannedFault[] {
  const startMs = random.float() * (durationMs - BURST_MS);
  return Array.from({ length: 3 + random.intBelow(5) }, () => ({
    atMs: Math.floor(startMs + random.float() * BURST_MS),
    fault: drawFault(pick(random, BURST_KINDS), random),
  }));
}

/**
 * A third of runs have a healthy network. The rest use random rates of packet loss, connection resets and split writes.
 * On a slow network an operation takes about half a second, so faults often hit operations in flight.
 */
function drawNetworkFaults(random: Random): NetworkFaults {
  if (chance(random, 0.33)) return HEALTHY_NETWORK;
  const drawRate = (maxRate: number): number => (chance(random, 0.5) ? random.float() ** 2 * maxRate : 0);
  return {
    ...HEALTHY_NETWORK,
    latencyMaxMs: between(random, 0.5, pick(random, [30, 200])),
    lossProbability: drawRate(0.05),
    resetProbability: drawRate(0.005),
    splitProbability: drawRate(0.3),
  };
}

/** Draws a fault duration, which may be too short for the failure detector to notice. */
const drawDuration = (random: Random): number =>
  Math.floor(chance(random, 0.3) ? between(random, 50, 1000) : between(random, 1000, 8000));

/** A clock error on a scale from 100 ms to one day. */
const drawClockError = (random: Random): number =>
  Math.floor(between(random, -1, 1) * pick(random, [100, 10_000, 3_600_000, 86_400_000]));

function drawFault(kind: FaultKind, random: Random): Fault {
  const victim = random.intBelow(1000);
  switch (kind) {
    case 'object-corruption':
      throw new Error('only hand-written plans name an object');
    case 'set-code':
      return { kind, victim, code: drawTargetCode(random, 3) };
    case 'restore-all':
      return drawRestore(random);
    case 'set-replicas':
      return { kind, victim, replicas: pick(random, [3, 3, 4, 5, 5]) };
    case 'set-weight':
      return { kind, victim, weight: pick(random, [0.25, 1, 4]) };
    case 'crash':
    case 'kill':
    case 'wipe':
    case 'wipe-during-rebalance':
      return { kind, victim, downMs: drawDuration(random) };
    case 'body-crash':
      return { kind, victim, operation: pick(random, BODY_FILE_OPERATIONS), downMs: drawDuration(random) };
    case 'log-crash':
      return { kind, victim, operation: pick(random, LOG_FILE_OPERATIONS), downMs: drawDuration(random) };
    case 'log-kill':
      return {
        kind,
        victim,
        operation: pick(random, LOG_FILE_OPERATIONS),
        upMs: Math.floor(between(random, 50, 3000)),
        downMs: drawDuration(random),
      };
    case 'crash-all':
      return { kind, downMs: drawDuration(random) };
    case 'long-outage':
      return { kind, victim, downMs: Math.floor(between(random, 8_000, 25_000)) };
    case 'old-snapshot':
      return { kind, victim, ageMs: Math.floor(between(random, 3000, 8000)), downMs: drawDuration(random) };
    case 'join':
      return { kind };
    case 'loss':
    case 'leave':
    case 'reset':
      return { kind, victim };
    case 'partition':
      return { kind, sides: 1 + random.intBelow(0xfffe), durationMs: drawDuration(random) };
    case 'partial-partition':
      return { kind, links: random.intBelow(2 ** 30) & random.intBelow(2 ** 30), durationMs: drawDuration(random) };
    case 'one-way-partition':
      return { kind, from: victim, to: random.intBelow(1000), durationMs: drawDuration(random) };
    case 'repeat':
      return { kind, victim, delayMs: drawDuration(random) };
    case 'delay-spike':
      return { kind, delayMs: Math.floor(between(random, 20, 1500)), durationMs: drawDuration(random) };
    case 'clock-skew':
      return { kind, victim, skewMs: drawClockError(random) };
    case 'clock-jump':
      return { kind, victim, jumpMs: drawClockError(random), durationMs: drawDuration(random) };
    case 'slow-disk':
      return { kind, victim, syncMs: Math.floor(between(random, 20, 400)), durationMs: drawDuration(random) };
    case 'disk-error':
    case 'read-error':
      return { kind, victim, area: pick(random, AREAS), skip: random.intBelow(6) };
    case 'staging-error':
      return {
        kind,
        victim,
        operation: pick(random, ['open', 'write', 'write'] as const),
        code: pick(random, ['EIO', 'ENOSPC'] as const),
        skip: random.intBelow(6),
      };
    case 'no-space':
      return {
        kind,
        victim,
        operation: pick(random, FILE_OPERATIONS),
        area: pick(random, AREAS),
        skip: random.intBelow(6),
      };
    case 'disk-full':
      return { kind, victim, freeBytes: Math.floor(random.float() ** 2 * 200_000), durationMs: drawDuration(random) };
    case 'body-corruption':
    case 'log-corruption':
      return { kind, victim, position: random.intBelow(2 ** 30) };
    case 'pause':
      return { kind, victim, durationMs: drawDuration(random) };
  }
}
