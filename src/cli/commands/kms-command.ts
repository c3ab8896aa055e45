/** `dht kms`: manage the named keys of SSE-KMS. */
import type { Command } from 'commander';
import { kmsKeyListSchema, kmsKeySchema, type KmsKeyJson } from '../../common/domain/api-types.ts';
import type { CommandContext } from './command-context.ts';
import { NodeClient } from './node-client.ts';
import { printResult } from './output.ts';

const KEYS_PATH = '/v1/kms/keys';
const CHANGES = {
  rotate: 'add a key version for new writes; existing objects stay readable',
  disable: 'block reads and writes of objects that use the key; takes effect on all nodes within seconds',
  enable: 'allow reads and writes with a disabled key again',
};

export function registerKmsCommands(program: Command, context: CommandContext): void {
  const list = (): Promise<void> => listKeys(context);
  const kms = program.command('kms').description('manage the keys of SSE-KMS').action(list);
  kms.command('list').description('list KMS keys with their state and version').action(list);
  kms
    .command('add <name>')
    .description('create a KMS key')
    .action((name: string) => changeKey(context, 'PUT', encodeURIComponent(name)));
  for (const [change, description] of Object.entries(CHANGES))
    kms
      .command(`${change} <name>`)
      .description(description)
      .action((name: string) => changeKey(context, 'POST', `${encodeURIComponent(name)}/${change}`));
}

async function listKeys(context: CommandContext): Promise<void> {
  const pages = await new NodeClient(context).getGatewayPages(kmsKeyListSchema, KEYS_PATH);
  const keys = pages.flatMap((page) => page.keys).toSorted((a, b) => (a.name < b.name ? -1 : 1));
  printResult(context, keys, keys.map(formatKey));
}

async function changeKey(context: CommandContext, method: 'PUT' | 'POST', path: string): Promise<void> {
  const key = await new NodeClient(context).callGatewayJson(kmsKeySchema, method, `${KEYS_PATH}/${path}`, {});
  printResult(context, key, [formatKey(key)]);
}

function formatKey({ name, enabled, version }: KmsKeyJson): string {
  return `${name}  ${enabled ? 'enabled' : 'disabled'}  version ${version}`;
}
