/**
 * A child process that receives messages and accepted TCP connections from its parent.
 *
 * Connections are passed as file descriptors, as node:cluster does, so no request data flows through the parent and
 * SO_REUSEPORT is not needed. node:cluster itself cannot skip a worker that is listening but unable to serve.
 */
import { fork, type ChildProcess } from 'node:child_process';
import type { Socket } from 'node:net';
import { exitProcess } from './exit-process.ts';
import { scaleYoungGeneration } from './v8-flags.ts';

/** Limits the connections that wait for a busy child. */
const MAX_QUEUED_CONNECTIONS = 1024;

export type Connection = Socket;

/** How the child differs from its parent. */
export interface ChildRuntime {
  /** Variables that the parent's environment overrides. */
  readonly defaultEnv?: Readonly<Record<string, string>>;
  /** Variables that override the parent's environment. */
  readonly env?: Readonly<Record<string, string>>;
  /** Sizes the young generation. Defaults to 1. */
  readonly nodeCount?: number;
}

export interface ProcessExit {
  readonly code: number | null;
  /** Such as "exit code 1" or "SIGKILL". */
  readonly description: string;
}

/** The parent's side. Runs this program again with the given arguments, sharing its output. */
export class SupervisedProcess<Command extends object, Report> {
  readonly #child: ChildProcess;
  readonly #queued = new Set<Socket>();
  readonly exited: Promise<ProcessExit>;

  constructor(args: readonly string[], onReport: (report: Report) => void, runtime: ChildRuntime = {}) {
    // Detached, so that Ctrl-C reaches only the parent, which orders the shutdown.
    const child = fork(process.argv[1] ?? '', args, {
      detached: true,
      env: { ...runtime.defaultEnv, ...process.env, ...runtime.env },
      execArgv: scaleYoungGeneration(process.execArgv, runtime.nodeCount ?? 1),
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    });
    this.#child = child;
    child.on('message', (report) => onReport(report as Report));
    this.exited = new Promise<ProcessExit>((resolve) => {
      child.on('error', (error) => child.pid === undefined && resolve({ code: null, description: error.message }));
      child.once('exit', (code, signal) => resolve({ code, description: signal ?? `exit code ${String(code)}` }));
    }).finally(() => this.dropQueuedConnections());
  }

  get pid(): number | null {
    return this.#child.pid ?? null;
  }

  /** Does nothing if the child has exited. The connection is closed if it cannot be delivered. */
  send(command: Command, connection?: Connection): void {
    if (!this.#child.connected || (connection !== undefined && this.#queued.size >= MAX_QUEUED_CONNECTIONS))
      return void connection?.destroy();
    if (connection === undefined) return void this.#child.send(command, () => undefined);
    this.#queued.add(connection);
    // Without keepOpen, Node.js holds the descriptor until the child acknowledges it, and forever if the child dies.
    this.#child.send(command, connection, { keepOpen: true }, () => {
      this.#queued.delete(connection);
      // The child's descriptor keeps a delivered connection open.
      connection.destroy();
    });
  }

  /** Closes the connections that the child has not received yet, so that their clients retry. */
  dropQueuedConnections(): void {
    for (const connection of this.#queued) connection.destroy();
  }

  kill(signal: 'SIGKILL' | 'SIGTERM' = 'SIGKILL'): void {
    this.#child.kill(signal);
  }
}

/**
 * The child's side. Exits this process as soon as the parent is gone, even if the parent was killed.
 *
 * @returns A function that sends a report, or null if this process has no supervisor.
 */
export function connectToParent(
  onCommand: (command: unknown, connection: Connection | undefined) => void,
): ((report: object) => void) | null {
  if (!process.connected) return null;
  process.on('disconnect', () => exitProcess(1));
  process.on('message', (command, connection) => onCommand(command, connection as Connection | undefined));
  return (report) => void process.send?.(report, () => undefined);
}
