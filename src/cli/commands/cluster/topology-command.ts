/** `dht topology`: changes the replication factor, the erasure code, the weights and the S3 profile. */
import { Argument, type Command } from 'commander';
import * as z from 'zod';
import { ringSchema } from '../../../common/domain/http/cluster-types.ts';
import type { ConversionJson, TopologyChangeJson } from '../../../common/domain/http/topology-types.ts';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import { formatCode, formatRecoveryNote } from '../../../common/domain/bodies/erasure-code.ts';
import { elapsedMs } from '../../../common/domain/instant.ts';
import {
  MAX_REPLICATION_FACTOR,
  parseWeight,
  WEIGHT_VALUES,
  type WeightSetting,
} from '../../../common/domain/cluster/topology.ts';
import { S3_PROFILES, type S3Profile } from '../../../common/domain/cluster/s3-profile.ts';
import { ChangeTopology, GetCapacity, GetCluster, SetS3Profile } from '../../../common/operations/cluster.ts';
import type { Input } from '../../../common/operations/operation.ts';
import { sleep } from '../../../common/ports/clock.ts';
import {
  formatMovement,
  formatPercent,
  formatS3Profile,
  formatUsableCapacity,
  MAX_WAIT_SECONDS,
} from './cluster-commands.ts';
import type { CommandContext } from '../command-context.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, createUsageError, ReportedFailure } from '../command-failure.ts';
import { ProgressLine } from '../recovery/fsck-command.ts';
import { NodeClient } from '../connection/node-client.ts';
import { createIntegerParser, parseCodeOption } from '../option-parsers.ts';
import { formatObjectCount, formatRemainingWork, formatTable, printResult } from '../output.ts';

interface ChangeOptions {
  readonly dryRun?: boolean;
  readonly acceptFewerReplicas?: boolean;
  readonly auto?: boolean;
  readonly replicas?: number;
  /** In seconds. */
  readonly wait: number;
}

const POLL_INTERVAL_MS = 1000;
const ALREADY_BALANCED = 'The cluster is as balanced as its hosts and zones allow.';
const namesSchema = z.object({ members: z.array(z.object({ name: z.string() })) });
const settledSchema = ringSchema.pick({ epoch: true, isSettled: true });
const codeSchema = ringSchema
  .pick({ epoch: true, isSettled: true, replicationFactor: true, coding: true })
  .extend({ members: z.array(z.object({ name: z.string(), storage: z.unknown() })) });
type CodeStatus = z.infer<typeof codeSchema>;
const profileSchema = ringSchema.pick({ s3Profile: true });
const transfersSchema = z.object({
  members: z.array(z.object({ capacity: z.object({ rangesLeft: z.number(), bytesLeft: z.number() }).nullable() })),
});

export function registerTopologyCommands(program: Command, context: CommandContext): void {
  const topology = program
    .command('topology')
    .description('change the replication factor, the erasure code, the node weights or the S3 profile, or rebalance');
  const addCommand = (name: string, description: string): Command =>
    topology
      .command(name)
      .description(description)
      .option('--dry-run', 'only estimate the data movement, duration and risks')
      .option(
        '--wait <seconds>',
        'how long to follow the change; 0 returns at once',
        createIntegerParser(0, MAX_WAIT_SECONDS),
        600,
      );
  addCommand('replicas', 'set the replication factor')
    .argument('<count>', 'replicas per object', createIntegerParser(1, MAX_REPLICATION_FACTOR))
    .option('--accept-fewer-replicas', 'confirm a lower replication factor')
    .action((replicationFactor: number, options: ChangeOptions) => change(context, { replicationFactor }, options));
  addCommand('code', 'show or change the erasure code')
    .argument('[code]', 'K+M, such as 4+2, or "none" for full copies', parseCodeArgument)
    .option(
      '--replicas <count>',
      'number of copies with "none" (default: 3)',
      createIntegerParser(1, MAX_REPLICATION_FACTOR),
    )
    .option('--accept-fewer-replicas', 'confirm that data will survive fewer losses, or only one')
    .action((code: string | undefined, options: ChangeOptions) => {
      if (options.replicas !== undefined && code !== 'none') throw createUsageError('--replicas needs the code "none"');
      return code === undefined
        ? showCode(context)
        : change(context, { code, replicationFactor: options.replicas }, options);
    });
  addCommand('weights', 'set the relative capacities of nodes')
    .argument('[weights...]', 'HOST:PORT=WEIGHT')
    .option('--auto', 'weight all other nodes, and those that join later, by the size of their volumes')
    .action(async (assignments: string[], options: ChangeOptions) =>
      change(context, { weights: await resolveWeights(context, assignments, options) }, options),
    );
  addCommand('rebalance', 'move data from the fullest drives to the emptiest').action((options: ChangeOptions) =>
    change(context, { rebalance: true }, options),
  );
  topology
    .command('profile')
    .description('show or select the S3 defaults of all nodes')
    .addArgument(new Argument('[name]', 'see docs/reference/minio-differences.md#s3-profiles').choices(S3_PROFILES))
    .action(async (profile: S3Profile | undefined) => {
      if (profile === undefined) return await showProfile(context);
      const result = await new NodeClient(context).call(SetS3Profile, { body: { profile } });
      printResult(context, result, [`S3 profile: ${profile}. Existing buckets and policies keep their settings.`]);
    });
}

function parseCodeArgument(text: string): string {
  return text === 'none' ? text : formatCode(parseCodeOption(text));
}

async function showCode(context: CommandContext): Promise<void> {
  const status = await new NodeClient(context).callFor(codeSchema, GetCluster);
  const { coding = null, replicationFactor } = status;
  const width = coding === null ? replicationFactor : coding.dataShards + coding.parityShards;
  const remainingWork = coding === null ? null : describeConversion(status, width);
  const code = coding?.code ?? 'none';
  printResult(context, { code, replicationFactor, isConverting: remainingWork !== null, coding }, [
    code === 'none'
      ? `No erasure code; each object has ${width === 1 ? 'one copy' : `${width} copies`}.`
      : `Erasure code: ${code}.`,
    ...(remainingWork === null ? [] : [remainingWork]),
  ]);
}

async function showProfile(context: CommandContext): Promise<void> {
  const { s3Profile } = await new NodeClient(context).callFor(profileSchema, GetCluster);
  printResult(context, { s3Profile }, [formatS3Profile(s3Profile)]);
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
  const isUnconfirmed = result.needsConfirmation === true && acceptFewerReplicas !== true;
  const advice = isUnconfirmed ? ['To apply this change, add --accept-fewer-replicas.'] : [];
  const isBalanced = values.rebalance === true && result.outcome === 'unchanged';
  printResult(context, result, isBalanced ? [ALREADY_BALANCED] : [...formatResult(result), ...advice]);
  if (result.outcome === 'previewed' || dryRun === true || wait === 0) return;
  const isConversion = values.code !== undefined || result.conversion !== undefined;
  await followChange(context, result, isConversion, wait).catch((error: unknown) => {
    if (!(error instanceof CommandFailure)) throw error;
    // The other exit codes would claim that nothing was changed.
    throw new ReportedFailure(EXIT.ERROR, `the change is applied, but ${getErrorMessage(error)}`, error.code);
  });
  if (result.outcome === 'applied' && !context.flags.json)
    context.deps.terminal.print(`${isConversion ? 'Conversion' : 'Rebalance'} complete.\n`);
}

async function followChange(
  context: CommandContext,
  { epoch, replicationFactor }: TopologyChangeJson,
  isConversion: boolean,
  seconds: number,
): Promise<void> {
  const { clock } = context.deps;
  const client = new NodeClient(context);
  const progress = new ProgressLine(context.deps);
  const startedAt = clock.monotonicNow();
  try {
    for (;;) {
      const status = isConversion ? await client.callFor(codeSchema, GetCluster) : null;
      const ring = status ?? (await client.callFor(settledSchema, GetCluster));
      const isSettled = ring.epoch >= epoch && ring.isSettled;
      const remainingWork = isSettled && status !== null ? describeConversion(status, replicationFactor) : null;
      if (isSettled && remainingWork === null) return;
      if (elapsedMs(startedAt, clock.monotonicNow()) >= seconds * 1000) {
        const [subject, command] = isConversion ? ['conversion', 'topology code'] : ['rebalance', 'status'];
        throw new CommandFailure(
          EXIT.ERROR,
          `the ${subject} is still running after ${seconds} s; see "dht ${command}"`,
        );
      }
      progress.show(remainingWork ?? formatProgress(await client.callFor(transfersSchema, GetCapacity)));
      await sleep(clock, POLL_INTERVAL_MS);
    }
  } finally {
    progress.clear();
  }
}

/** Returns what remains to be done for a code with `width` replicas, or null if nothing does. */
function describeConversion({ coding, members, replicationFactor }: CodeStatus, width: number): string | null {
  const silent = members.filter(({ storage }) => !storage).map(({ name }) => name);
  const waiting = silent.length === 0 ? '' : ` Waiting for ${silent.join(', ')}.`;
  if (coding !== undefined && coding.recoding.objectsLeft > 0) {
    const { objectsLeft, bytesLeft, progress } = coding.recoding;
    const work = `${formatObjectCount(objectsLeft)} and ${formatBytes(bytesLeft)}`;
    return `Recoding: ${formatPercent(progress)} done, ${work} remaining.${waiting}`;
  }
  if (replicationFactor !== width) return `Changing the replicas from ${replicationFactor} to ${width}.${waiting}`;
  return silent.length === 0 ? null : `Progress unknown.${waiting}`;
}

function formatProgress({ members }: z.infer<typeof transfersSchema>): string {
  const ranges = members.reduce((sum, { capacity }) => sum + (capacity?.rangesLeft ?? 0), 0);
  const bytes = members.reduce((sum, { capacity }) => sum + (capacity?.bytesLeft ?? 0), 0);
  const work = formatRemainingWork({ 'token range replica': ranges }, bytes);
  return work === null ? 'Rebalancing: waiting for the next layout.' : `Rebalancing: ${work} remaining.`;
}

function formatResult(result: TopologyChangeJson): string[] {
  if (result.outcome === 'unchanged') return ['The cluster already has these values.'];
  const { conversion, refusal } = result;
  const volumes = conversion === undefined ? [] : ['', ...formatVolumes(conversion)];
  if (refusal !== null) return [`This change is not possible now. ${refusal}`, ...volumes];
  const rows = result.members
    .toSorted((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
    .map(({ name, weight, heldShare }) => [name, String(weight), formatPercent(heldShare)]);
  const isApplied = result.outcome === 'applied';
  const headline = isApplied ? `Applied in layout ${result.epoch}.` : 'Dry run; nothing was changed.';
  if (conversion !== undefined) return [headline, ...volumes, '', ...formatConversion(conversion, result)];
  return [
    headline,
    '',
    ...formatTable([['NODE', 'WEIGHT', 'STORES'], ...rows]),
    '',
    `Replication factor: ${result.replicationFactor}.`,
    ...formatCapacityChange(result),
    ...(result.ranges === 0
      ? ['No data is copied.', ...result.risks]
      : formatMovement(isApplied ? 'The rebalance will' : 'The rebalance would', result)),
  ];
}

function formatCapacityChange({ usableCapacity, previousCapacity }: TopologyChangeJson): string[] {
  const before = previousCapacity ? [`Before the change: ${formatBytes(previousCapacity.totalBytes)}.`] : [];
  return formatUsableCapacity(usableCapacity).map((line) => [line, ...before].join(' '));
}

function formatVolumes({ nodes }: ConversionJson): string[] {
  const rows = nodes
    .toSorted((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
    .map((node) => [node.name, ...[node.totalBytes, node.usedBytes, node.peakBytes, node.finalBytes].map(formatBytes)]);
  return formatTable([['NODE', 'VOLUME', 'USED', 'PEAK', 'AFTERWARD'], ...rows]);
}

function formatConversion(conversion: ConversionJson, result: TopologyChangeJson): string[] {
  const { code, overhead, toleratedLosses, toleratedOutages, bytesToRewrite } = conversion;
  return [
    code === 'none'
      ? `No erasure code; replication factor: ${result.replicationFactor}.`
      : `Erasure code: ${code}, which stores ${Number(overhead.toFixed(2))} bytes per byte.`,
    `Losses survived: ${toleratedLosses}${formatRecoveryNote(conversion)}. ` +
      `Nodes that can be down: ${toleratedOutages}.`,
    ...formatCapacityChange(result),
    `To copy: ${formatBytes(result.bytes)}. To rewrite: ${formatBytes(bytesToRewrite)}. ` +
      `Estimated duration: ${Math.ceil(result.seconds)} s.`,
    ...result.risks,
  ];
}
