/** `dht kms`: manage the named keys of SSE-KMS. */
import type { Command } from 'commander';
import type { KmsKeyJson } from '../../common/domain/api-types.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import {
  CreateKmsKey,
  DisableKmsKey,
  EnableKmsKey,
  ListKmsKeys,
  RotateKmsKey,
} from '../../common/operations/configuration.ts';
import type { CommandContext } from './command-context.ts';
import { printLostRecords } from './lost-commands.ts';
import { NodeClient } from './node-client.ts';
import { printResult } from './output.ts';

const CHANGES = [
  ['add', CreateKmsKey, 'create a KMS key'],
  ['rotate', RotateKmsKey, 'add a key version for new writes; existing objects stay readable'],
  [
    'disable',
    DisableKmsKey,
    'block reads and writes of objects that use the key; takes effect on all nodes within seconds',
  ],
  ['enable', EnableKmsKey, 'allow reads and writes with a disabled key again'],
] as const;

export function registerKmsCommands(program: Command, context: CommandContext): void {
  const list = (): Promise<void> => listKeys(context);
  const kms = program.command('kms').description('manage the keys of SSE-KMS').action(list);
  kms.command('list').description('list KMS keys with their state and version').action(list);
  for (const [verb, operation, description] of CHANGES)
    kms
      .command(`${verb} <name>`)
      .description(description)
      .action(async (targetKmsKey: string) => {
        const key = await new NodeClient(context).call(operation, { targetKmsKey });
        printResult(context, key, [formatKey(key)]);
      });
}

async function listKeys(context: CommandContext): Promise<void> {
  const pages = await new NodeClient(context).listPages(ListKmsKeys, MAX_LIST_PAGE_SIZE);
  printLostRecords(context, pages);
  const keys = pages.flatMap((page) => page.keys).toSorted((a, b) => (a.name < b.name ? -1 : 1));
  printResult(context, keys, keys.map(formatKey));
}

function formatKey({ name, enabled, version }: KmsKeyJson): string {
  return `${name}  ${enabled ? 'enabled' : 'disabled'}  version ${version}`;
}
