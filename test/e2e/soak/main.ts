/** `npm run test:release -- coded-soak`: the chaos oracle's checks after a long run of concurrent faults on 4+2. */
import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { exitWithUsage, parseToolArguments } from '../../support/tool-arguments.ts';
import { LocalCluster } from '../chaos/local-cluster.ts';
import { formatChaosError, runScenario } from '../chaos/oracle.ts';
import type { Scenario, ScenarioContext } from '../chaos/scenario.ts';
import type { S3Target, Target } from '../histories/target.ts';
import { convert, SOAK_CODE, SOAK_FAULTS, SoakNemesis } from './soak-nemesis.ts';
import { emptyBucket, measureBodies, waitUntilFreed } from './space.ts';

const USAGE = `Usage: node test/e2e/soak/main.ts [OPTION...]

Kills nodes, replaces disks, flips bits and changes the code concurrently, on six nodes with ${SOAK_CODE} under load.
Then compares every acknowledged version byte for byte, verifies every shard, deletes everything, and waits until no
body file remains. Needs about 300 MB of disk per minute. Run "npm run build" first.

  --minutes 20      duration of the faults; extended until each kind has occurred
  --seed N          seed for the random choices (default: random)
  --clients 4       number of recorded clients
  --retention 480   seconds for which the nodes keep a replaced shard`;

const NODE_COUNT = 6;
const HEALTHY_TIMEOUT_MS = 600_000;
/** Independent of the retention, because the parts of a deleted multipart object always stay for 8 minutes. */
const SWEEP_TIMEOUT_MS = 900_000;

const { values } = parseToolArguments(USAGE, {
  options: {
    minutes: { type: 'string', default: '20' },
    seed: { type: 'string', default: String(1 + Math.floor(Math.random() * 1e9)) },
    clients: { type: 'string', default: '4' },
    retention: { type: 'string', default: String(NODE_TUNING.shardSweeper.retentionMs / 1000) },
  },
});
for (const [name, value] of Object.entries(values))
  if (!(Number(value) > 0)) exitWithUsage(USAGE, `--${name} must be a positive number`);
const retentionMs = 1000 * Number(values.retention);

async function injectFaults(cluster: LocalCluster, context: ScenarioContext): Promise<void> {
  const nemesis = new SoakNemesis(cluster, context.random, (event) => context.logAction(event));
  const faults = nemesis.run();
  const listMissing = (): string[] => SOAK_FAULTS.filter((kind) => !nemesis.counts.has(kind));
  const deadline = performance.now() + Number(values.minutes) * 60_000;
  try {
    while (performance.now() < deadline + (listMissing().length > 0 ? HEALTHY_TIMEOUT_MS : 0))
      await Promise.race([faults, sleep(1_000)]);
  } finally {
    nemesis.stop();
  }
  await faults;
  context.report(`faults: ${[...nemesis.counts].map(([kind, count]) => `${kind} ${count}`).join(', ')}`);
  for (const kind of listMissing()) context.fail(`the soak injected no ${kind}`);
}

/** The last conversion must finish although some of its sources are corrupt. */
async function convertBack(cluster: LocalCluster): Promise<string[]> {
  for (const deadline = performance.now() + HEALTHY_TIMEOUT_MS; ; await sleep(5_000)) {
    const { isOk, output } = await convert(cluster.nodes[0]?.adminUrl ?? '', SOAK_CODE, HEALTHY_TIMEOUT_MS / 1000);
    if (isOk) return [];
    if (performance.now() > deadline) return [`the conversion to ${SOAK_CODE} failed: ${output}`];
  }
}

async function checkSpace(cluster: LocalCluster, target: S3Target): Promise<string[]> {
  const { files, bytes } = await measureBodies(cluster);
  console.log(`Deleting every version; the disks have ${files.length} body files with ${bytes} bytes.`);
  await emptyBucket(cluster.serviceUrl, target);
  const deletedAt = performance.now();
  const remaining = await waitUntilFreed(cluster, SWEEP_TIMEOUT_MS);
  const seconds = Math.round((performance.now() - deletedAt) / 1000);
  const result = `${remaining.length} body files remain ${seconds} s after the last deletion`;
  console.log(result);
  return remaining.length === 0 ? [] : [`${result}, such as ${remaining.slice(0, 5).join(', ')}`];
}

async function runSoak(cluster: LocalCluster, directory: string): Promise<readonly string[]> {
  let target = null as Target | null;
  const scenario: Scenario = {
    number: 0,
    name: 'soak',
    description: 'kills, disk replacements, bit flips and conversions',
    replicas: NODE_COUNT,
    requiredCapabilities: [],
    steps: async (_, context) => {
      ({ target } = context);
      await injectFaults(cluster, context);
      context.logAction(`final conversion to ${SOAK_CODE}`);
      for (const text of await convertBack(cluster)) context.fail(text);
    },
  };
  await cluster.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
  const { violations, summary } = await runScenario(cluster, scenario, {
    seed: Number(values.seed),
    clients: Number(values.clients),
    directory,
    print: console.log,
    healthyTimeoutMs: HEALTHY_TIMEOUT_MS,
    auditTimeoutMs: HEALTHY_TIMEOUT_MS,
    isCoded: true,
  });
  for (const line of summary) console.log(line);
  // Deleting the objects would destroy the evidence.
  if (violations.length > 0 || target?.api !== 's3') return violations;
  return [...(await checkSpace(cluster, target)), ...cluster.unexpectedExits, ...(await cluster.findFatalLogLines())];
}

const historyDirectory = await mkdtemp(path.join(os.tmpdir(), 'dht-soak-'));
console.log(`Seed ${values.seed}; the history is in ${historyDirectory}`);
const soakCluster = await LocalCluster.create({
  replicas: NODE_COUNT,
  code: parseCode(SOAK_CODE) ?? undefined,
  environment: { CHAOS_RETENTION_MS: String(retentionMs) },
});
const failures = await runSoak(soakCluster, historyDirectory).catch((error: unknown) => [formatChaosError(error)]);
const dataDirectory = await soakCluster.stop(failures.length > 0);
for (const text of failures) console.error(`VIOLATION: ${text}`);
if (failures.length === 0) await rm(historyDirectory, { recursive: true });
console.log(failures.length === 0 ? 'The soak passed.' : `The soak failed; data and logs are in ${dataDirectory}`);
process.exit(failures.length === 0 ? 0 : 1);
