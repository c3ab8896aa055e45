/**
 * Runs a workload on a local cluster under overlapping faults, records the operation history, and checks that history
 * for consistency violations.
 */
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ErasureCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import { LocalNemesis } from '../chaos/local-nemesis.ts';
import { LocalCluster } from '../chaos/local-cluster.ts';
import { runScenario, type OracleResult } from '../chaos/oracle.ts';
import type { Scenario } from '../chaos/scenario.ts';
import type { Api } from './target.ts';

export interface HistoryRunOptions {
  readonly api: Api;
  readonly seed: number;
  readonly seconds: number;
  readonly nodes: number;
  readonly code?: ErasureCode | undefined;
  readonly clients: number;
  /** Defaults to true. */
  readonly hasFaults?: boolean;
  /** Path of the history file. */
  readonly file: string;
  /** Additional environment variables for the nodes. */
  readonly environment: Readonly<Record<string, string>>;
  readonly keepsDataOnFailure: boolean;
  readonly print: (line: string) => void;
}

export interface HistoryRunResult extends OracleResult {
  readonly faultCount: number;
}

const HEALTHY_TIMEOUT_MS = 120_000;
/** Shorter than the default timeout, so that clients do not spend most of each fault blocked on a single request. */
const S3_IDLE_TIMEOUT_MS = 5_000;

export async function runHistory(options: HistoryRunOptions): Promise<HistoryRunResult> {
  const { nodes, code, environment } = options;
  const cluster = await LocalCluster.create({ replicas: nodes, code, environment });
  let faultCount = 0;
  const scenario: Scenario = {
    number: 0,
    name: 'histories',
    description: 'overlapping process, network and membership faults',
    replicas: options.nodes,
    requiredCapabilities: [],
    steps: async (_, context) => {
      if (options.hasFaults === false) return await sleep(options.seconds * 1000);
      const nemesis = new LocalNemesis(cluster, context.random, (event) => {
        context.logAction(event);
      });
      const faults = nemesis.run();
      try {
        await Promise.race([faults, sleep(options.seconds * 1000)]);
      } finally {
        nemesis.stop();
      }
      await faults;
      faultCount = [...nemesis.counts.values()].reduce((sum, count) => sum + count, 0);
      context.report(`faults: ${[...nemesis.counts].map(([kind, count]) => `${kind} ${count}`).join(', ') || 'none'}`);
    },
  };
  let keepsData = options.keepsDataOnFailure;
  try {
    await cluster.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
    const outcome = await runScenario(cluster, scenario, {
      ...options,
      directory: path.dirname(options.file),
      historyFile: options.file,
      healthyTimeoutMs: HEALTHY_TIMEOUT_MS,
      isUnthrottled: true,
      isCoded: code !== undefined,
      ...(options.api === 's3' && { idleTimeoutMs: S3_IDLE_TIMEOUT_MS }),
    });
    keepsData &&= outcome.violations.length > 0;
    return { ...outcome, faultCount };
  } finally {
    const directory = await cluster.stop(keepsData);
    if (keepsData) options.print(`Node data and logs: ${directory}`);
  }
}
