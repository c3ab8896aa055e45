/** `dht topology`: changes the replication factor and the weights, and follows the rebalance. */
import type { Command } from 'commander';
import { z } from 'zod';
import { ringSchema, type TopologyChangeJson } from '../../common/domain/api-types.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import {
  MAX_REPLICATION_FACTOR,
  parseWeight,
  WEIGHT_VALUES,
  type WeightSetting,
} from '../../common/domain/topology.ts';
import { ChangeTopology, GetCapacity, GetCluster } from '../../common/operations/cluster.ts';
import type { Input } from '../../common/operations/operation.ts';
import { formatMovement, formatPercent, formatUsableCapacity, MAX_WAIT_SECONDS } from './cluster-commands.ts';
import { sleep, type CommandContext } from './command-context.ts';
import { CommandFailure, createUsageError, EXIT, getErrorMessage, ReportedFailure } from './exit-code.ts';
import { ProgressLine } from './fsck-command.ts';
import { NodeClient } from './node-client.ts';
import { createIntegerParser } from './option-parsers.ts';
import { formatRemainingWork, formatTable, printResult } from './output.ts';

interface ChangeOptions {
  readonly dryRun?: boolean;
  readonly acceptFewerReplicas?: boolean;
  readonly auto?: boolean;
  /** In seconds. */
  readonly wait: number;
}

const POLL_INTERVAL_MS = 1000;
const namesSchema = z.object({ members: z.array(z.object({ name: z.string() })) });
const settledSchema = ringSchema.pick({ epoch: true, isSettled: true });
const transfersSchema = z.object({
  members: z.array(z.object({ capacity: z.object({ rangesLeft: z.number(), bytesLeft: z.number() }).nullable() })),
});

export function registerTopologyCommands(program: Command, context: CommandContext): void {
  const topology = program.command('topology').description('change the replication factor or the node weights');
  const addCommand = (name: string, description: string): Command =>
    topology
      .command(name)
      .description(description)
      .option('--dry-run', 'only estimate the data movement, duration and risks')
      .option(
        '--wait <seconds>',
        'how long to follow the rebalance; 0 returns at once',
        createIntegerParser(0, MAX_WAIT_SECONDS),
        600,
      );
  addCommand('replicas', 'set the replication factor')
    .argument('<count>', 'replicas per object', createIntegerParser(1, MAX_REPLICATION_FACTOR))
    .option('--accept-fewer-replicas', 'confirm a lower replication factor')
    .action((replicationFactor: number, options: ChangeOptions) => change(context, { replicationFactor }, options));
  addCommand('weights', 'set the relative capacities of nodes')
    .argument('[weights...]', 'HOST:PORT=WEIGHT')
    .option('--auto', 'weight all other nodes by the usable GiB of their volumes')
    .action(async (assignments: string[], options: ChangeOptions) =>
      change(context, { weights: await resolveWeights(context, assignments, options) }, options),
    );
}

async function resolveWeights(
  context: CommandContext,
  assignments: readonly string[],
  { auto = false }: ChangeOptions,
): Promise<Record<string, WeightSetting>> {
  if (assignments.length === 0 && !auto) throw createUsageError('specify HOST:PORT=WEIGHT or --auto');
  const weights = new Map<string, WeightSetting>();
  for (const assignment of assignments) {
    const [, name = '', text = ''] = /^([^=]+)=(.*)$/.exec(assignment) ?? [];
    const weight = parseWeight(text);
    if (weight === null)
      throw createUsageError(`invalid weight "${assignment}": expected HOST:PORT= followed by ${WEIGHT_VALUES}`);
    if (weights.has(name)) throw createUsageError(`${name} is listed twice`);
    weights.set(name, weight);
  }
  if (auto)
    for (const { name } of (await new NodeClient(context).callFor(namesSchema, GetCluster)).members)
      weights.set(name, weights.get(name) ?? 'auto');
  return Object.fromEntries(weights);
}

async function change(
  context: CommandContext,
  values: Input<typeof ChangeTopology>['body'],
  options: ChangeOptions,
): Promise<void> {
  const { dryRun, acceptFewerReplicas, wait } = options;
  const body = { ...values, dryRun, acceptFewerReplicas };
  const result = await new NodeClient(context).call(ChangeTopology, { body });
  printResult(context, result, formatResult(result));
  if (result.outcome === 'previewed' || dryRun === true || wait === 0) return;
  await followRebalance(context, result.epoch, wait).catch((error: unknown) => {
    if (!(error instanceof CommandFailure)) throw error;
    // The other exit codes would claim that nothing was changed.
    throw new ReportedFailure(EXIT.ERROR, `the change is applied, but ${getErrorMessage(error)}`, error.code);
  });
  if (result.outcome === 'applied' && !context.flags.json) context.deps.terminal.print('Rebalance complete.\n');
}

async function followRebalance(context: CommandContext, epoch: number, seconds: number): Promise<void> {
  const { clock } = context.deps;
  const client = new NodeClient(context);
  const progress = new ProgressLine(context.deps);
  const startedAt = clock.monotonicNow();
  try {
    for (;;) {
      const ring = await client.callFor(settledSchema, GetCluster);
      if (ring.epoch >= epoch && ring.isSettled) return;
      if (elapsedMs(startedAt, clock.monotonicNow()) >= seconds * 1000)
        throw new CommandFailure(EXIT.ERROR, `the rebalance is still running after ${seconds} s; see "dht status"`);
      progress.show(formatProgress(await client.callFor(transfersSchema, GetCapacity)));
      await sleep(clock, POLL_INTERVAL_MS);
    }
  } finally {
    progress.clear();
  }
}

function formatProgress({ members }: z.infer<typeof transfersSchema>): string {
  const ranges = members.reduce((sum, { capacity }) => sum + (capacity?.rangesLeft ?? 0), 0);
  const bytes = members.reduce((sum, { capacity }) => sum + (capacity?.bytesLeft ?? 0), 0);
  const work = formatRemainingWork({ 'token range replicas': ranges }, bytes);
  return work === null ? 'Rebalancing: waiting for the next layout.' : `Rebalancing: ${work} remaining.`;
}

function formatResult(result: TopologyChangeJson): string[] {
  if (result.outcome === 'unchanged') return ['The cluster already has these values.'];
  if (result.refusal !== null) return [`This change is not possible now. ${result.refusal}`];
  const rows = result.members
    .toSorted((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
    .map(({ name, weight, heldShare }) => [name, String(weight), formatPercent(heldShare)]);
  const isApplied = result.outcome === 'applied';
  return [
    isApplied ? `Applied in layout ${result.epoch}.` : 'Dry run; nothing was changed.',
    '',
    ...formatTable([['NODE', 'WEIGHT', 'STORES'], ...rows]),
    '',
    `Replication factor: ${result.replicationFactor}.`,
    ...formatUsableCapacity(result.usableCapacity),
    ...(result.ranges === 0
      ? ['No data is copied.', ...result.risks]
      : formatMovement(isApplied ? 'The rebalance will' : 'The rebalance would', result)),
  ];
}
