/** `dht kms`: manage the named keys of SSE-KMS. `dht sse-key`: manage the key that Vault can hold. */
import { Argument, type Command } from 'commander';
import { SSE_KEY_HOLDERS, type KmsKeyJson, type SseKeyJson } from '../../../common/domain/http/encryption-types.ts';
import { MAX_LIST_PAGE_SIZE } from '../../../common/domain/limits.ts';
import {
  CreateKmsKey,
  DisableKmsKey,
  EnableKmsKey,
  GetSseKey,
  ListKmsKeys,
  MoveSseKey,
  RewrapSseKey,
  RotateKmsKey,
  RotateSseKey,
} from '../../../common/operations/configuration.ts';
import type { CommandContext } from '../command-context.ts';
import { printLostRecords } from '../recovery/lost-commands.ts';
import { NodeClient } from '../connection/node-client.ts';
import { formatTable, printResult } from '../output.ts';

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

const SSE_KEY_CHANGES = [
  ['rotate', RotateSseKey, 'add a key version for new writes; existing objects stay readable'],
  ['rewrap', RewrapSseKey, "wrap every version with the newest version of Vault's key"],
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
  registerSseKeyCommands(program, context);
}

function registerSseKeyCommands(program: Command, context: CommandContext): void {
  const print = (key: SseKeyJson): void => printResult(context, key, formatSseKey(key));
  const status = async (): Promise<void> => print(await new NodeClient(context).call(GetSseKey, {}));
  const group = program.command('sse-key').description('manage the encryption key that Vault can hold').action(status);
  const addChange = (verb: string, description: string): Command =>
    group.command(verb).description(description).option('--force', 'skip the versions that cannot be unwrapped', false);
  group.command('status').description('show what holds the key, and check each version').action(status);
  addChange('move', 'move the key to Vault, or back under the cluster secret')
    .addArgument(new Argument('<holder>').choices(SSE_KEY_HOLDERS))
    .action(async (holder: SseKeyJson['holder'], { force }: { force: boolean }) =>
      print(await new NodeClient(context).call(MoveSseKey, { body: { holder, force } })),
    );
  for (const [verb, operation, description] of SSE_KEY_CHANGES)
    addChange(verb, description).action(async ({ force }: { force: boolean }) =>
      print(await new NodeClient(context).call(operation, { body: { force } })),
    );
}

function formatSseKey({ holder, versions, warnings }: SseKeyJson): string[] {
  const rows = versions.map(({ id, created, current, vaultKey, problem }) => [
    id,
    created,
    vaultKey === null ? 'cluster secret' : `Vault ${vaultKey}`,
    [current ? 'current' : 'previous', ...(problem === null ? [] : [problem])].join('. '),
  ]);
  return [
    `Holder: ${holder === 'vault' ? 'Vault' : 'the cluster secret'}`,
    ...(rows.length === 0 ? [] : formatTable([['VERSION', 'CREATED', 'WRAPPED BY', 'STATE'], ...rows])),
    ...warnings.map((warning) => `Warning: ${warning}`),
  ];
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
