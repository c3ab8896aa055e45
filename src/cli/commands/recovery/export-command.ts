/** `dht export`: writes the objects in the data directories of stopped nodes as plain files. */
import type { Command } from 'commander';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { ExportDirectory, ExportEntry, OfflineCluster } from '../../../common/ports/offline-export.ts';
import { runBatch } from '../objects/batch.ts';
import type { CommandContext } from '../command-context.ts';
import { resolveClusterSecret } from '../connection/connection-settings.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, createUsageError } from '../command-failure.ts';
import { DISCARDING_OUTPUT, saveObject } from './export-files.ts';
import { parseNonEmpty } from '../option-parsers.ts';
import { formatObjectCount, formatShare, printNotice, printResult } from '../output.ts';
import { describeSkippedRange, throwConflictIfRunning } from './salvage-command.ts';
import { TransferProgress } from '../objects/transfer-progress.ts';
import { parsePrefix } from '../objects/s3-uri.ts';

interface ExportFlags {
  readonly dataDir: readonly string[];
  readonly output: string;
  readonly versions?: boolean;
  readonly dryRun?: boolean;
}

interface Totals {
  objects: number;
  bytes: number;
}

/** Interval of the progress lines that replace the bar if stderr is not a terminal. */
const PROGRESS_INTERVAL_MS = 10_000;

export function registerExportCommand(program: Command, context: CommandContext): void {
  program
    .command('export')
    .argument('[bucket[/prefix]]', 'export only these objects', parsePrefix)
    .description('write the objects of a stopped cluster as plain files')
    .requiredOption('--data-dir <dir...>', 'data directories of stopped nodes; never modified')
    .requiredOption('-o, --output <dir>', 'a new or empty directory', parseNonEmpty)
    .option('--versions', 'also export noncurrent versions')
    .option('--dry-run', 'read and verify everything, but write nothing')
    .action((selection: string | undefined, flags: ExportFlags) => runExport(context, toPrefix(selection), flags));
}

function toPrefix(selection: string | undefined): string {
  if (selection === undefined) return '';
  return selection.includes('/') ? selection : `${selection}/`;
}

async function runExport(context: CommandContext, prefix: string, flags: ExportFlags): Promise<void> {
  if (flags.dataDir.includes('')) throw createUsageError('--data-dir must not be empty');
  const offline = await context.deps.loadOfflineExport();
  const clusterSecret = await resolveClusterSecret(context);
  const { environment } = context.options;
  const rootSecretKey = environment['DHT_ROOT_SECRET_KEY'] ?? null;
  await offline.checkOutput(flags.output, flags.dataDir);
  const cluster = await offline
    .openCluster({ directories: flags.dataDir, clusterSecret, rootSecretKey, environment })
    .catch(throwConflictIfRunning);
  try {
    for (const range of cluster.skipped) printNotice(context.deps.terminal, describeSkippedRange(range));
    const gap = describeGap(cluster);
    if (gap !== null) printNotice(context.deps.terminal, gap);
    const scan = (): AsyncIterable<ExportEntry> => cluster.objects.scan(prefix, flags.versions === true);
    const expected = await measure(scan());
    if (expected === null)
      throw new CommandFailure(gap === null ? EXIT.ABSENT : EXIT.ERROR, `no objects found with prefix "${prefix}"`);
    const output = flags.dryRun ? DISCARDING_OUTPUT : await offline.createOutput(flags.output);
    const run = new ExportRun(context, cluster, output, expected);
    try {
      await run.exportAll(scan());
      await cluster.checkStillStopped().catch(throwConflictIfRunning);
      run.finish(flags);
    } finally {
      await output.close();
    }
  } finally {
    await cluster.close();
  }
}

/** Returns null if there are no entries. */
async function measure(entries: AsyncIterable<ExportEntry>): Promise<Totals | null> {
  let totals: Totals | null = null;
  for await (const entry of entries) {
    totals ??= { objects: 0, bytes: 0 };
    if (entry.kind !== 'object') continue;
    totals.objects++;
    totals.bytes += entry.size;
  }
  return totals;
}

class ExportRun {
  readonly #context: CommandContext;
  readonly #cluster: OfflineCluster;
  readonly #output: ExportDirectory;
  readonly #expected: Totals;
  readonly #progress: TransferProgress;
  readonly #counts = { exported: 0, bytes: 0, renamed: 0, failed: 0 };
  #bytesRead = 0;
  #reportedAt: MonotonicMs;

  constructor(context: CommandContext, cluster: OfflineCluster, output: ExportDirectory, expected: Totals) {
    this.#context = context;
    this.#cluster = cluster;
    this.#output = output;
    this.#expected = expected;
    this.#progress = new TransferProgress(context.deps);
    this.#reportedAt = context.deps.clock.monotonicNow();
  }

  /** Continues after an object that cannot be read, but stops if the output cannot be written. */
  async exportAll(items: AsyncIterable<ExportEntry>): Promise<void> {
    const { terminal } = this.#context.deps;
    printNotice(terminal, `reading ${formatTotals(this.#expected)}`);
    this.#progress.addToTotal(this.#expected.bytes);
    await runBatch(terminal, { items, getName: ({ name }) => name }, (entry) => this.#exportEntry(entry)).finally(() =>
      this.#progress.stop(),
    );
  }

  /** Prints the summary. @throws CommandFailure if the export is incomplete. */
  finish({ output, dryRun = false }: ExportFlags): void {
    const { nodes, coverage, skipped } = this.#cluster;
    const { exported, bytes, renamed, failed } = this.#counts;
    const gap = isLogGap(this.#cluster)
      ? 'parts of the log are unreadable'
      : `${formatShare(coverage.noQuorumShare)} of the ring has no quorum`;
    const problems = [
      ...(failed > 0 ? [`${formatObjectCount(failed)} could not be read`] : []),
      ...(coverage.noQuorumShare > 0 ? [gap] : []),
    ];
    const summary = {
      isComplete: problems.length === 0,
      isDryRun: dryRun,
      ...this.#counts,
      nodes,
      ...coverage,
      skipped,
    };
    this.#output.appendToManifest(JSON.stringify({ summary }));
    printResult(this.#context, { summary }, [
      `${dryRun ? 'Would export' : 'Exported'} ${formatTotals({ objects: exported, bytes })} to ${output}: ` +
        `${renamed} renamed, ${failed} failed.`,
    ]);
    if (problems.length > 0) throw new CommandFailure(EXIT.ERROR, `the export is incomplete: ${problems.join('; ')}`);
  }

  async #exportEntry(entry: ExportEntry): Promise<void> {
    if (entry.kind === 'unreadable') return this.#recordFailure({ name: entry.name }, entry.reason);
    const { name, versionId, isLatest } = entry;
    const mayBeOutdated = await this.#cluster.mayBeOutdated(name);
    if (mayBeOutdated && isLatest) printNotice(this.#context.deps.terminal, `${name}: may have lost its latest change`);
    const modified = new Date(entry.modifiedMs).toISOString();
    const version = { name, versionId, isLatest, modified, ...(mayBeOutdated && { mayBeOutdated }) };
    if (entry.kind === 'delete-marker') return this.#record({ status: 'delete-marker', ...version });
    const { size, contentType } = entry;
    const onBytes = (bytes: number): void => this.#advance(bytes, name);
    const saved = await saveObject({ source: this.#cluster.objects, output: this.#output, onBytes }, entry).catch(
      (error: unknown) => {
        if (!(error instanceof DhtError)) throw error;
        return this.#recordFailure(version, error.message);
      },
    );
    if (saved === undefined) return;
    const { file, isRenamed } = saved;
    this.#counts.exported++;
    this.#counts.bytes += size;
    if (isRenamed) {
      this.#counts.renamed++;
      printNotice(this.#context.deps.terminal, `${name}: renamed to ${file}`);
    }
    const metadata = Object.fromEntries(entry.metadata);
    this.#record({ status: isRenamed ? 'renamed' : 'exported', ...version, file, size, contentType, metadata });
  }

  #recordFailure(version: { name: string; versionId?: string; isLatest?: boolean }, reason: string): undefined {
    const label = version.isLatest === false ? `${version.name} (version ${version.versionId})` : version.name;
    this.#counts.failed++;
    printNotice(this.#context.deps.terminal, `${label}: not exported: ${reason}`);
    this.#record({ status: 'failed', ...version, reason });
  }

  #record(result: object): void {
    const line = JSON.stringify(result);
    this.#output.appendToManifest(line);
    if (this.#context.flags.json) this.#progress.print(`${line}\n`);
  }

  #advance(bytes: number, name: string): void {
    const { terminal, clock } = this.#context.deps;
    this.#progress.advance(bytes, name);
    this.#bytesRead += bytes;
    if (terminal.isInteractive || elapsedMs(this.#reportedAt, clock.monotonicNow()) < PROGRESS_INTERVAL_MS) return;
    this.#reportedAt = clock.monotonicNow();
    const done = { objects: this.#counts.exported + this.#counts.failed, bytes: this.#bytesRead };
    printNotice(terminal, `read ${formatTotals(done)} of ${formatTotals(this.#expected)}`);
  }
}

function describeGap({ coverage, skipped }: OfflineCluster): string | null {
  const { noQuorumShare, noReplicaShare, missingNodes } = coverage;
  if (noQuorumShare === 0) return null;
  if (isLogGap({ coverage, skipped }))
    return 'Changes in the skipped parts of the log are lost. Objects may be missing, outdated or already deleted.';
  return (
    `${formatShare(noQuorumShare)} of the ring has no quorum among these directories, and ` +
    `${formatShare(noReplicaShare)} has no replica. Objects there may be missing, outdated or already deleted.` +
    (missingNodes.length > 0 ? ` Add the directories of ${missingNodes.join(', ')}.` : '')
  );
}

/** Whether damage explains the missing quorum, so that there is no directory to add. */
function isLogGap({ coverage, skipped }: Pick<OfflineCluster, 'coverage' | 'skipped'>): boolean {
  return skipped.length > 0 && coverage.missingNodes.length === 0;
}

function formatTotals({ objects, bytes }: Totals): string {
  return `${formatObjectCount(objects)} (${formatBytes(bytes)})`;
}
