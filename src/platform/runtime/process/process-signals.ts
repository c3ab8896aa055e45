/**
 * Signal handling.
 *
 * SIGTERM, SIGINT and SIGQUIT start a graceful shutdown. Receiving the same signal twice forces an exit. Receiving two
 * different signals does not, because after Ctrl-C a child process gets both SIGINT and its parent's SIGTERM.
 *
 * SIGHUP never stops a storage node. It stops a CLI command only if the command writes to a terminal. Redirected output
 * is taken to mean `nohup`, which cannot be detected directly because Node.js resets signal dispositions at startup.
 *
 * SIGUSR1 and SIGUSR2 are ignored. By default Node.js would start its debugger or exit.
 */
import { constants } from 'node:os';
import { exitProcess } from './exit-process.ts';

const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGQUIT'] as const;
const UNUSED_SIGNALS = ['SIGUSR1', 'SIGUSR2'] as const;

type StopSignal = (typeof STOP_SIGNALS)[number] | 'SIGHUP';

/** Call this first at startup; until then the Node.js default handlers apply. */
export function ignoreUnusedSignals(): void {
  for (const signal of UNUSED_SIGNALS) process.on(signal, () => undefined);
  if (!isTerminalOutput()) process.on('SIGHUP', () => undefined);
}

/**
 * Returns a function that removes the handler.
 *
 * @param ignoresRepeats - Whether a repeated signal is ignored, instead of forcing an exit.
 */
export function onStopSignal(fn: (signal: string) => void, ignoresRepeats = false): () => void {
  const listeners = STOP_SIGNALS.map((signal) => [signal, handleStopSignal(signal, fn, ignoresRepeats)] as const);
  return () => listeners.forEach(([signal, listener]) => process.off(signal, listener));
}

/** Like `onStopSignal`, but also triggers when the command's terminal is closed. */
export function onCommandStop(fn: () => void): void {
  onStopSignal(fn);
  if (isTerminalOutput()) handleStopSignal('SIGHUP', fn);
}

export function onHangUp(fn: () => void): void {
  process.on('SIGHUP', fn);
}

function handleStopSignal(signal: StopSignal, fn: (signal: string) => void, ignoresRepeats = false): () => void {
  const listener = (): void => {
    if (ignoresRepeats) process.on(signal, () => undefined);
    else process.once(signal, () => exitProcess(128 + constants.signals[signal]));
    fn(signal);
  };
  process.once(signal, listener);
  return listener;
}

function isTerminalOutput(): boolean {
  return process.stdout.isTTY || process.stderr.isTTY;
}
