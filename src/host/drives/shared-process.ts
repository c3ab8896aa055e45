/**
 * The supervisor's side of a process that runs the nodes of one or more drives. The process starts with its first node,
 * and exits after its last.
 *
 * The supervisor listens on the nodes' peer ports, because a process that is stuck on one drive would otherwise keep
 * the ports of its other drives even after a kill.
 */
import { acceptConnections } from '../../platform/runtime/network/bind-server.ts';
import { getErrnoCode, getErrorMessage } from '../../common/domain/errors/caught-errors.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Connection, ProcessExit, SupervisedProcess } from '../../platform/runtime/process/supervised-process.ts';
import type { NodeCommand, NodeReport } from './drive-state.ts';
import type { ProcessCommand, ProcessReport } from './process-messages.ts';

/** How long a process may take to exit before it counts as blocked in the kernel. */
const EXIT_TIMEOUT_MS = 3_000;
/** Every running node sends heartbeats, so a process that is silent for this long would not end a node by itself. */
const SILENCE_MS = 5_000;

export type ChildProcess = Pick<
  SupervisedProcess<ProcessCommand, ProcessReport>,
  'pid' | 'exited' | 'send' | 'kill' | 'dropQueuedConnections'
>;

export interface NodeExit extends ProcessExit {
  /** Set if the process is blocked in the kernel, and still has the drive's files open until this resolves. */
  readonly whenReleased?: Promise<unknown>;
}

/** One node, from its start to its exit. */
export interface NodeRun {
  readonly pid: number | null;
  readonly exited: Promise<NodeExit>;
  send(command: NodeCommand, connection?: Connection): void;
  /** Spares the other nodes of the process, unless it is unresponsive. */
  kill(): void;
  /** Call it while the node is unresponsive. Another program may have killed its process, which then cannot exit. */
  checkIfKilled(): void;
  /** Closes the connections that an unresponsive process has not received yet. */
  dropQueuedConnections(): void;
}

export interface SharedProcessDeps {
  readonly clock: Clock;
  /** @throws Error for some failures, such as ENOMEM. */
  readonly spawn: (onReport: (report: ProcessReport) => void) => ChildProcess;
  readonly acceptConnections: typeof acceptConnections;
  /** Whether the process has been killed, but is blocked in the kernel. Never rejects. */
  readonly isKilled: (pid: number) => Promise<boolean>;
}

interface Run {
  readonly onReport: (report: NodeReport) => void;
  readonly onExit: (exit: NodeExit | Promise<NodeExit>) => void;
  closePeerPort: (() => void) | null;
  isKilled: boolean;
}

interface Child {
  readonly process: ChildProcess;
  readonly runs: Map<number, Run>;
  heardAtMs: number;
}

export class SharedProcess {
  readonly #deps: SharedProcessDeps;
  /** Null if there is none that can take another node. */
  #child: Child | null = null;
  #runCount = 0;

  constructor(deps: SharedProcessDeps) {
    this.#deps = deps;
  }

  /** The caller then sends `start`. @throws Error if the process cannot be spawned. */
  start(onReport: (report: NodeReport) => void): NodeRun {
    const child = (this.#child ??= this.#spawn());
    const id = this.#runCount++;
    const { promise: exited, resolve: onExit } = Promise.withResolvers<NodeExit>();
    child.runs.set(id, { onReport, onExit, closePeerPort: null, isKilled: false });
    return {
      pid: child.process.pid,
      exited,
      send: (command, connection) => child.process.send({ ...command, run: id }, connection),
      kill: () => this.#kill(child, id),
      checkIfKilled: () => void this.#checkIfKilled(child),
      dropQueuedConnections: () => void (this.#isSilent(child) && child.process.dropQueuedConnections()),
    };
  }

  #spawn(): Child {
    const { clock, spawn } = this.#deps;
    const process = spawn((report) => this.#handle(child, report));
    const child: Child = { process, runs: new Map(), heardAtMs: clock.monotonicNow() };
    void process.exited.then((exit) => this.#endRuns(child, exit));
    return child;
  }

  #handle(child: Child, message: ProcessReport): void {
    child.heardAtMs = this.#deps.clock.monotonicNow();
    const run = child.runs.get(message.run);
    if (run === undefined) return;
    if (message.kind === 'report') run.onReport(message.report);
    else if (message.kind === 'listen') void this.#listen(child, run, message);
    else if (message.kind === 'unlisten') run.closePeerPort?.();
    else this.#endRun(child, message.run, { code: message.code, description: `exit code ${message.code}` });
  }

  async #listen(child: Child, run: Run, request: Extract<ProcessReport, { kind: 'listen' }>): Promise<void> {
    const { process } = child;
    const { run: id, host, port } = request;
    const forward = (connection: Connection): void => process.send({ kind: 'peer-connection', run: id }, connection);
    try {
      run.closePeerPort = (await this.#deps.acceptConnections(host, port, forward)).close;
      if (!child.runs.has(id)) return run.closePeerPort();
      process.send({ kind: 'listening', run: id, error: null });
    } catch (error) {
      process.send({
        kind: 'listening',
        run: id,
        error: { code: getErrnoCode(error), message: getErrorMessage(error) },
      });
    }
  }

  #endRun(child: Child, id: number, exit: NodeExit): void {
    const run = child.runs.get(id);
    child.runs.delete(id);
    run?.closePeerPort?.();
    if (child.runs.size > 0 || this.#child !== child) return run?.onExit(exit);
    this.#child = null;
    child.process.send({ kind: 'exit' });
    // A read of another drive can keep the process from exiting.
    run?.onExit(this.#waitForExit(child).then(() => exit));
  }

  #endRuns(child: Child, exit: NodeExit): void {
    if (this.#child === child) this.#child = null;
    for (const id of child.runs.keys()) this.#endRun(child, id, exit);
  }

  #kill(child: Child, id: number): void {
    const run = child.runs.get(id);
    if (run === undefined) return;
    run.isKilled = true;
    if (!this.#isSilent(child) && child.runs.values().some(({ isKilled }) => !isKilled))
      return child.process.send({ kind: 'abort', run: id });
    if (this.#child === child) this.#child = null;
    child.process.kill();
    void this.#waitForExit(child).then(() => this.#abandon(child));
  }

  async #checkIfKilled(child: Child): Promise<void> {
    const { pid } = child.process;
    if (pid !== null && (await this.#deps.isKilled(pid))) this.#abandon(child);
  }

  /** Lets the nodes of a killed process start again, and take over their locks. A lone node's drive is the hung one. */
  #abandon(child: Child): void {
    // The other drives of the process must not be started in it.
    if (this.#child === child) this.#child = null;
    if (child.runs.size === 1) return;
    child.process.dropQueuedConnections();
    const description = 'SIGKILL, but its process is blocked in the kernel';
    this.#endRuns(child, { code: null, description, whenReleased: child.process.exited });
  }

  async #waitForExit({ process }: Child): Promise<void> {
    await new Sleeper(this.#deps.clock).withTimeout(process.exited, EXIT_TIMEOUT_MS);
  }

  #isSilent({ heardAtMs }: Child): boolean {
    return this.#deps.clock.monotonicNow() - heardAtMs > SILENCE_MS;
  }
}
