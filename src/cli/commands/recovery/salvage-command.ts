/** `dht salvage`: repairs the data directory of a stopped node that cannot start. */
import type { Command } from 'commander';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { findPartitionKey, isSystemName, SYSTEM_PREFIX } from '../../../common/domain/registers/partition.ts';
import type { SalvageFinding, SalvageResult, SkippedLogRange } from '../../../common/ports/offline-salvage.ts';
import type { CommandContext } from '../command-context.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, createUsageError } from '../command-failure.ts';
import { printResult } from '../output.ts';

interface SalvageFlags {
  readonly dataDir: readonly string[];
  readonly dryRun?: boolean;
}

type Counts = Partial<Record<SalvageFinding['status'], number>>;

interface Summary extends SalvageResult {
  readonly isDryRun: boolean;
  readonly counts: Counts;
  /** Whether the log has a gap, whose records cannot be counted. */
  readonly hasUnknownLosses: boolean;
}

const EXPLANATIONS = {
  lost: 'its latest change is lost',
  'body-lost': 'its data is lost',
  'may-be-outdated': 'may have lost its latest change',
  'may-lack-versions': 'may have lost a noncurrent version, if its bucket is versioned',
  restored: 'restored from the copy of the system records',
} as const;
const LOSS_STATUSES: ReadonlySet<SalvageFinding['status']> = new Set(['skipped', 'lost', 'body-lost']);
/** Bounds the findings that are kept in order to sort and deduplicate the output. */
const MAX_KEPT_FINDINGS = 10_000;

export function registerSalvageCommand(program: Command, context: CommandContext): void {
  program
    .command('salvage')
    .description('repair the corrupt log of a stopped node, or a copy of a running one, and report what was lost')
    .requiredOption('--data-dir <dir...>', 'data directories or drives of stopped nodes')
    .option('--dry-run', 'report what would be repaired and lost, but change nothing')
    .action((flags: SalvageFlags) => runSalvage(context, flags).catch(throwConflictIfRunning));
}

export function describeSkippedRange({ file, position, bytes, isGap }: SkippedLogRange): string {
  const extent = bytes === null ? 'the end of the log' : formatBytes(bytes);
  const effect = isGap ? '; keys that were created there are missing, and earlier keys may be outdated' : '';
  return `${file}: skipped ${extent} at log position ${position}${effect}`;
}

async function runSalvage(context: CommandContext, { dataDir, dryRun: isDryRun = false }: SalvageFlags): Promise<void> {
  if (dataDir.includes('')) throw createUsageError('--data-dir must not be empty');
  const { salvage } = await context.deps.loadOfflineExport();
  let counts: Counts = {};
  let hasGap = false;
  // After a gap, almost every key may be outdated. The certain losses come last, where they do not scroll away.
  const losses: SalvageFinding[] = [];
  // The many rows of one key have the same description.
  const printedRows = new Set<string>();
  const print = (finding: SalvageFinding): void => {
    const line = describeFinding(finding);
    if (!context.flags.json && printedRows.has(line)) return;
    if (printedRows.size === MAX_KEPT_FINDINGS) printedRows.clear();
    if ('name' in finding && findPartitionKey(finding.name) !== null) printedRows.add(line);
    printResult(context, finding, [line]);
  };
  const onFinding = (finding: SalvageFinding): void => {
    counts[finding.status] = (counts[finding.status] ?? 0) + 1;
    hasGap ||= finding.status === 'skipped' && finding.isGap;
    if (LOSS_STATUSES.has(finding.status) && losses.length < MAX_KEPT_FINDINGS) losses.push(finding);
    else print(finding);
  };
  try {
    for await (const result of salvage(dataDir, { isDryRun, onFinding })) {
      losses.splice(0).forEach(print);
      const summary: Summary = { ...result, isDryRun, counts, hasUnknownLosses: hasGap };
      printResult(context, { summary }, describeSummary(summary));
      counts = {};
      hasGap = false;
      printedRows.clear();
    }
  } finally {
    losses.forEach(print);
  }
}

function describeFinding(finding: SalvageFinding): string {
  if (finding.status === 'corrected') return `${finding.file}: corrected the byte at offset ${finding.offset}`;
  if (finding.status === 'skipped') return describeSkippedRange(finding);
  if (finding.status === 'set-aside') return `body ${finding.bodyId}: set aside, because no record explains it`;
  return `${describeRegister(finding.name)}: ${EXPLANATIONS[finding.status]}`;
}

function describeRegister(name: string): string {
  if (isSystemName(name)) return `system record ${name.slice(SYSTEM_PREFIX.length)}`;
  const key = findPartitionKey(name);
  return key === null ? name : `${key} (a version or an upload)`;
}

function describeSummary(summary: Summary): readonly string[] {
  const { directory, outcome, isCopy = false, reportFile, keptDirectory, counts, isDryRun, hasUnknownLosses } = summary;
  const next = describeNextStep(summary);
  if (outcome === 'intact' && isCopy) return [`${directory}: nothing to repair.`, next];
  if (outcome === 'intact') return [`${directory}: nothing to repair. To check the objects, run "dht fsck".`];
  const isLossless = outcome === 'corrected' || [...LOSS_STATUSES].every((status) => counts[status] === undefined);
  const lostCount = (counts.lost ?? 0) + (counts['body-lost'] ?? 0);
  const lowerBound = lostCount > 0 ? `at least ${lostCount}` : 'unknown';
  const loss = isLossless
    ? `with no loss found in the log${isCopy ? '' : ' (body files were not checked)'}`
    : `with losses (unreadable parts of the log: ${counts.skipped ?? 0}, ` +
      `lost records: ${hasUnknownLosses ? lowerBound : lostCount}, ` +
      `records that may be outdated: ${counts['may-be-outdated'] ?? 0})`;
  if (isDryRun)
    return [`${directory}: would be repaired ${loss}. Nothing was changed.`, 'To repair it, omit --dry-run.'];
  const kept = reportFile === null ? '' : ` The old files were kept in ${keptDirectory}. Report: ${reportFile}`;
  return [
    `${directory}: repaired ${loss}.${kept}`,
    ...(counts['set-aside'] === undefined ? [] : [`Files that may hold missing objects: ${directory}/salvaged/files`]),
    next,
    ...(isLossless ? [] : ['To find and restore what was lost, see docs/operations/salvage.md.']),
  ];
}

function describeNextStep({ needsPeers, isCopy, isDryRun, outcome }: Summary): string {
  if (isDryRun && outcome === 'intact') return 'To prepare it for its start, omit --dry-run.';
  if (!needsPeers) return 'Start the node, and run "dht fsck".';
  if (isCopy) return 'Salvage the copies of the other members too, and start every node with --restore and a new ID.';
  return (
    'If undamaged nodes have a quorum, the node is rebuilt from them when it starts. Otherwise start every node ' +
    'with --restore and a new ID.'
  );
}

export function throwConflictIfRunning(error: unknown): never {
  if (error instanceof DhtError && error.code === 'DHT_ERR_DATA_DIR_IN_USE')
    throw new CommandFailure(EXIT.CONFLICT, error.message, error.code);
  throw error;
}
