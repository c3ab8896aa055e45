/** Spawns child processes with node:child_process. If this process is killed, its children keep running. */
import { spawn } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import type {
  ChildExitStatus,
  ChildProcess,
  ChildProcesses,
  ChildProcessOptions,
} from '../../../common/ports/child-processes.ts';

export class NodeChildProcesses implements ChildProcesses {
  start({ command, args, environment, outputFile }: ChildProcessOptions): ChildProcess {
    let output;
    try {
      output = outputFile === null ? null : openSync(outputFile, 'a');
    } catch (error) {
      return { pid: null, exited: Promise.resolve(`could not be started: ${String(error)}`), signal: () => undefined };
    }
    const child = spawn(command, args, {
      env: environment,
      stdio: output === null ? 'inherit' : ['ignore', output, output],
    });
    if (output !== null) closeSync(output);
    const exit = new Promise<ChildExitStatus>((resolve) => {
      child.once('error', (error) => resolve(`could not be started: ${error.message}`));
      child.once('exit', (code, signal) => resolve(signal ?? `exit code ${String(code)}`));
    });
    return { pid: child.pid ?? null, exited: exit, signal: (name) => void child.kill(name) };
  }
}
