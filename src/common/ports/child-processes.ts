/** Interface for spawning child processes. */
export interface ChildProcessOptions {
  readonly command: string;
  readonly args: readonly string[];
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** The process's output is appended to this file. With null, it shares this process's standard streams. */
  readonly outputFile: string | null;
}

/** Describes how a process exited, such as "exit code 1" or "SIGKILL". */
export type ChildExitStatus = string;

export interface ChildProcess {
  /** Null if the spawn failed. */
  readonly pid: number | null;
  /** Resolves when the process exits or fails to spawn. */
  readonly exited: Promise<ChildExitStatus>;
  signal(name: 'SIGTERM' | 'SIGKILL'): void;
}

export interface ChildProcesses {
  start(options: ChildProcessOptions): ChildProcess;
}
