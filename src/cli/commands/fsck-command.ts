/** `dht fsck`, and the same report at the end of `dht recover`. */
import type { Command } from 'commander';
import {
  FSCK_STATUSES,
  fsckPageSchema,
  ringSchema,
  type FsckFindingJson,
  type FsckPageJson,
} from '../../common/domain/api-types.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { sleep, type CommandContext, type CommandDeps } from './command-context.ts';
import { CommandFailure, EXIT, ReportedFailure } from './exit-code.ts';
import { NodeClient } from './node-client.ts';
import { parseNonEmpty } from './option-parsers.ts';
import { CLEAR_LINE, escapeControlCharacters, formatBytes, printNotice, ResultWriter } from './output.ts';

export interface FsckOptions {
  readonly prefix: string;
  readonly isDeep: boolean;
  /** With `--json`, the report becomes the property `fsck` of this object. */
  readonly parent?: object;
  /** How long to wait for a rebalance before the check. Null does not wait. */
  readonly waitSeconds: number | null;
}

const rebalanceSchema = ringSchema.pick({ phase: true, moves: true });
const POLL_INTERVAL_MS = 1000;
/** Between progress lines if stderr is not a terminal. */
const LOG_INTERVAL_MS = 10_000;
/** A node that is down makes most versions under-replicated, which would hide the other findings in the text. */
const MAX_UNDER_REPLICATED_LINES = 20;

export function registerFsckCommand(program: Command, context: CommandContext): void {
  program
    .command('fsck')
    .description('check every object version and name the damaged ones; changes nothing')
    .argument('[bucket[/prefix]]', 'check only these objects', parseNonEmpty)
    .option('--deep', 'also read every byte of every replica')
    .action((target: string | undefined, { deep = false }: { deep?: boolean }) => {
      const prefix = target === undefined || target.includes('/') ? (target ?? '') : `${target}/`;
      return runFsck(context, { prefix, isDeep: deep, waitSeconds: null });
    });
}

/** Prints the report. @throws CommandFailure if any version is damaged or could not be checked. */
export async function runFsck(context: CommandContext, options: FsckOptions): Promise<void> {
  const client = new NodeClient(context);
  const progress = new ProgressLine(context.deps);
  const report = new Report(context, options);
  const query = `prefix=${encodeURIComponent(options.prefix.toWellFormed())}&deep=${options.isDeep}`;
  try {
    if (options.waitSeconds !== null) await waitForRebalance(context, progress, options.waitSeconds);
    for (let cursor: string | null = ''; cursor !== null;) {
      const path: string = `/v1/fsck?${query}${cursor === '' ? '' : `&cursor=${encodeURIComponent(cursor)}`}`;
      const page = await client.getAdmin(fsckPageSchema, path);
      progress.clear();
      report.add(page);
      ({ cursor } = page);
      if (cursor !== null) progress.show(`${report.formatTotals()} Now at ${page.lastKey}`);
    }
  } catch (error) {
    progress.clear();
    throw error instanceof CommandFailure ? report.abort(error) : error;
  }
  report.finish();
}

async function waitForRebalance(context: CommandContext, progress: ProgressLine, seconds: number): Promise<void> {
  const { clock } = context.deps;
  const client = new NodeClient(context);
  const startedAt = clock.monotonicNow();
  for (;;) {
    const ring = await client.getAdmin(rebalanceSchema, '/v1/ring').catch((error: unknown) => {
      // Stored access keys cannot be verified until the system records are restored.
      if (error instanceof CommandFailure && error.exitCode === EXIT.UNAVAILABLE) return null;
      throw error;
    });
    if (ring?.phase === 'stable') return;
    if (elapsedMs(startedAt, clock.monotonicNow()) >= seconds * 1000)
      throw new CommandFailure(EXIT.UNAVAILABLE, `the rebalance did not finish within ${seconds} s`);
    const left = ring === null ? '' : `: ${ring.moves.keysLeft} keys and ${formatBytes(ring.moves.bytesLeft)} left`;
    progress.show(`Waiting for the rebalance${left}.`);
    await sleep(clock, POLL_INTERVAL_MS);
  }
}

/** Prints findings as they arrive, because they need not fit in memory. The JSON form is a single document. */
class Report {
  readonly #context: CommandContext;
  readonly #options: FsckOptions;
  readonly #findings: ResultWriter;
  readonly #counts = { damaged: 0, unavailable: 0, unverifiable: 0, 'under-replicated': 0 };
  #versions = 0;
  #bytes = 0;
  #lastKey: string | null = null;
  #isStarted = false;

  constructor(context: CommandContext, options: FsckOptions) {
    this.#context = context;
    this.#options = options;
    this.#findings = new ResultWriter(context.deps.terminal, context.flags.json, true);
  }

  add({ versions, bytes, findings, lastKey }: FsckPageJson): void {
    this.#start();
    this.#versions += versions;
    this.#bytes += bytes;
    this.#lastKey = lastKey;
    for (const finding of findings) {
      const count = ++this.#counts[finding.status];
      if (this.#context.flags.json || finding.status !== 'under-replicated' || count <= MAX_UNDER_REPLICATED_LINES)
        this.#findings.write(finding, formatFinding(finding));
    }
  }

  formatTotals(): string {
    const counts = FSCK_STATUSES.map((status) => `${this.#counts[status]} ${status}`).join(', ');
    return `Checked ${formatVersionCount(this.#versions)} (${formatBytes(this.#bytes)}): ${counts}.`;
  }

  /** @throws ReportedFailure if any version is damaged or could not be checked. */
  finish(): void {
    this.#end(null);
    const { damaged, unavailable, unverifiable } = this.#counts;
    const help = 'see docs/operations/fsck.md';
    if (damaged > 0) throw new ReportedFailure(EXIT.ERROR, `found damage in ${formatVersionCount(damaged)}; ${help}`);
    const message = `could not check ${formatVersionCount(unavailable + unverifiable)}; ${help}`;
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
    const { 'under-replicated': underReplicated, ...counts } = this.#counts;
    this.#findings.end();
    if (flags.json) {
      const { prefix, isDeep, parent } = this.#options;
      const totals = { versions: this.#versions, bytes: this.#bytes, ...counts, underReplicated };
      const error = failure && { message: failure.message, code: failure.code };
      const rest = JSON.stringify({ prefix, isDeep, isComplete: failure === null, ...totals, ...(error && { error }) });
      return deps.terminal.print(`,${rest.slice(1)}${parent === undefined ? '' : '}'}\n`);
    }
    const omitted = underReplicated - MAX_UNDER_REPLICATED_LINES;
    if (omitted > 0) deps.terminal.print(`... and ${omitted} more under-replicated; --json lists all.\n`);
    deps.terminal.print(`${failure === null ? '' : 'Incomplete. '}${this.formatTotals()}\n`);
  }
}

/** One line on stderr that is overwritten on a terminal, and otherwise repeated at intervals. */
class ProgressLine {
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
  const name = bucket === null ? key : `${bucket}/${key}`;
  return `${status}  ${name}  version ${versionId ?? 'unknown'}  ${cause}: ${detail}`;
}

function formatVersionCount(count: number): string {
  return `${count} ${count === 1 ? 'version' : 'versions'}`;
}
