/**
 * Swarm testing: runs a single-component simulation with many random seeds in this process. Most components omit the
 * wire protocol and the filesystem, so they run much faster than a full-node simulation.
 *
 * `registers` is per-key Paxos and `layouts` is cluster reconfiguration. `s3-ring` is the S3 layer on a simulated
 * cluster, and `restore` restores such a cluster from volume snapshots, `backup` from file copies. `damage` corrupts
 * the bodies, records and logs of full nodes, and `hosts` runs full nodes as the drives of several hosts.
 * `s3-retries` is `s3` with clients that lose responses and retry as AWS SDKs do.
 */
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { runDamageSimulation } from './damage-run.ts';
import { runHostSimulation } from './hosts/host-run.ts';
import { runMembershipStress } from './membership/membership-stress.ts';
import { runLayouts } from './memory/layout-run.ts';
import { runRegisters } from './memory/register-run.ts';
import { runArchiveSimulation } from './s3/archive-run.ts';
import { runBackupSimulation, runRestoreSimulation } from './s3/restore-run.ts';
import { runS3Cluster } from './s3/s3-cluster-run.ts';
import { runNotificationSimulation } from './s3/notification-run.ts';
import { runOffsiteSimulation } from './s3/offsite-run.ts';
import { runS3Simulation, runS3SimulationWithLostResponses } from './s3/s3-run.ts';
import { runSessionSimulation } from './s3/session-run.ts';
import { changesCode, selectCode } from './sim-tuning.ts';

export const COMPONENTS = [
  'registers',
  'layouts',
  'membership',
  's3',
  's3-retries',
  's3-ring',
  'damage',
  'hosts',
  'restore',
  'backup',
  'notifications',
  'offsite',
  'archive',
  'sessions',
] as const;
export type Component = (typeof COMPONENTS)[number];

/** The components that accept `--code`. `s3-ring` runs the workload of `s3` on a cluster. */
export const CODED_COMPONENTS: readonly Component[] = [
  'registers',
  'layouts',
  'membership',
  'notifications',
  'offsite',
  'sessions',
  's3-ring',
  'damage',
  'restore',
  'backup',
];

export interface ComponentRun {
  /** Null if the run passed. */
  readonly violation: string | null;
  readonly counts: Readonly<Record<string, number>>;
}

export async function runComponent(component: Component, seed: number, code?: string): Promise<ComponentRun> {
  switch (component) {
    case 'registers':
      return runRegisters(seed, ALL_RULES, selectCode(code, seed), changesCode(code, seed));
    case 'layouts':
      return runLayouts(seed, ALL_RULES, selectCode(code, seed));
    case 's3':
      return runS3Simulation(seed);
    case 's3-retries':
      return runS3SimulationWithLostResponses(seed);
    case 'notifications':
      return runNotificationSimulation(seed, null, selectCode(code, seed), seed % 3 === 0);
    case 'offsite':
      return runOffsiteSimulation(seed, null, selectCode(code, seed));
    case 'archive':
      return runArchiveSimulation(seed);
    case 'sessions':
      return runSessionSimulation(seed, undefined, selectCode(code, seed));
    case 'damage':
      return runDamageSimulation(seed, selectCode(code, seed));
    case 'hosts':
      return runHostSimulation(seed);
    case 's3-ring':
      return runS3Cluster(seed, {}, selectCode(code, seed), changesCode(code, seed));
    case 'restore':
      return runRestoreSimulation(seed, selectCode(code, seed));
    case 'backup':
      return runBackupSimulation(seed, selectCode(code, seed));
    case 'membership': {
      const { violations, counts } = runMembershipStress(seed, code !== undefined);
      return { violation: violations.length === 0 ? null : violations.join('; '), counts: { ...counts } };
    }
  }
}

export interface ComponentTotals {
  readonly seeds: number;
  readonly failed: number;
  readonly counts: Readonly<Record<string, number>>;
}

export function addComponentTotals(a: ComponentTotals, b: ComponentTotals): ComponentTotals {
  const counts: Record<string, number> = { ...a.counts };
  for (const [name, count] of Object.entries(b.counts)) counts[name] = (counts[name] ?? 0) + count;
  return { seeds: a.seeds + b.seeds, failed: a.failed + b.failed, counts };
}

export const NO_COMPONENT_TOTALS: ComponentTotals = { seeds: 0, failed: 0, counts: {} };

/** Runs the seeds sequentially, stopping after `maxFailures` failures. */
export async function runComponentSeeds(
  component: Component,
  firstSeed: number,
  seeds: number,
  maxFailures: number,
  onFailed: (seed: number, violation: string) => void,
  code?: string,
): Promise<ComponentTotals> {
  let totals = NO_COMPONENT_TOTALS;
  for (let seed = firstSeed; seed < firstSeed + seeds && totals.failed < maxFailures; seed++) {
    const { violation, counts } = await runComponent(component, seed, code);
    totals = addComponentTotals(totals, { seeds: 1, failed: violation === null ? 0 : 1, counts });
    if (violation !== null) onFailed(seed, violation);
  }
  return totals;
}
