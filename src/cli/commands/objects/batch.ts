import pMap from 'p-map';
import type { Terminal } from '../../../common/ports/terminal.ts';
import { EXIT, type ExitCode } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, type ItemFailure } from '../command-failure.ts';
import { printNotice } from '../output.ts';

/** Enough to hide the round-trip latency of small files. Large files are limited by bandwidth anyway. */
const TRANSFER_CONCURRENCY = 8;

interface Batch<T> {
  readonly items: AsyncIterable<T> | Iterable<T>;
  /** Identifies an item in error messages. */
  readonly getName: (item: T) => string;
  readonly concurrency?: number;
}

/**
 * Processes items concurrently and continues after individual failures. A usage error, an unexpected error or an error
 * from the iterator stops the batch once the in-flight items have finished.
 *
 * @throws CommandFailure with the exit code of the first failed item.
 */
export async function runBatch<T>(
  terminal: Terminal,
  { items, getName, concurrency = TRANSFER_CONCURRENCY }: Batch<T>,
  processItem: (item: T) => Promise<void>,
): Promise<void> {
  const failures: ItemFailure[] = [];
  const inFlight = new Set<Promise<void>>();
  let exitCode: ExitCode = EXIT.ERROR;
  let startedCount = 0;
  let reportedCount = 0;
  const runItem = async (item: T): Promise<void> => {
    startedCount += 1;
    const task = processItem(item);
    inFlight.add(task);
    try {
      await task;
    } catch (error) {
      if (!(error instanceof CommandFailure) || error.exitCode === EXIT.USAGE) throw error;
      if (failures.length === 0) ({ exitCode } = error);
      const name = getName(item);
      failures.push({ name, message: prefixWithName(error.message, name), code: error.code });
    } finally {
      inFlight.delete(task);
    }
    // With a single item, the failure is printed once, as the command's error.
    while (startedCount > 1 && reportedCount < failures.length)
      printNotice(terminal, failures[reportedCount++]?.message ?? '');
  };
  await pMap(items, runItem, { concurrency }).finally(() => Promise.allSettled(inFlight));
  const [first] = failures;
  if (first === undefined) return;
  if (startedCount === 1) throw new CommandFailure(exitCode, first.message, first.code);
  throw new CommandFailure(exitCode, `${failures.length} of ${startedCount} failed`, first.code, false, failures);
}

function prefixWithName(message: string, name: string): string {
  return message.startsWith(`${name} `) || message.startsWith(`${name}:`) ? message : `${name}: ${message}`;
}
