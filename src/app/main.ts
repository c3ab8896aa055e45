/**
 * Entry point of `dht`. Runs either a node or a CLI command.
 *
 * Exit codes of a node: 0 after a stop signal or after leaving the cluster, 1 for a startup or disk failure, 2 for an
 * invalid setting, 70 for an internal error.
 */
import { EXIT } from '../common/domain/errors/exit-codes.ts';
import { parseSettings } from '../config/parse-settings.ts';
import { formatSettingsHelp } from '../config/settings-help.ts';
import { assertNever } from '../common/domain/errors/assert.ts';
import { runCommand } from './program/commands.ts';
import { CONVERSION_COMMAND } from '../migration/conversion/conversion-command.ts';
import { DRIVE_NODE_COMMAND } from '../host/drives/drive-state.ts';
import { runDrives } from './program/run-drives.ts';
import { runNode } from './program/run-node.ts';
import { ignoreUnusedSignals } from '../platform/runtime/process/process-signals.ts';
import { ProcessTerminal } from '../platform/runtime/process/process-terminal.ts';
import { setV8Flags } from '../platform/runtime/process/v8-flags.ts';

async function main(): Promise<void> {
  ignoreUnusedSignals();
  setV8Flags();
  const [command, ...args] = process.argv.slice(2);
  if (command === 'node') return await runNodeCommand(args);
  if (command === 'server') return await (await import('./program/run-server.ts')).runServer(args);
  if (command === CONVERSION_COMMAND && process.connected)
    return (await import('./program/run-server.ts')).runPrivateCluster();
  if (command !== DRIVE_NODE_COMMAND || !runDrives(args)) await runCommand();
}

async function runNodeCommand(args: readonly string[]): Promise<void> {
  const outcome = parseSettings(args, process.env);
  switch (outcome.kind) {
    case 'help':
      new ProcessTerminal().print(formatSettingsHelp());
      return;
    case 'invalid':
      process.stderr.write(`dht node: ${outcome.message}\n`);
      process.exitCode = EXIT.USAGE;
      return;
    case 'settings':
      return await runNode(outcome.settings);
    default:
      return assertNever(outcome);
  }
}

await main();
