/** `dht rewind`: returns a versioned bucket to an earlier state. The nodes do the work, one page per request. */
import { InvalidArgumentError, type Command } from 'commander';
import * as z from 'zod';
import { REWIND_OUTCOMES, type RewindOutcome, type RewindPageJson } from '../../../common/domain/http/bucket-types.ts';
import { RewindBucket, StartRewind } from '../../../common/operations/buckets.ts';
import { parseDuration } from '../../../common/domain/formatting/duration-text.ts';
import type { CommandContext } from '../command-context.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { quoteArgument } from '../../../common/domain/formatting/shell-command.ts';
import { CommandFailure, createUsageError, ReportedFailure } from '../command-failure.ts';
import { NodeClient } from '../connection/node-client.ts';
import { CLEAR_LINE, printNotice, printResult } from '../output.ts';
import { readWithRetries } from '../objects/retries.ts';
import { parsePrefix } from '../objects/s3-uri.ts';

interface RewindFlags {
  readonly to: { readonly utc: string; readonly isAge: boolean };
  readonly dryRun?: boolean;
  readonly deleteNewer?: boolean;
  readonly resume?: string;
  readonly all?: boolean;
}

type Counts = Record<RewindOutcome, number>;

const PROGRESS_INTERVAL_MS = 5_000;
/** Each page can take five seconds, and so can the start while a node is unreachable. */
const SLOW_RESPONSE_MS = 15_000;
const EXPLANATIONS: Partial<Record<RewindOutcome, string>> = {
  newer: 'newer: the history of the key begins later. It stays as it is; --delete-newer adds a delete marker.',
  conflict: 'conflict: the key was written after the rewind began. It stays as it is.',
  missing: 'missing: the versions that would show the state at that time have expired or were deleted.',
};

export function registerRewindCommand(program: Command, context: CommandContext): void {
  program
    .command('rewind')
    .argument('<bucket[/prefix]>', '[s3://]BUCKET[/PREFIX]', parsePrefix)
    .description('return a versioned bucket to an earlier state, by adding versions and delete markers')
    .requiredOption('--to <time>', 'a time such as 2026-12-30T14:00:00Z, or an age such as 90m, 6h or 2d', (text) =>
      parseTime(text, context.deps.clock.wallNow()),
    )
    .option('--dry-run', 'list the changes without making them')
    .option('--delete-newer', 'add a delete marker to each key whose history begins after the time')
    .option('--all', 'select every key that begins with PREFIX, and not only the key or folder of that name')
    .option('--resume <id>', 'continue a rewind, and keep all writes since it first began')
    .action((path: string, flags: RewindFlags) => rewind(context, path, flags));
}

/** A time without a zone is rejected, because a wrong guess would select a state that is hours off. */
function parseTime(text: string, nowMs: number): RewindFlags['to'] {
  const ageSeconds = parseDuration(text);
  if (ageSeconds !== null) return { utc: new Date(nowMs - 1000 * ageSeconds).toISOString(), isAge: true };
  const time = text.replace(/(?<=T\d\d:\d\d)(?=[Z+-])/, ':00');
  if (z.iso.datetime({ offset: true }).safeParse(time).success)
    return { utc: new Date(time).toISOString(), isAge: false };
  throw new InvalidArgumentError('Expected a time with a zone, such as 2026-12-30T14:00:00Z, or an age such as 90m.');
}

/** An older server selects keys only by prefix, which would rewind more than the name. */
function createOldServerError(path: string): CommandFailure {
  return new CommandFailure(
    EXIT.ERROR,
    `the server's release cannot select only the key or folder "${path}". Write ${quoteArgument(`${path}/`)} for the ` +
      'folder, add --all for every key that begins with that name, or upgrade the cluster ' +
      '(see docs/operations/upgrade.md)',
  );
}

async function rewind(context: CommandContext, path: string, flags: RewindFlags): Promise<void> {
  const { terminal, clock } = context.deps;
  const { dryRun = false, deleteNewer = false, resume } = flags;
  const { utc: to, isAge } = flags.to;
  const [, bucket, prefix = ''] = /^([^/]+)(?:\/(.*))?$/s.exec(path) ?? [];
  if (bucket === undefined) throw createUsageError('expected BUCKET or BUCKET/PREFIX');
  const isWholeName = flags.all !== true && prefix !== '' && !prefix.endsWith('/');
  if (dryRun && resume !== undefined) throw createUsageError('--resume cannot be combined with --dry-run');
  // An age selects a later state each time that it is used.
  if (isAge && resume !== undefined)
    throw createUsageError('--resume needs the time that the rewind printed, not an age');
  if (isAge && dryRun) printNotice(terminal, `to rewind to the state of this preview, use --to ${to}`);
  const client = new NodeClient(context, SLOW_RESPONSE_MS);
  const start =
    dryRun || resume !== undefined
      ? null
      : await readWithRetries(clock, () => client.call(StartRewind, { bucket, body: { prefix, to } }));
  const id = resume ?? start?.id ?? null;
  const resumeHint = `repeat the command with --to ${to} --resume ${id ?? ''}`;
  if (start !== null) {
    printNotice(terminal, `rewinding to ${to}; to undo it, rewind with --to ${start.started}`);
    printNotice(terminal, `after an interruption, ${resumeHint}`);
  }
  const counts = Object.fromEntries(REWIND_OUTCOMES.map((outcome) => [outcome, 0])) as Counts;
  let cursor: string | null = null;
  let reportedAt = clock.monotonicNow();
  do {
    const body = { prefix, to, id, dryRun, deleteNewer, cursor, ...(isWholeName && { isWholeName }) };
    const page: RewindPageJson = await readWithRetries(clock, () => client.call(RewindBucket, { bucket, body })).catch(
      (error: unknown) => {
        if (error instanceof CommandFailure && /Unrecognized key.*isWholeName/.test(error.message))
          throw createOldServerError(path);
        if (dryRun || !(error instanceof CommandFailure) || !error.isRetryable) throw error;
        // Exit code 5 would claim that nothing was changed.
        throw new CommandFailure(
          EXIT.UNKNOWN,
          `${error.message}; the rewind is incomplete, so ${resumeHint}`,
          error.code,
        );
      },
    );
    if (terminal.isInteractive) terminal.printToStderr(CLEAR_LINE);
    counts.unchanged += page.unchanged;
    for (const entry of page.keys) {
      counts[entry.outcome]++;
      const detail = entry.error === undefined ? '' : `  ${entry.error.detail} (${entry.error.code})`;
      printResult(context, entry, [`${entry.outcome.padEnd(8)}  ${entry.key}${detail}`]);
    }
    ({ cursor } = page);
    if (cursor !== null && terminal.isInteractive) terminal.printToStderr(summarize(counts));
    else if (cursor !== null && clock.monotonicNow() - reportedAt >= PROGRESS_INTERVAL_MS) {
      printNotice(terminal, `so far ${summarize(counts)}`);
      reportedAt = clock.monotonicNow();
    }
  } while (cursor !== null);
  printResult(context, { bucket, prefix, to, dryRun, id, started: start?.started, counts }, [
    `${dryRun ? 'dry run, nothing was changed. ' : ''}${summarize(counts)}`,
    ...REWIND_OUTCOMES.flatMap((outcome) => (counts[outcome] > 0 ? (EXPLANATIONS[outcome] ?? []) : [])),
  ]);
  if (Object.values(counts).every((count) => count === 0)) {
    const message = `no version matches "${path}". Keys that have expired completely cannot be rewound`;
    if (prefix !== '') throw new ReportedFailure(EXIT.ABSENT, message);
    printNotice(terminal, message);
  }
  const retryableCount = counts.denied + counts.failed;
  const failedCount = retryableCount + counts.missing + counts.conflict;
  const hint = dryRun || retryableCount === 0 ? '' : `; to retry, ${resumeHint}`;
  if (failedCount > 0) throw new ReportedFailure(EXIT.ERROR, `${failedCount} of the keys cannot be rewound${hint}`);
}

function summarize(counts: Counts): string {
  const total = Object.values(counts).reduce((sum, count) => sum + count);
  const parts = REWIND_OUTCOMES.flatMap((outcome) => (counts[outcome] > 0 ? `${counts[outcome]} ${outcome}` : []));
  return `${total} ${total === 1 ? 'key' : 'keys'}${total > 0 ? ': ' : ''}${parts.join(', ')}`;
}
