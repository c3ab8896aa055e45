/**
 * Entry point of `dht`. Runs either a node or a CLI command.
 *
 * Exit codes of a node: 0 after a stop signal or after leaving the cluster, 1 for a startup or disk failure, 2 for an
 * invalid setting, 70 for an internal error.
 */
import { DRIVE_NODE_COMMAND } from '../host/drives/drive-state.ts';
import { CONVERSION_COMMAND } from '../migration/conversion/conversion-command.ts';
import { ignoreUnusedSignals } from '../platform/runtime/process/process-signals.ts';
import { setV8Flags } from '../platform/runtime/process/v8-flags.ts';

type Program = (args: readonly string[]) => Promise<void> | void;

async function main(): Promise<void> {
  ignoreUnusedSignals();
  const [command, ...args] = process.argv.slice(2);
  const run = await loadProgram(command);
  setV8Flags();
  await run(args);
}

/** Loading the server's modules would take most of the time of a short CLI command. */
async function loadProgram(command: string | undefined): Promise<Program> {
  if (command === 'node') return (await import('./program/node-command.ts')).runNodeCommand;
  if (command === 'server') return (await import('./program/run-server.ts')).runServer;
  if (command === CONVERSION_COMMAND && process.connected)
    return (await import('./program/run-server.ts')).runPrivateCluster;
  if (command === DRIVE_NODE_COMMAND && process.connected) return (await import('./program/run-drives.ts')).runDrives;
  return (await import('./program/commands.ts')).runCommand;
}

await main();
