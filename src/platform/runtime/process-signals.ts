/**
 * What signals mean to this program.
 *
 *   SIGTERM, SIGINT, SIGQUIT   end in order; the same one a second time ends at once
 *   SIGHUP                     a node goes on; a command ends only when its output goes to the terminal that was closed
 *   SIGUSR1, SIGUSR2           nothing: without a handler Node.js would open its debugger, or end
 *
 * Two different signals don't end it at once, because at a terminal Ctrl-C reaches a whole group of processes, and
 * their parent's SIGTERM follows. Node.js forgets at its start which signals `nohup` told it to ignore, so where the
 * output goes has to tell whether someone waits at a terminal.
 */
import { constants } from 'node:os';
import { endProcess } from './end-process.ts';

const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGQUIT'] as const;
const UNUSED_SIGNALS = ['SIGUSR1', 'SIGUSR2'] as const;

type StopSignal = (typeof STOP_SIGNALS)[number] | 'SIGHUP';

/** To be called first: until then a signal does what Node.js does with it. */
export function ignoreUnusedSignals(): void {
  for (const signal of UNUSED_SIGNALS) process.on(signal, () => undefined);
  if (!isAtTerminal()) process.on('SIGHUP', () => undefined);
}

/** Of a node: every signal that asks it to end. */
export function onStopSignal(fn: (signal: string) => void): void {
  for (const signal of STOP_SIGNALS) endOn(signal, fn);
}

/** Of a command: the closed terminal as well. */
export function onCommandStop(fn: () => void): void {
  onStopSignal(fn);
  if (isAtTerminal()) endOn('SIGHUP', fn);
}

export function onHangUp(fn: () => void): void {
  process.on('SIGHUP', fn);
}

function endOn(signal: StopSignal, fn: (signal: string) => void): void {
  process.once(signal, () => {
    process.once(signal, () => endProcess(128 + constants.signals[signal]));
    fn(signal);
  });
}

function isAtTerminal(): boolean {
  return process.stdout.isTTY || process.stderr.isTTY;
}
