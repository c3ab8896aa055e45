/** `dht user` and `dht key`: manage users, grants and access keys. */
import type { Command } from 'commander';
import * as z from 'zod';
import type { GrantJson } from '../../../common/domain/http/identity-types.ts';
import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import { describeIneffectiveGrants, toGrantResource } from '../../../common/domain/identity/grant-resource.ts';
import { MAX_LIST_PAGE_SIZE } from '../../../common/domain/limits.ts';
import { ListBuckets } from '../../../common/operations/buckets.ts';
import {
  CreateAccessKey,
  DeleteAccessKey,
  DeleteUser,
  DeleteUserAccessKeys,
  GetUser,
  ListAccessKeys,
  ListUsers,
  PutUser,
  UpdateAccessKey,
  UpdateUser,
} from '../../../common/operations/identities.ts';
import type { Input } from '../../../common/operations/operation.ts';
import { fetchBucketNames } from '../buckets/bucket-command.ts';
import { ignoreStatus } from '../../../common/s3-client/s3-error.ts';
import type { CommandContext } from '../command-context.ts';
import { resolveGatewayCredentials } from '../connection/connection-settings.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { formatShellCommand } from '../../../common/domain/formatting/shell-command.ts';
import { CommandFailure, createUsageError } from '../command-failure.ts';
import { printLostRecords } from '../recovery/lost-commands.ts';
import { NodeClient } from '../connection/node-client.ts';
import { collectValues, restrictOptions } from '../option-parsers.ts';
import { printNotice, printResult } from '../output.ts';
import { change, readPolicyFile, registerSwitches } from './policy-commands.ts';
import { registerTrustCommands } from './trust-commands.ts';
import { parsePrefix, S3_SCHEME } from '../objects/s3-uri.ts';
import { readTextFile } from '../input-files.ts';

const PERMISSIONS = ['list', 'read', 'write', 'delete', 'administer', 'backup'];
const MAX_KEY_FILE_BYTES = 4096;
/** One of the concurrent commands for a user succeeds in each round. */
const MAX_GRANT_ATTEMPTS = 32;

interface NewKeyFlags {
  readonly expires?: string;
  readonly keyFile?: string;
  readonly policyFile?: string;
  readonly name?: string;
  readonly description?: string;
}

export function registerUserCommands(program: Command, context: CommandContext): void {
  const list = (): Promise<void> => listUsers(context);
  // Options are declared on the parent command so that they are accepted before and after the subcommand.
  const user = program
    .command('user')
    .description('manage users and their permissions')
    .option('--create-buckets', '(add only) allow the user to create and own buckets')
    .option('--no-key', '(add only) create no access key, for a user that only OIDC subjects act as')
    .option('--role <role>', '(add only) viewer, operator or admin; repeatable', collectValues)
    .action(list);
  restrictOptions(user, { add: ['--create-buckets', '--no-key', '--role'] });
  user.command('list').description('list users with their roles, grants, policies and groups').action(list);
  user
    .command('add <name>')
    .description('create a user and its first access key')
    .option('--policy <name>', 'attach a policy; repeatable', collectValues)
    .option('--group <name>', 'join a group; repeatable', collectValues)
    .action(async (name: string, { policy, group }: { policy?: string[]; group?: string[] }) => {
      const flags = user.opts<{ createBuckets?: boolean; key: boolean; role?: readonly string[] }>();
      const body = {
        mode: 'create' as const,
        policies: policy,
        groups: group,
        mayCreateBuckets: flags.createBuckets ?? false,
        roles: flags.role ?? [],
      };
      await new NodeClient(context).callFor(z.unknown(), PutUser, { targetUser: name, body });
      if (flags.key) await addKey(context, name, {});
    });
  user
    .command('grant <name> <resource> <permissions>')
    .description(`set permissions (${PERMISSIONS.join(',')}) on BUCKET, BUCKET/PREFIX or "*"`)
    .action((name: string, target: string, permissions: string) =>
      grantPermissions(context, name, parsePrefix(target), permissions.split(',')),
    );
  user
    .command('revoke <name> <resource>')
    .description('remove the grant on BUCKET, BUCKET/PREFIX or "*"')
    .action((name: string, target: string) => revokeGrant(context, name, target));
  registerSwitches(user, '<name>', 'a user, with all of its access keys and sessions', (targetUser, body) =>
    change(context, UpdateUser, { targetUser, body }),
  );
  registerTrustCommands(user, context);
  user
    .command('remove <name>')
    .description('delete a user and its access keys')
    .action((name: string) => removeUser(context, name));
}

export function registerKeyCommands(program: Command, context: CommandContext): void {
  const update = (targetAccessKeyId: string, body: Input<typeof UpdateAccessKey>['body']): Promise<void> =>
    change(context, UpdateAccessKey, { targetAccessKeyId, body });
  const key = program
    .command('key')
    .description('manage access keys')
    .option('--expires <time>', '(add only) expiration time, such as 2027-01-31T00:00:00Z')
    .option('--key-file <file>', '(add only) import an existing key from a file containing ACCESS_KEY:SECRET_KEY')
    .action(() => listKeys(context, undefined));
  restrictOptions(key, { add: ['--expires', '--key-file'] });
  key
    .command('list [user]')
    .description('list access keys and when they were last used')
    .action((user: string | undefined) => listKeys(context, user));
  key
    .command('add <user>')
    .description('create or import an access key')
    .option('--policy-file <file>', "limit the key to what this policy allows, within the user's permissions")
    .option('--name <name>', 'a label for the key')
    .option('--description <text>', 'what the key is for')
    .action((user: string, flags: NewKeyFlags) => addKey(context, user, { ...key.opts<NewKeyFlags>(), ...flags }));
  key
    .command('set-policy <access-key> <file>')
    .description('replace the inline policy that limits an access key')
    .action(async (accessKey: string, file: string) =>
      update(accessKey, { policy: await readPolicyFile(context, file) }),
    );
  key
    .command('remove-policy <access-key>')
    .description("remove the inline policy, which gives the key all of its user's permissions")
    .action((accessKey: string) => update(accessKey, { policy: null }));
  registerSwitches(key, '<access-key>', 'an access key and its sessions', update);
  key
    .command('remove <access-key>')
    .description('revoke an access key; takes effect on all nodes within seconds')
    .action((targetAccessKeyId: string) => new NodeClient(context).call(DeleteAccessKey, { targetAccessKeyId }));
  key
    .command('remove-all <user>')
    .description('revoke all access keys and sessions of a single sign-on user (corp:ann) or provider (corp:*)')
    .action((targetUser: string) => new NodeClient(context).call(DeleteUserAccessKeys, { targetUser }));
}

async function listUsers(context: CommandContext): Promise<void> {
  const pages = await new NodeClient(context).listPages(ListUsers, MAX_LIST_PAGE_SIZE);
  printLostRecords(context, pages);
  const users = pages.flatMap((page) => page.users);
  const lines = users.map(
    ({ name, grants, mayCreateBuckets, roles, policies, groups, isDisabled, webIdentities = [] }) => {
      const permissions = [
        ...(isDisabled ? ['disabled'] : []),
        ...roles.map((role) => `role ${role}`),
        ...(mayCreateBuckets ? ['can create buckets'] : []),
        ...policies.map((policy) => `policy ${policy}`),
        ...groups.map((group) => `group ${group}`),
        ...grants.map(({ resource, permissions }) => `${resource || '*'}: ${permissions.join(',')}`),
        ...webIdentities.map(({ provider, subject }) => `trusts ${provider} ${subject}`),
      ];
      return `${name}  ${permissions.join('; ') || 'no permissions'}`;
    },
  );
  printResult(context, users, lines);
  for (const { name, grants } of users)
    for (const problem of describeIneffectiveGrants(grants))
      printNotice(context.deps.terminal, `user ${name}: ${problem}`);
}

async function removeUser(context: CommandContext, name: string): Promise<void> {
  const client = new NodeClient(context);
  const { id } = await client.call(GetUser, { targetUser: name });
  await client.call(DeleteUser, { targetUser: name });
  // Listed after the deletion, so that a slow or failed listing cannot delay the revocation of access.
  try {
    const { buckets } = await client.call(ListBuckets);
    const owned = buckets.filter(({ owner }) => owner === id).map((bucket) => bucket.name);
    if (owned.length === 0) return;
    printNotice(
      context.deps.terminal,
      `deleted ${name}, who still owns these buckets: ${owned.join(', ')}. ` +
        'To assign a new owner: dht bucket transfer BUCKET USER',
    );
  } catch (error) {
    const reason = getErrorMessage(error);
    printNotice(context.deps.terminal, `deleted ${name}, but could not check for buckets that it owns: ${reason}`);
  }
}

async function grantPermissions(
  context: CommandContext,
  user: string,
  target: string,
  permissions: string[],
): Promise<void> {
  const invalid = permissions.find((permission) => !PERMISSIONS.includes(permission));
  if (invalid !== undefined)
    throw createUsageError(`invalid permission "${invalid}"; expected ${PERMISSIONS.join(', ')}`);
  const client = new NodeClient(context);
  const resource = toGrantResource(target);
  await updateGrants(client, user, (grants) => [...omitGrant(grants, resource), { resource, permissions }]);
  const [bucket = ''] = resource.split('/', 1);
  if (bucket === '') return;
  if (!(await fetchBucketNames(client)).includes(bucket))
    printNotice(
      context.deps.terminal,
      `bucket ${bucket} does not exist; the grant applies once it is created. ` +
        `To undo: dht user revoke ${formatShellCommand([user, target])}`,
    );
  else if (permissions.includes('backup') && !(await isVersioned(client, bucket)))
    printNotice(context.deps.terminal, `backup is read-only until you enable versioning on bucket ${bucket}`);
}

/** A grant that is stored exactly as typed comes first, because no other argument can name it. */
async function revokeGrant(context: CommandContext, user: string, target: string): Promise<void> {
  let resource: string | undefined;
  const remaining = await updateGrants(new NodeClient(context), user, (grants) => {
    const has = (wanted: string): boolean => grants.some((grant) => grant.resource === wanted);
    // Chosen once, so that a concurrent revocation cannot redirect this one to another grant.
    if (resource === undefined) {
      resource = target !== '' && has(target) ? target : toGrantResource(parsePrefix(target));
      if (!has(resource))
        throw new CommandFailure(EXIT.ABSENT, `user ${user} has no grant on ${target}; see "dht user list"`);
    }
    return omitGrant(grants, resource);
  });
  const similar = toGrantResource(target.startsWith(S3_SCHEME) ? target.slice(S3_SCHEME.length) : target);
  if (remaining.some((grant) => grant.resource === similar))
    printNotice(context.deps.terminal, `user ${user} still has a grant on ${similar || 'all buckets'}`);
}

function omitGrant(grants: readonly GrantJson[], resource: string): GrantJson[] {
  return grants.filter((grant) => grant.resource !== resource);
}

/** Returns the new grants. Calls `update` again if the user is changed concurrently. */
async function updateGrants(
  client: NodeClient,
  userName: string,
  update: (grants: readonly GrantJson[]) => GrantJson[],
): Promise<GrantJson[]> {
  for (let attempt = 1; ; attempt++) {
    const user = await client.call(GetUser, { targetUser: userName });
    const grants = update(user.grants);
    const { mayCreateBuckets, roles, version } = user;
    try {
      await client.callFor(z.unknown(), PutUser, {
        targetUser: userName,
        body: { grants, mayCreateBuckets, roles, version },
      });
      return grants;
    } catch (error) {
      const isConflict = error instanceof CommandFailure && error.code === 'DHT_ERR_CONFLICT';
      if (!isConflict || attempt === MAX_GRANT_ATTEMPTS) throw error;
    }
  }
}

async function isVersioned(client: NodeClient, bucket: string): Promise<boolean> {
  const { body } = await client.callS3('GET', `/${bucket}?versioning`);
  return body.includes('<Status>Enabled</Status>');
}

async function listKeys(context: CommandContext, owner: string | undefined): Promise<void> {
  const client = new NodeClient(context);
  const pages =
    owner === undefined
      ? await client.listPages(ListAccessKeys, MAX_LIST_PAGE_SIZE)
      : [await client.call(ListAccessKeys, { user: owner })];
  printLostRecords(context, pages);
  const keys = pages.flatMap((page) => page.keys);
  // A mistyped name must not pass as a user without keys. Single sign-on users have no record to check.
  if (keys.length === 0 && owner?.includes(':') === false)
    await client.call(GetUser, { targetUser: owner }).catch(ignoreStatus(403));
  const lines = keys.map(({ accessKey, user, expires, lastUsed, isDisabled, policy, name }) => {
    const usage = lastUsed === null ? 'never used' : `last used ${lastUsed}`;
    const notes = [usage, expires && `expires ${expires}`, policy && 'inline policy', isDisabled && 'disabled', name];
    return `${accessKey}  ${user}  ${notes.filter(Boolean).join(', ')}`;
  });
  printResult(context, keys, lines);
}

async function addKey(context: CommandContext, user: string, flags: NewKeyFlags): Promise<void> {
  const { expires, keyFile, policyFile, name, description } = flags;
  const policy = policyFile === undefined ? undefined : await readPolicyFile(context, policyFile);
  const imported = keyFile === undefined ? null : await readKeyFile(context, keyFile);
  const body = { ...imported, expires, policy, name, description };
  const key = await new NodeClient(context).call(CreateAccessKey, { targetUser: user, body });
  // Do not print an imported secret: it is already in use, and this output often ends up in a deployment log.
  const secretLines = imported === null ? [`secret key  ${key.secretKey}`, 'The secret is not shown again.'] : [];
  const expiryLines = key.expires === undefined ? [] : [`expires     ${key.expires}`];
  printResult(context, key, [`access key  ${key.accessKey}`, ...expiryLines, ...secretLines]);
  // Only an open node accepts this request without credentials.
  if ((await resolveGatewayCredentials(context)) === null)
    printNotice(
      context.deps.terminal,
      'the first access key enables authentication in "dht dev", but a node with only --anonymous stays open until ' +
        'you restart it without that flag. To use this key, set ' +
        `DHT_TOKEN=ACCESS_KEY:SECRET_KEY. Unless ${user} has the admin role, restart a node (or "dht dev") with ` +
        'DHT_ROOT_ACCESS_KEY and DHT_ROOT_SECRET_KEY set to administer the cluster.',
    );
}

/** Keys are imported from a file because command-line arguments are visible to other local users. */
export async function readKeyFile(
  context: CommandContext,
  path: string,
): Promise<{ accessKey: string; secretKey: string }> {
  const text = await readTextFile(context, { path, maxBytes: MAX_KEY_FILE_BYTES, source: '--key-file' });
  const [, accessKey, secretKey] = /^\s*([^\s:]+):(\S+)\s*$/.exec(text) ?? [];
  if (accessKey === undefined || secretKey === undefined)
    throw createUsageError('--key-file must contain ACCESS_KEY:SECRET_KEY');
  return { accessKey, secretKey };
}
