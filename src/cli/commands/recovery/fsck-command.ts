/** `dht fsck`, and the same report at the end of `dht recover`. */
import type { Command } from 'commander';
import { ringSchema } from '../../../common/domain/http/cluster-types.ts';
import {
  MAX_LISTED_DAMAGE,
  type FsckFindingJson,
  type FsckPageJson,
  type FsckReportJson,
  type FsckResultsJson,
  type FsckRunJson,
  type UnusedSpaceJson,
} from '../../../common/domain/http/fsck-types.ts';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { SkippedRange } from '../../../common/domain/registers/object-operation.ts';
import { CheckObjects, GetCheckResults, GetCluster, RecordCheckResults } from '../../../common/operations/cluster.ts';
import { sleep } from '../../../common/ports/clock.ts';
import type { CommandContext, CommandDeps } from '../command-context.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, ReportedFailure } from '../command-failure.ts';
import { NodeClient } from '../connection/node-client.ts';
import {
  CLEAR_LINE,
  escapeControlCharacters,
  formatRemainingWork,
  formatShare,
  printNotice,
  printResult,
  ResultWriter,
} from '../output.ts';
import { parsePrefix } from '../objects/s3-uri.ts';

export interface FsckOptions {
  readonly prefix: string;
  readonly isDeep: boolean;
  /** With `--json`, the report becomes the property `fsck` of this object. */
  readonly parent?: object;
  /** How long to wait for a rebalance before the check. Null does not wait. */
  readonly waitSeconds: number | null;
}

type Totals = Omit<FsckRunJson, 'prefix' | 'isDeep' | 'finishedAt'>;

const HELP = 'see docs/operations/fsck.md';
const rebalanceSchema = ringSchema.pick({ phase: true, moves: true });
const POLL_INTERVAL_MS = 1000;
/** Between progress lines if stderr is not a terminal. */
const LOG_INTERVAL_MS = 10_000;
/** A node that is down makes most versions under-replicated, which would hide the other findings in the text. */
const MAX_UNDER_REPLICATED_LINES = 20;

export function registerFsckCommand(program: Command, context: CommandContext): void {
  program
    .command('fsck')
    .description('check every object version and name the damaged ones; changes no object')
    .argument('[bucket[/prefix]]', 'check only these objects', parsePrefix)
    .option('--deep', 'also read every byte of every replica')
    .option('--last', 'show the stored results instead of checking')
    .action((target: string | undefined, { deep = false, last = false }: { deep?: boolean; last?: boolean }) => {
      if (last && (deep || target !== undefined))
        throw new CommandFailure(EXIT.USAGE, '--last cannot be combined with --deep or a bucket');
      if (last) return printStoredResults(context);
      const prefix = target === undefined || target.includes('/') ? (target ?? '') : `${target}/`;
      return runFsck(context, { prefix, isDeep: deep, waitSeconds: null });
    });
}

/** Prints the report. @throws CommandFailure if any version is damaged or could not be checked. */
export async function runFsck(context: CommandContext, options: FsckOptions): Promise<void> {
  const client = new NodeClient(context);
  const progress = new ProgressLine(context.deps);
  const report = new Report(context, options);
  try {
    if (options.waitSeconds !== null) await waitForRebalance(context, progress, options.waitSeconds);
    for (let cursor: string | null = ''; cursor !== null;) {
      const input = { prefix: options.prefix, deep: options.isDeep, cursor: cursor || undefined };
      const page: FsckPageJson = await client.call(CheckObjects, input);
      progress.clear();
      report.add(page);
      ({ cursor } = page);
      if (cursor !== null) progress.show(`${formatTotals(report.totals)} Now at ${page.lastKey}`);
    }
  } catch (error) {
    progress.clear();
    throw error instanceof CommandFailure ? report.abort(error) : error;
  }
  const isUnmatched = report.totals.versions === 0 && (await isUnknownPrefix(client, options.prefix));
  // A stored run would clear the known damage in the ranges that it skipped.
  if (!report.hasSkippedRanges) await storeResult(context, client, report.summarize());
  report.finish();
  if (isUnmatched) throw new ReportedFailure(EXIT.ABSENT, `no objects found with prefix "${options.prefix}"`);
}

/** For a run that found no version. A bucket may be empty, and checking a deleted key clears its stored finding. */
async function isUnknownPrefix(client: NodeClient, prefix: string): Promise<boolean> {
  if (!/\/./s.test(prefix)) return false;
  const results = await client.call(GetCheckResults).catch(() => null);
  return results?.listed.some(({ name }) => name.startsWith(prefix)) !== true;
}

/** A failure does not change the exit code, which reports the state of the objects. */
async function storeResult({ deps }: CommandContext, client: NodeClient, report: FsckReportJson): Promise<void> {
  try {
    const { damaged } = await client.call(RecordCheckResults, { body: report });
    if (damaged > report.damaged)
      printNotice(deps.terminal, 'other runs found damage that this run did not clear; see "dht fsck --last"');
  } catch (error) {
    if (!(error instanceof CommandFailure)) throw error;
    printNotice(deps.terminal, `could not store the result for the console and the metrics: ${error.message}`);
  }
}

async function printStoredResults(context: CommandContext): Promise<void> {
  const results = await new NodeClient(context).call(GetCheckResults);
  printResult(context, results, formatResults(results));
  if (results.damaged > 0)
    throw new ReportedFailure(EXIT.ERROR, `known damage in ${formatVersionCount(results.damaged)}; ${HELP}`);
}

function formatResults({ lastRun, lastFullRun, listed, overflow }: FsckResultsJson): string[] {
  if (lastRun === null) return ['No check has completed yet. Run "dht fsck".'];
  const lines = listed.map(
    ({ name, versionId, cause, isDeep }) =>
      `damaged  ${name}  version ${versionId ?? 'unknown'}  ${cause}${isDeep ? '  (found by --deep)' : ''}`,
  );
  if (overflow !== null) lines.push(`... and more; to list them, repeat the ${formatScope(overflow)}.`);
  lines.push(`Last run: ${formatRun(lastRun)}`);
  if (lastRun.prefix !== '') lines.push(`Last full run: ${lastFullRun === null ? 'never' : formatRun(lastFullRun)}`);
  return lines;
}

function formatRun(run: FsckRunJson): string {
  return `${run.finishedAt}, ${formatScope(run)}. ${formatTotals(run)}`;
}

function formatScope({ prefix, isDeep }: Pick<FsckRunJson, 'prefix' | 'isDeep'>): string {
  return `${isDeep ? 'deep ' : ''}check of ${prefix === '' ? 'all objects' : `"${prefix}"`}`;
}

function formatTotals({ versions, bytes, damaged, unavailable, unverifiable, underReplicated }: Totals): string {
  const counts = `${damaged} damaged, ${unavailable} unavailable, ${unverifiable} unverifiable`;
  const checked = `Checked ${formatVersionCount(versions)} (${formatBytes(bytes)})`;
  return `${checked}: ${counts}, ${underReplicated} under-replicated.`;
}

async function waitForRebalance(context: CommandContext, progress: ProgressLine, seconds: number): Promise<void> {
  const { clock } = context.deps;
  const client = new NodeClient(context);
  const startedAt = clock.monotonicNow();
  for (;;) {
    const ring = await client.callFor(rebalanceSchema, GetCluster).catch((error: unknown) => {
      // Stored access keys cannot be verified until the system records are restored.
      if (error instanceof CommandFailure && error.exitCode === EXIT.UNAVAILABLE) return null;
      throw error;
    });
    if (ring?.phase === 'stable') return;
    if (elapsedMs(startedAt, clock.monotonicNow()) >= seconds * 1000)
      throw new CommandFailure(EXIT.UNAVAILABLE, `the rebalance did not finish within ${seconds} s`);
    const work = ring === null ? null : formatRemainingWork({ key: ring.moves.keysLeft }, ring.moves.bytesLeft);
    progress.show(`Waiting for the rebalance${work === null ? '' : `: ${work} left`}.`);
    await sleep(clock, POLL_INTERVAL_MS);
  }
}

/** Prints findings as they arrive, because they need not fit in memory. The JSON form is a single document. */
class Report {
  readonly #context: CommandContext;
  readonly #options: FsckOptions;
  readonly #findings: ResultWriter;
  readonly #counts = { damaged: 0, unavailable: 0, unverifiable: 0, 'under-replicated': 0 };
  readonly #damaged: FsckReportJson['findings'][number][] = [];
  readonly #startedAt: MonotonicMs;
  #inconclusive = 0;
  readonly #skippedRanges = new Map<number, SkippedRange>();
  #losses: NonNullable<FsckPageJson['losses']> = [];
  #space: UnusedSpaceJson | undefined;
  #versions = 0;
  #bytes = 0;
  #lastKey: string | null = null;
  #isStarted = false;

  constructor(context: CommandContext, options: FsckOptions) {
    this.#context = context;
    this.#options = options;
    this.#startedAt = context.deps.clock.monotonicNow();
    this.#findings = new ResultWriter(context.deps.terminal, context.flags.json, true);
  }

  add({ versions, bytes, findings, lastKey, skippedRanges = [], losses, space }: FsckPageJson): void {
    this.#start();
    for (const range of skippedRanges) this.#skippedRanges.set(range.to, range);
    this.#losses = losses ?? this.#losses;
    this.#space = space;
    this.#versions += versions;
    this.#bytes += bytes;
    this.#lastKey = lastKey;
    for (const finding of findings) {
      this.#recordFinding(finding);
      const count = ++this.#counts[finding.status];
      if (this.#context.flags.json || finding.status !== 'under-replicated' || count <= MAX_UNDER_REPLICATED_LINES)
        this.#findings.write(finding, formatFinding(finding));
    }
  }

  get hasSkippedRanges(): boolean {
    return this.#skippedRanges.size > 0;
  }

  get totals(): Totals {
    const { 'under-replicated': underReplicated, ...counts } = this.#counts;
    return { versions: this.#versions, bytes: this.#bytes, ...counts, underReplicated };
  }

  summarize(): FsckReportJson {
    const { prefix, isDeep } = this.#options;
    const durationMs = Math.ceil(elapsedMs(this.#startedAt, this.#context.deps.clock.monotonicNow()));
    return { prefix, isDeep, ...this.totals, durationMs, inconclusive: this.#inconclusive, findings: this.#damaged };
  }

  #recordFinding({ status, bucket, key, versionId, cause }: FsckFindingJson): void {
    if (status === 'damaged' && this.#damaged.length < MAX_LISTED_DAMAGE)
      this.#damaged.push({ name: formatName(bucket, key), versionId, cause });
    // No run can decrypt SSE-C data, so that cause hides nothing that another run could have found.
    if (status === 'unavailable' || (status === 'unverifiable' && cause !== 'sse-c')) this.#inconclusive++;
  }

  /** @throws ReportedFailure if any version is damaged or could not be checked. */
  finish(): void {
    if (this.hasSkippedRanges) {
      const exitCode = this.#counts.damaged > 0 ? EXIT.ERROR : EXIT.UNAVAILABLE;
      const message = describeSkipped([...this.#skippedRanges.values()]);
      const failure = new ReportedFailure(exitCode, message, 'DHT_ERR_NO_QUORUM');
      this.#end(failure);
      throw failure;
    }
    this.#end(null);
    const { damaged, unavailable, unverifiable } = this.#counts;
    if (damaged > 0) throw new ReportedFailure(EXIT.ERROR, `found damage in ${formatVersionCount(damaged)}; ${HELP}`);
    const message = `could not check ${formatVersionCount(unavailable + unverifiable)}; ${HELP}`;
    if (unavailable > 0) throw new ReportedFailure(EXIT.UNAVAILABLE, message);
    if (unverifiable > 0) throw new ReportedFailure(EXIT.CONFLICT, message);
  }

  /** Ends an incomplete report, and returns the error to throw. */
  abort(error: CommandFailure): CommandFailure {
    const isUnavailable = error.exitCode === EXIT.UNAVAILABLE;
    if (!this.#isStarted && !isUnavailable && this.#options.parent === undefined) return error;
    const unchecked = this.#lastKey === null ? 'no object was checked' : `the check stopped at "${this.#lastKey}"`;
    const message = `${unchecked}: ${error.message}${isUnavailable ? '; see "dht status"' : ''}`;
    const failure = new ReportedFailure(this.#counts.damaged > 0 ? EXIT.ERROR : error.exitCode, message, error.code);
    this.#start();
    this.#end(failure);
    return failure;
  }

  #start(): void {
    if (this.#isStarted) return;
    this.#isStarted = true;
    const { parent } = this.#options;
    const opening = parent === undefined ? '' : `${JSON.stringify(parent).slice(0, -1)},"fsck":`;
    if (this.#context.flags.json) this.#context.deps.terminal.print(`${opening}{"findings":`);
  }

  #end(failure: CommandFailure | null): void {
    const { flags, deps } = this.#context;
    const { totals } = this;
    this.#findings.end();
    if (flags.json) {
      const { prefix, isDeep, parent } = this.#options;
      const error = failure && { message: failure.message, code: failure.code };
      const gaps = { skippedRanges: [...this.#skippedRanges.values()], losses: this.#losses };
      const rest = JSON.stringify({
        prefix,
        isDeep,
        isComplete: failure === null,
        ...totals,
        ...gaps,
        space: this.#space,
        ...(error && { error }),
      });
      return deps.terminal.print(`,${rest.slice(1)}${parent === undefined ? '' : '}'}\n`);
    }
    const omitted = totals.underReplicated - MAX_UNDER_REPLICATED_LINES;
    if (omitted > 0) deps.terminal.print(`... and ${omitted} more under-replicated; --json lists all.\n`);
    if (this.#space !== undefined) deps.terminal.print(`${describeSpace(this.#space)}\n`);
    for (const loss of this.#losses) deps.terminal.print(`${describeLoss(loss)}\n`);
    deps.terminal.print(`${failure === null ? '' : 'Incomplete. '}${formatTotals(totals)}\n`);
  }
}

/** One line on stderr that is overwritten on a terminal, and otherwise repeated at intervals. */
export class ProgressLine {
  readonly #deps: CommandDeps;
  #loggedAt: MonotonicMs | null = null;

  constructor(deps: CommandDeps) {
    this.#deps = deps;
  }

  show(text: string): void {
    const { terminal, clock } = this.#deps;
    if (terminal.isInteractive)
      return terminal.printToStderr(CLEAR_LINE + escapeControlCharacters(text).slice(0, terminal.columns - 1));
    if (this.#loggedAt !== null && elapsedMs(this.#loggedAt, clock.monotonicNow()) < LOG_INTERVAL_MS) return;
    this.#loggedAt = clock.monotonicNow();
    printNotice(terminal, text);
  }

  clear(): void {
    if (this.#deps.terminal.isInteractive) this.#deps.terminal.printToStderr(CLEAR_LINE);
  }
}

function formatFinding({ status, bucket, key, versionId, cause, detail }: FsckFindingJson): string {
  return `${status}  ${formatName(bucket, key)}  version ${versionId ?? 'unknown'}  ${cause}: ${detail}`;
}

function formatName(bucket: string | null, key: string): string {
  return bucket === null ? key : `${bucket}/${key}`;
}

function describeSkipped(ranges: readonly SkippedRange[]): string {
  const share = formatShare(ranges.reduce((sum, range) => sum + range.share, 0));
  const nodes = [...new Set(ranges.flatMap(({ unreachable }) => unreachable))].sort().join(', ');
  const count = `${ranges.length} token ${ranges.length === 1 ? 'range' : 'ranges'}`;
  return `skipped ${share} of the key space (${count} without a quorum); restart ${nodes} and check again`;
}

function describeSpace({ unreferencedBytes, setAsideBytes, missingNodes }: UnusedSpaceJson): string {
  const omitted = missingNodes.length === 0 ? '' : ` Not counted: ${missingNodes.join(', ')}.`;
  return `Unreferenced data: ${formatBytes(unreferencedBytes)}. Set aside: ${formatBytes(setAsideBytes)}.${omitted}`;
}

function describeLoss({ atMs, share }: NonNullable<FsckPageJson['losses']>[number]): string {
  return (
    `The recovery at ${new Date(atMs).toISOString()} lost every replica of ${formatShare(share)} of the key space. ` +
    'About that share of the older objects is gone and cannot be named.'
  );
}

function formatVersionCount(count: number): string {
  return `${count} ${count === 1 ? 'version' : 'versions'}`;
}
