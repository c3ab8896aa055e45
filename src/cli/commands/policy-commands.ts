/** `dht policy` and `dht group`: manage identity policies and groups. */
import type { Command } from 'commander';
import { z } from 'zod';
import { groupDetailsSchema, groupListSchema, policyListSchema, policySchema } from '../../common/domain/api-types.ts';
import type { CommandContext } from './command-context.ts';
import { CommandFailure, createUsageError, EXIT, getErrorMessage } from './exit-code.ts';
import { NodeClient } from './node-client.ts';
import { collectValues } from './option-parsers.ts';
import { formatTable, printResult } from './output.ts';

type Collection = 'users' | 'groups' | 'policies' | 'keys';

/** Above the server's limit, so that the server reports it. */
const MAX_POLICY_FILE_BYTES = 30 * 1024;
const DRY_RUN = ['--dry-run', 'only check that it can be deleted'] as const;

export function registerPolicyCommands(program: Command, context: CommandContext): void {
  const list = (): Promise<void> => listPolicies(context);
  const policy = program.command('policy').description('manage the policies of users and groups').action(list);
  policy.command('list').description('list the built-in and stored policies').action(list);
  policy
    .command('show <name>')
    .description('print the JSON of a policy')
    .action((name: string) => showPolicy(context, name));
  policy
    .command('add <name> <file>')
    .description('create a policy from a JSON file in IAM format')
    .option('--replace', 'replace the policy if it exists')
    .action(async (name: string, file: string, { replace }: { replace?: boolean }) => {
      const body = { document: await readPolicyFile(context, file), ...(replace !== true && { mode: 'create' }) };
      await send(context, 'PUT', 'policies', name, body);
    });
  for (const verb of ['attach', 'detach'] as const)
    policy
      .command(`${verb} <names...>`)
      .description(verb === 'attach' ? 'attach policies to a user or group' : 'detach policies from a user or group')
      .option('--user <name>', 'the user')
      .option('--group <name>', 'the group')
      .action((names: string[], holder: { user?: string; group?: string }) =>
        changeHolder(context, verb, names, holder),
      );
  policy
    .command('remove <name>')
    .description('delete a policy that is not attached')
    .option(...DRY_RUN)
    .action((name: string, { dryRun }: { dryRun?: boolean }) => remove(context, 'policies', name, dryRun === true));
}

export function registerGroupCommands(program: Command, context: CommandContext): void {
  const list = (): Promise<void> => listGroups(context);
  const group = program.command('group').description('manage groups of users').action(list);
  group.command('list').description('list groups with their policies').action(list);
  group
    .command('show <name>')
    .description('print the policies and members of a group')
    .action((name: string) => showGroup(context, name));
  group
    .command('add <name>')
    .description('create a group')
    .option('--policy <name>', 'attach a policy; repeatable', collectValues)
    .action((name: string, { policy }: { policy?: string[] }) =>
      send(context, 'PUT', 'groups', name, { mode: 'create', policies: policy }),
    );
  group
    .command('add-member <name> <user>')
    .description('add a user to a group')
    .action((name: string, user: string) => send(context, 'PATCH', 'users', user, { join: [name] }));
  group
    .command('remove-member <name> <user>')
    .description('remove a user from a group')
    .action((name: string, user: string) => removeNames(context, ['users', user], 'groups', [name]));
  registerSwitches(group, context, 'groups', 'a group; a disabled group allows nothing, but still denies');
  group
    .command('remove <name>')
    .description('delete a group that has no members')
    .option(...DRY_RUN)
    .action((name: string, { dryRun }: { dryRun?: boolean }) => remove(context, 'groups', name, dryRun === true));
}

/** Adds the subcommands `enable` and `disable`. */
export function registerSwitches(parent: Command, context: CommandContext, collection: Collection, what: string): void {
  for (const verb of ['enable', 'disable'])
    parent
      .command(`${verb} <${collection === 'keys' ? 'access-key' : 'name'}>`)
      .description(`${verb} ${what}`)
      .action((name: string) => send(context, 'PATCH', collection, name, { isDisabled: verb === 'disable' }));
}

export async function readPolicyFile({ deps }: CommandContext, file: string): Promise<string> {
  const bytes = await deps.files.read(file, MAX_POLICY_FILE_BYTES).catch((error: unknown) => {
    throw new CommandFailure(EXIT.USAGE, `cannot read the policy file: ${getErrorMessage(error)}`);
  });
  return bytes.toString('utf8');
}

/** Sends a change. With `--json`, prints the changed record. */
export async function send(
  context: CommandContext,
  method: 'PUT' | 'PATCH',
  collection: Collection,
  name: string,
  body: object,
): Promise<void> {
  const record = await new NodeClient(context).callGatewayJson(z.unknown(), method, toPath(collection, name), body);
  printResult(context, record, []);
}

function toPath(collection: Collection, name: string): string {
  return `/v1/${collection}/${encodeURIComponent(name)}`;
}

async function listPolicies(context: CommandContext): Promise<void> {
  const pages = await new NodeClient(context).getGatewayPages(policyListSchema, '/v1/policies');
  const policies = pages.flatMap((page) => page.policies);
  const rows = policies.map(({ name, isBuiltIn, managedBy }) => [
    name,
    isBuiltIn ? 'built-in' : managedBy === null ? '' : 'declared',
  ]);
  printResult(context, policies, formatTable(rows));
}

async function showPolicy(context: CommandContext, name: string): Promise<void> {
  const policy = await new NodeClient(context).callGatewayJson(policySchema, 'GET', toPath('policies', name));
  printResult(context, policy, JSON.stringify(JSON.parse(policy.document), null, 2).split('\n'));
}

async function changeHolder(
  context: CommandContext,
  verb: 'attach' | 'detach',
  names: readonly string[],
  { user, group }: { readonly user?: string; readonly group?: string },
): Promise<void> {
  const name = user ?? group;
  if (name === undefined || (user !== undefined && group !== undefined))
    throw createUsageError('specify either --user or --group');
  const collection = user === undefined ? 'groups' : 'users';
  if (verb === 'attach') await send(context, 'PATCH', collection, name, { attach: names });
  else await removeNames(context, [collection, name], 'policies', names);
}

/** The API ignores a name that is not listed. That would hide a typing error and leave the permissions in place. */
async function removeNames(
  context: CommandContext,
  [collection, holder]: readonly [Collection, string],
  field: 'policies' | 'groups',
  names: readonly string[],
): Promise<void> {
  const schema = z.object({ [field]: z.array(z.string()) });
  const record = await new NodeClient(context).callGatewayJson(schema, 'GET', toPath(collection, holder));
  const missing = names.find((name) => record[field]?.includes(name) !== true);
  if (missing !== undefined) throw new CommandFailure(EXIT.ABSENT, `${missing} is not among the ${field} of ${holder}`);
  await send(context, 'PATCH', collection, holder, { [field === 'policies' ? 'detach' : 'leave']: names });
}

async function listGroups(context: CommandContext): Promise<void> {
  const pages = await new NodeClient(context).getGatewayPages(groupListSchema, '/v1/groups');
  const groups = pages.flatMap((page) => page.groups);
  const rows = groups.map(({ name, policies, isDisabled }) => [
    name,
    policies.join(',') || 'no policies',
    isDisabled ? 'disabled' : '',
  ]);
  printResult(context, groups, formatTable(rows));
}

async function showGroup(context: CommandContext, name: string): Promise<void> {
  const group = await new NodeClient(context).callGatewayJson(groupDetailsSchema, 'GET', toPath('groups', name));
  const rows = [
    ['status', group.isDisabled ? 'disabled' : 'enabled'],
    ['policies', group.policies.join(', ') || 'none'],
    ['members', group.members.join(', ') || 'none'],
  ];
  printResult(context, group, formatTable(rows));
}

async function remove(context: CommandContext, collection: Collection, name: string, dryRun: boolean): Promise<void> {
  const client = new NodeClient(context);
  // Deleting a missing record succeeds, which would hide a typing error.
  await client.callGateway('GET', toPath(collection, name));
  await client.callGateway('DELETE', `${toPath(collection, name)}?dryRun=${dryRun}`);
  printResult(context, { name, isDeleted: !dryRun }, dryRun ? [`would delete ${name}`] : []);
}
