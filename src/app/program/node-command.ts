/** The `dht node` command. */
import { assertNever } from '../../common/domain/errors/assert.ts';
import { EXIT } from '../../common/domain/errors/exit-codes.ts';
import { parseNodeSettings } from '../../config/parse-settings.ts';
import { formatSettingsHelp } from '../../config/settings-help.ts';
import { ProcessTerminal } from '../../platform/runtime/process/process-terminal.ts';
import { runNode } from './run-node.ts';

export async function runNodeCommand(args: readonly string[]): Promise<void> {
  const outcome = parseNodeSettings(args, process.env);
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
