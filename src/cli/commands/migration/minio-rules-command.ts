/** `dht minio-rules dismiss`: ends the status warning about the rules that a conversion has lost. */
import type { Command } from 'commander';
import { DismissLostMinioRules } from '../../../common/operations/configuration.ts';
import type { CommandContext } from '../command-context.ts';
import { NodeClient } from '../connection/node-client.ts';
import { printResult } from '../output.ts';

export function registerMinioRulesCommand(program: Command, context: CommandContext): void {
  program
    .command('minio-rules')
    .description("manage the warning about MinIO's rules that were not converted")
    .command('dismiss')
    .description('remove the lost replication, lifecycle and notification rules from the status')
    .action(async () => {
      await new NodeClient(context).call(DismissLostMinioRules, {});
      printResult(context, { dismissed: true }, ['dismissed the lost rules']);
    });
}
