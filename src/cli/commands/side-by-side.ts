/**
 * Several transfers side by side: each item is handed to the next free turn. One that fails doesn't stop the others;
 * the command fails in the end as the first one did.
 */
import type { Terminal } from '../../common/ports/terminal.ts';
import { CommandFailure, EXIT, type ItemFailure } from './exit-code.ts';
import { noteLine } from './progress-bar.ts';

/** Enough to hide the round trips of small files; more would only share the same bandwidth. */
const AT_ONCE_MAX = 8;

export interface Items<T> {
  readonly items: AsyncIterable<T> | Iterable<T>;
  /** How messages call one. */
  readonly nameOf: (item: T) => string;
  readonly atOnceMax?: number;
}

/** Rejects with the only failure there was, or with how many there were after a note about each. */
export async function sideBySide<T>(
  terminal: Terminal,
  { items, nameOf, atOnceMax = AT_ONCE_MAX }: Items<T>,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const iterator = each(items);
  let turn: Promise<unknown> = Promise.resolve();
  let first: CommandFailure | null = null;
  const failures: ItemFailure[] = [];
  let begunCount = 0;
  let toldCount = 0;
  /** A note about each failure, unless it is the only item: then the command itself says it. */
  const tell = (): void => {
    for (; begunCount > 1 && toldCount < failures.length; toldCount++)
      noteLine(terminal, failures[toldCount]?.message ?? '');
  };
  const next = (): Promise<IteratorResult<T, unknown>> => {
    // One at a time asks for an item, so that the iterator needn't queue.
    const asked = turn.then(() => iterator.next());
    turn = asked.catch(() => undefined);
    return asked;
  };
  const worker = async (): Promise<void> => {
    for (let item = await next(); item.done !== true; item = await next()) {
      begunCount += 1;
      try {
        await work(item.value);
      } catch (error) {
        // What is wrong with the command is wrong for all.
        if (!(error instanceof CommandFailure) || error.exitCode === EXIT.USAGE) throw error;
        const name = nameOf(item.value);
        const message = named(error.message, name);
        first ??= new CommandFailure(error.exitCode, message, error.code);
        failures.push({ name, message, code: error.code });
      }
      tell();
    }
  };
  const ends = await Promise.allSettled(Array.from({ length: atOnceMax }, worker));
  const broken = ends.find((end) => end.status === 'rejected');
  if (broken !== undefined) throw broken.reason;
  // It is set in a worker.
  const failed = first as CommandFailure | null;
  if (failed === null) return;
  if (begunCount === 1) throw failed;
  throw new CommandFailure(failed.exitCode, `${failures.length} of ${begunCount} failed`, failed.code, false, failures);
}

async function* each<T>(items: AsyncIterable<T> | Iterable<T>): AsyncGenerator<T> {
  yield* items;
}

/** The message with the name in front, if it doesn't begin with that already. */
function named(message: string, name: string): string {
  return message.startsWith(`${name} `) || message.startsWith(`${name}:`) ? message : `${name}: ${message}`;
}
