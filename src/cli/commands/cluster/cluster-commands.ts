/** `dht status`, `explain`, `join`, `leave` and `recover`, which use the admin port. */
import { Option, type Command } from 'commander';
import * as z from 'zod';
import { nodeSchema, ringSchema } from '../../../common/domain/http/cluster-types.ts';
import { previewSchema } from '../../../common/domain/http/topology-types.ts';
import { MAX_VOLUME_BYTES } from '../../../common/domain/drives/space-level.ts';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { formatBackupStatus } from '../recovery/backup-command.ts';
import { formatDuration } from '../../../common/domain/formatting/duration-text.ts';
import type { CodingJson, RingJson } from '../../../common/domain/http/cluster-types.ts';
import type { ExplanationJson } from '../../../common/domain/http/object-types.ts';
import type { PreviewJson } from '../../../common/domain/http/topology-types.ts';
import { describeTolerance } from '../../../common/domain/formatting/tolerance-text.ts';
import { elapsedMs } from '../../../common/domain/instant.ts';
import {
  ConfirmTime,
  ExplainPlacement,
  GetCluster,
  GetNode,
  JoinCluster,
  LeaveCluster,
  PreviewMembershipChange,
  RecoverCluster,
  RemoveMember,
} from '../../../common/operations/cluster.ts';
import { sleep } from '../../../common/ports/clock.ts';
import type { CommandContext } from '../command-context.ts';
import { requireSingleNode } from '../connection/connection-settings.ts';
import { formatDriveTable } from './drive-table.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { getReportCacheMs } from '../../../common/domain/status/report-cache.ts';
import { CommandFailure, createUsageError, NoServerFailure, ReportedFailure } from '../command-failure.ts';
import { runFsck } from '../recovery/fsck-command.ts';
import { NodeClient } from '../connection/node-client.ts';
import { createIntegerParser } from '../option-parsers.ts';
import { formatObjectCount, formatRemainingWork, formatTable, printNotice, printResult } from '../output.ts';
import { parseObjectArgument } from '../objects/s3-uri.ts';

// Only the displayed fields are required, so that the CLI also works with nodes of later releases.
const nodeStateSchema = nodeSchema.pick({ host: true, port: true, state: true, epoch: true });
const neighborsSchema = nodeSchema.pick({ host: true, port: true, successor: true, predecessor: true });
const removalPreviewSchema = previewSchema.omit({ command: true, bytesPerSecond: true, isPaceMeasured: true });
// `trouble` describes why a member is down. `ownedShare` and `heldShare` are the fractions of the ring for which the
// member is the primary replica and any replica.
const memberSchema = ringSchema.shape.members.element
  .pick({ name: true, state: true, liveness: true, key: true, zone: true, machine: true, trouble: true })
  .extend({ isVoter: z.boolean(), ownedShare: z.number(), heldShare: z.number() });
const hostSchema = ringSchema.shape.hosts.element;
const driveSchema = hostSchema.shape.drives.element.extend({ state: z.string() });
// `moves` is the rebalance progress, and `safety` is the health summary.
const statusSchema = ringSchema
  .pick({ epoch: true, phase: true, M: true, replicationFactor: true, ranges: true, moves: true, rebalance: true })
  .extend({
    members: z.array(memberSchema),
    hosts: z.array(hostSchema.extend({ drives: z.array(driveSchema) })),
    repair: ringSchema.shape.repair.pick({ underReplicatedObjects: true }),
    isSafe: z.boolean(),
    pending: ringSchema.shape.pending,
    safety: z.string(),
    causes: z.array(z.object({ code: z.string(), summary: z.string(), nextStep: z.string() })),
    usableCapacity: ringSchema.shape.usableCapacity,
    reclaimableBytes: ringSchema.shape.reclaimableBytes,
    backup: ringSchema.shape.backup,
    tolerance: ringSchema.shape.tolerance,
    coding: ringSchema.shape.coding,
    s3Profile: z.string().nullable(),
    removal: z.string(),
    offsiteCopies: ringSchema.shape.offsiteCopies,
    minioFiles: ringSchema.shape.minioFiles,
    warnings: z.array(z.string()),
  });

type Status = z.infer<typeof statusSchema>;

interface RecoverOptions {
  readonly acceptDataLoss?: boolean;
  readonly acceptSystemRecordLoss?: boolean;
  readonly fsck: boolean;
  /** In seconds. */
  readonly wait: number;
}

const POLL_INTERVAL_MS = 1000;
/** How long a supervisor's news about a drive can take to reach the status. */
const REPORT_DELAY_MS = 2000;
export const MAX_WAIT_SECONDS = 7 * 24 * 3600;

const EXPOSURE_NOTICE =
  'Once it has left, its drive may still yield credentials; see docs/guides/protect-keys.md#what-a-drive-yields.';

export function registerClusterCommands(program: Command, context: CommandContext): void {
  program
    .command('status')
    .description('show the health of the cluster, its hosts and their drives')
    .option('--ring', 'show the ring positions, shares and voters instead of the drives')
    .option(
      '--wait <seconds>',
      'wait until the cluster is healthy, apart from dependencies, and all nodes and drives are ready',
      createIntegerParser(0, MAX_WAIT_SECONDS),
    )
    .action(({ wait, ring }: { wait?: number; ring?: boolean }) => showStatus(context, wait ?? null, ring === true));
  program
    .command('explain')
    .argument('<key>', '[s3://]BUCKET/KEY, or a bare name', parseObjectArgument)
    .description('show which replicas store an object and why')
    .action(async (name: string) => {
      const explanation = await new NodeClient(context).call(ExplainPlacement, { name });
      printResult(context, explanation, formatExplanation(explanation));
    });
  program
    .command('join <seeds...>')
    .description('join the node to the cluster at the given HOST:PORT addresses')
    .action(async (seeds: string[]) => {
      requireSingleNode(context);
      const node = await new NodeClient(context).callFor(nodeStateSchema, JoinCluster, { body: { seeds } });
      printResult(context, node, [`${formatAddress(node)} is ${node.state} in layout ${node.epoch}.`]);
    });
  program
    .command('leave [member]')
    .description('decommission the node, or the member at HOST:PORT')
    .option('--dry-run', 'only estimate the data movement, duration and risks')
    .addOption(new Option('--force', 'skip the safety checks, such as the minimum number of nodes').conflicts('dryRun'))
    .addOption(
      new Option('--accept-data-loss', 'remove a down member that may have the last copies or shards').conflicts(
        'dryRun',
      ),
    )
    .action((member: string | undefined, { dryRun, ...options }: LeaveOptions & { dryRun?: boolean }) => {
      if (member === undefined) requireSingleNode(context);
      return dryRun ? previewLeave(context, member) : leave(context, member, options);
    });
  program
    .command('recover')
    .description('report the data at risk from removing permanently lost nodes')
    .option('--accept-data-loss', 'remove those nodes')
    .option('--accept-system-record-loss', 'even if buckets, users or the keyring are lost')
    .option('--no-fsck', 'do not wait for the rebalance and check the objects')
    .option('--wait <seconds>', 'how long to wait for the rebalance', createIntegerParser(0, MAX_WAIT_SECONDS), 600)
    .action((options: RecoverOptions) => recover(context, options));
  program
    .command('confirm-time')
    .description("trust a single host's clock after a jump or a long shutdown; what is due by it can then be deleted")
    .action(async () => {
      const result = await new NodeClient(context).call(ConfirmTime, {});
      printResult(context, result, [`Confirmed the time ${result.time}.`]);
    });
}

async function recover(context: CommandContext, { fsck, wait, ...accepted }: RecoverOptions): Promise<void> {
  const body = { acceptDataLoss: false, ...accepted };
  const ring = await new NodeClient(context).callFor(statusSchema, RecoverCluster, { body });
  if (!fsck || !context.flags.json) printResult(context, ring, ['Recovery complete.', '', ...formatStatus(ring)]);
  printNotice(
    context.deps.terminal,
    'replication and lifecycle rules of replicated buckets are now held, because their targets may have newer ' +
      'copies; "dht status" names them. For each, run "dht replication verify BUCKET", copy back what was lost, ' +
      'and then run "dht replication resume BUCKET".',
  );
  if (!fsck) return;
  await runFsck(context, { prefix: '', isDeep: false, parent: ring, waitSeconds: wait }).catch((error: unknown) => {
    if (!(error instanceof ReportedFailure)) throw error;
    // The other exit codes of the check would claim that nothing was changed.
    const message = `the recovery succeeded, but "dht fsck" did not pass: ${error.message}`;
    throw new ReportedFailure(EXIT.ERROR, message, error.code);
  });
}

async function showStatus(context: CommandContext, waitSeconds: number | null, showsRing: boolean): Promise<void> {
  const client = new NodeClient(context);
  const ring = await (waitSeconds === null
    ? client.callFor(statusSchema, GetCluster)
    : waitUntilHealthy(context, waitSeconds));
  const node = context.flags.json ? null : await client.callFor(neighborsSchema, GetNode).catch(() => null);
  const lines = formatStatus(ring, showsRing);
  if (node !== null) {
    const neighbors = `successor ${formatAddress(node.successor)}, predecessor ${formatAddress(node.predecessor)}`;
    lines.push(`Reported by ${formatAddress(node)}${showsRing ? ` (${neighbors})` : ''}.`);
  }
  printResult(context, ring, lines);
  if (waitSeconds === null || findWaitReason(ring) === null) return;
  const goal = ring.isSafe ? 'ready' : 'healthy';
  throw new ReportedFailure(EXIT.UNAVAILABLE, `the cluster did not become ${goal} within ${waitSeconds} s`);
}

function findWaitReason({ isSafe, safety, pending = [] }: Status): string | null {
  return isSafe ? (pending[0] ?? null) : safety;
}

function hasRemovedDrive({ hosts }: Status): boolean {
  return hosts.some(({ drives }) => drives.some(({ member }) => member === null));
}

/** Returns the first ready status, or the last one on timeout. Also waits for a node that is restarting. */
async function waitUntilHealthy(context: CommandContext, seconds: number): Promise<Status> {
  const { clock, terminal } = context.deps;
  let client = new NodeClient(context);
  const startedAt = clock.monotonicNow();
  const getElapsedMs = (): number => elapsedMs(startedAt, clock.monotonicNow());
  const isExpired = (): boolean => getElapsedMs() >= seconds * 1000;
  for (let shownReason = '', isFirst = true; ; isFirst = false) {
    const mayBeStale = getElapsedMs() < REPORT_DELAY_MS;
    const result = await client.callFor(statusSchema, GetCluster).catch((error: unknown) => {
      if (error instanceof CommandFailure && error.exitCode === EXIT.UNAVAILABLE && !isExpired()) return error;
      throw error;
    });
    const reason = result instanceof CommandFailure ? result.message : findWaitReason(result);
    // The first status may reuse reports from before an edit of the declaration. Older servers report no such step.
    if (isFirst && reason === null && !(result instanceof CommandFailure) && result.pending !== undefined) {
      await sleep(clock, getReportCacheMs(result.members.length));
      continue;
    }
    // A removed drive may have been replaced just before this command.
    const isDone = (ring: Status): boolean => reason === null && !(mayBeStale && hasRemovedDrive(ring));
    if (!(result instanceof CommandFailure) && (isDone(result) || isExpired())) return result;
    // A new client looks for the server again.
    if (result instanceof NoServerFailure) client = new NodeClient(context);
    if (reason !== null && reason !== shownReason) printNotice(terminal, `waiting: ${reason}`);
    shownReason = reason ?? '';
    await sleep(clock, POLL_INTERVAL_MS);
  }
}

interface LeaveOptions {
  readonly force?: boolean;
  readonly acceptDataLoss?: boolean;
}

async function leave(context: CommandContext, member: string | undefined, options: LeaveOptions): Promise<void> {
  const { force: isForced = false, acceptDataLoss } = options;
  if (isForced && member !== undefined)
    throw createUsageError('--force applies only to the addressed node; omit the member');
  const client = new NodeClient(context);
  if (member === undefined) {
    const node = await client.callFor(nodeStateSchema, LeaveCluster, { force: isForced });
    return printResult(context, node, [formatRemoval(formatAddress(node), false), EXPOSURE_NOTICE]);
  }
  const body = { member, ...(acceptDataLoss === true && { acceptDataLoss }) };
  const ring = await client.callFor(statusSchema.pick({ members: true }), RemoveMember, { body });
  const isDown = ring.members.some(({ name, liveness }) => name === member && liveness === 'down');
  printResult(context, ring, [formatRemoval(member, isDown), EXPOSURE_NOTICE]);
}

function formatRemoval(name: string, isDown: boolean): string {
  return isDown
    ? `${name} is down and is being removed. Other replicas restore its data. See "dht status".`
    : `${name} is leaving and exits after streaming its data. See "dht status".`;
}

async function previewLeave(context: CommandContext, member: string | undefined): Promise<void> {
  const client = new NodeClient(context);
  const name = member ?? formatAddress(await client.callFor(nodeStateSchema, GetNode));
  const preview = await client.callFor(removalPreviewSchema, PreviewMembershipChange, { remove: name });
  if (preview.refusal !== null)
    return printResult(context, preview, [`${preview.name} cannot leave now. ${preview.refusal}`]);
  printResult(context, preview, formatMovement(`Removing ${preview.name} would`, preview));
}

/** @param subject - Starts the sentence, as in "The rebalance would". */
export function formatMovement(
  subject: string,
  preview: Pick<PreviewJson, 'bytes' | 'ranges' | 'seconds' | 'receivers' | 'risks'>,
): string[] {
  return [
    `${subject} move about ${formatBytes(preview.bytes)} in ${preview.ranges} token ranges and ` +
      `take about ${Math.ceil(preview.seconds)} s:`,
    ...formatTable(
      preview.receivers.map((target) => [
        `  to ${target.name}`,
        formatBytes(target.bytes),
        `${target.ranges} token ranges`,
      ]),
    ),
    ...preview.risks,
  ];
}

export function formatUsableCapacity(capacity: RingJson['usableCapacity']): string[] {
  if (capacity === null) return [];
  const { totalBytes, freeBytes, limitedBy } = capacity;
  if (totalBytes === MAX_VOLUME_BYTES) return [`Usable capacity: ${formatBytes(totalBytes)}.`];
  return [`Usable capacity: ${formatBytes(totalBytes)}, ${formatBytes(freeBytes)} free, limited by ${limitedBy}.`];
}

const formatAddress = ({ host, port }: { readonly host: string; readonly port: number }): string => `${host}:${port}`;
export const formatPercent = (fraction: number): string => `${(fraction * 100).toFixed(1)}%`;

function formatRingTable(members: Status['members']): string[] {
  const rows = members
    .toSorted((a, b) => a.key - b.key)
    .map((member) => [
      member.name,
      member.state,
      member.liveness,
      String(member.key),
      formatPercent(member.ownedShare),
      formatPercent(member.heldShare),
      member.isVoter ? 'yes' : '',
      member.zone,
      member.machine,
    ]);
  return formatTable([['NODE', 'STATE', 'LIVENESS', 'KEY', 'OWNS', 'STORES', 'VOTER', 'ZONE', 'MACHINE'], ...rows]);
}

function formatLayout({ members, epoch, phase, M, replicationFactor, coding }: Status, showsRing: boolean): string {
  // Next to a code K+M, Chord's M would read as the number of parity shards.
  const [redundancy, keyBits] =
    coding === undefined || coding.dataShards === 1
      ? [`replication factor ${replicationFactor}`, `M = ${M}`]
      : [`erasure code ${coding.code}`, `${M} key bits`];
  const count = `${members.length} ${members.length === 1 ? 'node' : 'nodes'}`;
  return `Layout ${epoch} (${phase}), ${count}, ${redundancy}${showsRing ? `, ${keyBits}` : ''}.`;
}

function formatStatus(ring: Status, showsRing = false): string[] {
  const { members, ranges, moves, rebalance, coding } = ring;
  const hosts = showsRing ? undefined : ring.hosts;
  const drives = hosts?.flatMap((host) => host.drives) ?? [];
  const getName = (member: string): string => drives.find((drive) => drive.member === member)?.name ?? member;
  const capacity = ring.usableCapacity;
  // Nothing can count the keys in the lost part of an index.
  const isCountKnown = !ring.causes.some(({ code }) => code === 'index-damaged');
  const affected = isCountKnown ? ring.repair.underReplicatedObjects : 0;
  const lines = [
    ring.safety,
    ...ring.causes.flatMap(({ summary, nextStep }, i) => [
      ...(i === 0 ? [] : [`Also: ${summary}`]),
      `  Next step: ${nextStep}`,
    ]),
    ...(ring.pending ?? []).map((step) => `Pending: ${step}`),
    '',
    ...(hosts === undefined ? formatRingTable(members) : formatDriveTable(hosts)),
    '',
    formatLayout(ring, hosts === undefined),
    `Token ranges: ${ranges.healthy} of ${ranges.total} healthy, ${ranges.degraded} degraded, ` +
      `${ranges.unavailable} unavailable.`,
    ...formatUsableCapacity(capacity ? { ...capacity, limitedBy: getName(capacity.limitedBy) } : null),
    ...formatReclaimableBytes(ring.reclaimableBytes ?? 0),
    ...(ring.phase === 'none' ? [] : [formatS3Profile(ring.s3Profile)]),
    ...(ring.backup === undefined ? [] : formatBackupStatus(ring.backup)),
    ...formatMinioFiles(ring.minioFiles),
    ...formatTolerance(ring.tolerance),
    ...(coding === undefined ? formatMissingReplicas(affected) : formatCoding(coding)),
  ];
  if (rebalance !== undefined) {
    const percent = Math.floor(100 * rebalance.progress);
    lines.push(`Rebalancing: ${percent}% done, about ${formatBytes(rebalance.bytesLeft)} remaining.`);
  } else if (moves.ranges > 0) {
    const eta = moves.estimatedSeconds === null ? '' : `, about ${formatDuration(moves.estimatedSeconds)}`;
    const remaining = formatRemainingWork({ 'token range': moves.ranges, key: moves.keysLeft }, moves.bytesLeft);
    lines.push(`Rebalancing: ${remaining ?? ''} remaining${eta}.`);
  }
  const scrubSeconds = Math.max(0, ...drives.map((drive) => drive.scrubSeconds ?? 0));
  if (scrubSeconds > 0)
    lines.push(`Scrub: about ${formatDuration(scrubSeconds)} per pass on the slowest measured drive.`);
  for (const { name, trouble } of members) if (trouble !== null) lines.push(`${getName(name)}: ${trouble}.`);
  for (const { bucket, verifiedAt, objects, pending, gaps } of ring.offsiteCopies ?? []) {
    const result = `verified at ${verifiedAt ?? ''}; objects: ${objects}, pending: ${pending}, gaps: ${gaps}`;
    lines.push(`Off-site copy of ${bucket ?? 'a bucket'}: ${verifiedAt === null ? 'not verified yet' : result}.`);
  }
  // On a host with several drives, the responding node is an arbitrary one.
  if (drives.length === (hosts?.length ?? 0)) lines.push(`Can this node be removed? ${ring.removal}`);
  return [...lines, ...ring.warnings.map((warning) => `Warning: ${warning}`)];
}

function formatReclaimableBytes(bytes: number): string[] {
  // Every log has a little garbage.
  if (bytes < 2 ** 20) return [];
  return [
    `Reclaimable: up to ${formatBytes(bytes)} on all drives. It counts as free, and is freed when uploads need it.`,
  ];
}

export function formatS3Profile(profile: string | null): string {
  return `S3 profile: ${profile ?? 'none yet; see docs/reference/minio-differences.md#clusters-without-a-profile'}.`;
}

function formatMinioFiles(files: RingJson['minioFiles']): string[] {
  if (files === undefined) return [];
  if (files.isDeletionIncomplete === true) {
    const rest = files.bytes === 0 ? '.minio.sys, which holds secret keys' : formatBytes(files.bytes);
    return [
      `The deletion of MinIO's files on this host is incomplete, and has left ${rest}. Unless it is still running, ` +
        `check that the server's user may delete them, and run "${files.command ?? ''}".`,
    ];
  }
  const advice =
    files.command === undefined
      ? 'They were kept because dht may lack their data, or another program may own them.'
      : `If you will not go back to MinIO, run "${files.command}".`;
  return [`MinIO's files still take ${formatBytes(files.bytes)} on this host. ${advice}`];
}

function formatTolerance(tolerance: RingJson['tolerance']): string[] {
  if (!tolerance.isAvailable) return ['Tolerance: none. Keep all nodes running and all disks in place.'];
  const { losses, outages } = describeTolerance(tolerance);
  return [`Further losses survived: ${losses}.`, `Further outages tolerated: ${outages}.`];
}

function formatMissingReplicas(objects: number): string[] {
  return objects === 0 ? [] : [`Missing replicas: about ${formatObjectCount(objects)} affected.`];
}

function formatCoding(coding: CodingJson): string[] {
  const { code, degradedObjects, rebuild, recoding, unsweptBytes } = coding;
  const lines: string[] = [];
  if (degradedObjects > 0) lines.push(`Missing shards: about ${formatObjectCount(degradedObjects)} affected.`);
  if (rebuild.shardsLeft > 0) {
    const eta = rebuild.estimatedSeconds === null ? '' : `, about ${formatDuration(rebuild.estimatedSeconds)}`;
    const shards = `${rebuild.shardsLeft} ${rebuild.shardsLeft === 1 ? 'shard' : 'shards'}`;
    lines.push(`Rebuilding: ${shards} and ${formatBytes(rebuild.bytesLeft)} remaining${eta}.`);
  }
  if (recoding.objectsLeft > 0) {
    const remaining = `${formatObjectCount(recoding.objectsLeft)} and ${formatBytes(recoding.bytesLeft)}`;
    const target = code === 'none' ? 'copies' : code;
    lines.push(`Recoding to ${target}: ${formatPercent(recoding.progress)} done, ${remaining} remaining.`);
  }
  if (unsweptBytes > 0) lines.push(`Unreferenced shards: ${formatBytes(unsweptBytes)} awaiting garbage collection.`);
  return lines;
}

function formatExplanation(explanation: ExplanationJson): string[] {
  const { name, hash, key, range, epoch, owner, preferenceList, nextOwner, repairsPending } = explanation;
  const rows = preferenceList.map(({ node, liveness, reason, holds }, index) => [
    String(index + 1),
    node,
    liveness,
    formatReplica(holds),
    reason,
  ]);
  return [
    `"${name}"`,
    `  SHA-256 of the key  ${hash}`,
    `  ring position       ${key}, in token range (${range.from}, ${range.to}] of layout ${epoch}`,
    `  current owner       ${owner ?? 'none (no replica is reachable)'}`,
    `  next owner          ${nextOwner ?? 'none'}`,
    `  pending repairs     ${repairsPending}`,
    '',
    ...formatTable([['', 'NODE', 'LIVENESS', 'STORED VERSION', 'PLACEMENT'], ...rows]),
  ];
}

function formatReplica(replica: ExplanationJson['preferenceList'][number]['holds']): string {
  if (replica === null) return 'no response';
  if (replica.kind === 'none') return 'none';
  const shortVersion = replica.version?.split('-', 2).join('-') ?? '?';
  const version = `version ${shortVersion}${replica.durable ? '' : ', not durable yet'}`;
  if (replica.kind === 'tombstone') return `tombstone, ${version}`;
  const { size, sha256, shard } = replica;
  if (shard?.index === null) return `missing shard of ${formatBytes(size)}, ${version}`;
  const share = shard === undefined ? '' : `shard ${shard.index} (${formatBytes(shard.size)}) of `;
  return `${share}${formatBytes(size)}, sha256 ${sha256?.slice(0, 12) ?? '?'}, ${version}`;
}
