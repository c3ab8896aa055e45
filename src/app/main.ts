/**
 * The program `dht`: finds the command, opens the adapters on Node, and starts one node with its gateway and admin
 * port.
 *
 * A node's process ends with 0 after a signal (a planned restart) or when it has left the ring, 2 for a wrong setting,
 * 1 when it can't start or its disk fails, 70 for a bug. The ports listen before the node has started, so that probes
 * and clients get an answer that says so.
 */
import { EXIT } from '../cli/commands/exit-code.ts';
import { parseSettings } from './config/parse-settings.ts';
import { settingsHelp } from './config/settings-help.ts';
import { assertNever } from '../common/domain/assert.ts';
import { runCommand } from './program/commands.ts';
import { runNode } from './program/run-node.ts';
import { ignoreUnusedSignals } from '../platform/runtime/process-signals.ts';
import { ProcessTerminal } from '../platform/runtime/process-terminal.ts';

async function main(): Promise<void> {
  ignoreUnusedSignals();
  const [command, ...args] = process.argv.slice(2);
  if (command === 'node') return await nodeCommand(args);
  await runCommand();
}

async function nodeCommand(args: readonly string[]): Promise<void> {
  const outcome = parseSettings(args, process.env);
  switch (outcome.kind) {
    case 'help':
      new ProcessTerminal().print(settingsHelp());
      return;
    case 'wrong':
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
