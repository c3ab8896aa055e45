/** dht user and dht key: who may do what. For whoever has the root key. */
import type { CommandContext, CommandFlags } from './command-context.ts';
import { CommandFailure, EXIT, messageOf, usageFailure, type ExitCode } from './exit-code.ts';
import { NodeClient } from './node-client.ts';
import { noteLine, printable } from './progress-bar.ts';

interface GrantJson {
  readonly resource: string;
  readonly rights: readonly string[];
}

interface UserJson {
  readonly name: string;
  readonly grants: readonly GrantJson[];
  readonly mayCreateBuckets: boolean;
  readonly roles: readonly string[];
}

interface KeyJson {
  readonly accessKey: string;
  readonly user: string;
  readonly created: string;
  readonly expires: string | null;
  readonly lastUsed: string | null;
}

export const USER_FLAGS: CommandFlags = { values: ['role'], switches: ['create-buckets'] };
export const KEY_FLAGS: CommandFlags = { values: ['expires', 'key-file'] };

const RIGHTS = ['list', 'read', 'write', 'delete', 'administer', 'backup'];
const KEY_FILE_BYTES_MAX = 4096;

export async function user(context: CommandContext): Promise<ExitCode> {
  const { args } = context;
  const [action, name, bucket, rights, more] = args.positionals;
  const client = new NodeClient(context);
  if (action === undefined || action === 'list') return await listUsers(context, client);
  if (name === undefined) throw usageFailure(`dht user ${action} needs a NAME`);
  const path = `/v1/users/${encodeURIComponent(name)}`;
  switch (action) {
    case 'add': {
      if (bucket !== undefined) throw usageFailure('dht user add takes one NAME');
      const created: unknown = {
        mode: 'create',
        mayCreateBuckets: args.has('create-buckets'),
        roles: args.values('role'),
      };
      await client.manage('PUT', path, created);
      // A user without a key could do nothing.
      return await showKey(context, parse(await client.manage('POST', `${path}/keys`, {})));
    }
    case 'grant': {
      if (bucket === undefined || rights === undefined || more !== undefined)
        throw usageFailure(
          'dht user grant needs NAME BUCKET[/PREFIX] RIGHTS, as in: dht user grant anna photos read,list',
        );
      const given = rights.split(',');
      const wrong = given.find((right) => !RIGHTS.includes(right));
      if (wrong !== undefined) throw usageFailure(`"${wrong}" is no right; there are ${RIGHTS.join(', ')}`);
      const resource = resourceOf(bucket);
      const code = await changeGrants(client, name, (grants) => [...grants, { resource, rights: given }]);
      const [place = ''] = resource.split('/', 1);
      if (place !== '' && !(await bucketsOf(client)).includes(place))
        noteLine(
          context.deps.terminal,
          `there is no bucket ${place}: the rights count once there is one. ` +
            `If it is misspelt: dht user revoke ${name} ${bucket}`,
        );
      else if (place !== '' && given.includes('backup') && !(await isVersioned(client, place)))
        noteLine(context.deps.terminal, `backup is read-only until you enable versioning on bucket ${place}`);
      return code;
    }
    case 'revoke': {
      if (bucket === undefined || rights !== undefined)
        throw usageFailure('dht user revoke needs NAME BUCKET[/PREFIX]');
      return await changeGrants(client, name, (others, present) => {
        if (others.length < present.length) return others;
        throw new CommandFailure(EXIT.ABSENT, `${name} was given nothing for ${bucket}; dht user list shows what`);
      });
    }
    case 'remove':
      await client.manage('DELETE', path);
      return EXIT.OK;
    default:
      throw usageFailure(`dht user has no "${action}"; it has list, add, grant, revoke and remove`);
  }

  async function changeGrants(
    of: NodeClient,
    userName: string,
    change: (others: readonly GrantJson[], present: readonly GrantJson[]) => readonly GrantJson[],
  ): Promise<ExitCode> {
    const present = (await usersOf(of)).find((one) => one.name === userName);
    if (present === undefined) throw new CommandFailure(EXIT.ABSENT, `there is no user ${userName}`);
    const others = present.grants.filter(({ resource }) => resource !== resourceOf(bucket ?? ''));
    await of.manage('PUT', path, { ...present, grants: change(others, present.grants) });
    return EXIT.OK;
  }
}

/** A bucket's name stands for everything in it; "*" for all buckets. */
function resourceOf(text: string): string {
  if (text === '*') return '';
  return text.includes('/') ? text : `${text}/`;
}

async function usersOf(client: NodeClient): Promise<readonly UserJson[]> {
  return parse<{ readonly users: readonly UserJson[] }>(await client.manage('GET', '/v1/users')).users;
}

async function listUsers({ args, deps }: CommandContext, client: NodeClient): Promise<ExitCode> {
  const users = await usersOf(client);
  if (args.isJson) deps.terminal.print(`${JSON.stringify(users)}\n`);
  else
    for (const { name, grants, mayCreateBuckets, roles } of users) {
      const may = [
        ...roles.map((role) => `role ${role}`),
        ...(mayCreateBuckets ? ['creates buckets'] : []),
        ...grants.map(({ resource, rights }) => `${resource === '' ? '*' : resource}: ${rights.join(',')}`),
      ];
      deps.terminal.print(`${printable(name)}  ${printable(may.join('; ')) || 'may do nothing yet'}\n`);
    }
  return EXIT.OK;
}

export async function key(context: CommandContext): Promise<ExitCode> {
  const { args, deps } = context;
  const [action, name, more] = args.positionals;
  if (more !== undefined) throw usageFailure(`dht key ${action ?? ''} takes one argument`);
  const client = new NodeClient(context);
  if (action === undefined || action === 'list') {
    const { keys } = parse<{ readonly keys: readonly KeyJson[] }>(await client.manage('GET', '/v1/keys'));
    const shown = keys.filter((one) => name === undefined || one.user === name);
    if (args.isJson) deps.terminal.print(`${JSON.stringify(shown)}\n`);
    else
      for (const { accessKey, user: owner, expires, lastUsed } of shown)
        deps.terminal.print(
          `${accessKey}  ${owner}  ${lastUsed === null ? 'never used' : `last used ${lastUsed}`}` +
            `${expires === null ? '' : `, until ${expires}`}\n`,
        );
    return EXIT.OK;
  }
  if (name === undefined)
    throw usageFailure(`dht key ${action} needs ${action === 'add' ? 'a USER' : 'an ACCESS_KEY'}`);
  if (action === 'remove') {
    await client.manage('DELETE', `/v1/keys/${encodeURIComponent(name)}`);
    return EXIT.OK;
  }
  if (action !== 'add') throw usageFailure(`dht key has no "${action}"; it has list, add and remove`);
  const expires = args.value('expires');
  const given = await givenKey(context);
  const body = { ...given, ...(expires !== null && { expires }) };
  return await showKey(context, parse(await client.manage('POST', `/v1/users/${encodeURIComponent(name)}/keys`, body)));
}

/** One that exists elsewhere, out of a file with KEY:SECRET: what stands on a command line can be seen by others. */
async function givenKey({ args, deps }: CommandContext): Promise<Readonly<Record<string, string>>> {
  const file = args.value('key-file');
  if (file === null) return {};
  const bytes = await deps.files.read(file, KEY_FILE_BYTES_MAX).catch((error: unknown) => {
    throw new CommandFailure(EXIT.USAGE, `--key-file can't be read: ${messageOf(error)}`);
  });
  const [, accessKey, secretKey] = /^\s*([^\s:]+):(\S+)\s*$/.exec(bytes.toString('utf8')) ?? [];
  if (accessKey === undefined || secretKey === undefined)
    throw usageFailure('--key-file has to be ACCESS_KEY:SECRET_KEY');
  return { accessKey, secretKey };
}

function showKey(
  { args, deps }: CommandContext,
  made: { readonly user: string; readonly accessKey: string; readonly secretKey: string },
): Promise<ExitCode> {
  // An imported secret is already in use, and this output often ends up in a deployment log.
  const secret =
    args.value('key-file') === null ? `secret key  ${made.secretKey}\nThe secret is not shown again.\n` : '';
  deps.terminal.print(args.isJson ? `${JSON.stringify(made)}\n` : `access key  ${made.accessKey}\n${secret}`);
  return Promise.resolve(EXIT.OK);
}

export async function bucketsOf(client: NodeClient): Promise<readonly string[]> {
  const { body } = await client.manage('GET', '/');
  // Names of buckets have no character that XML would write in another way.
  return [...body.toString('utf8').matchAll(/<Name>([^<]*)<\/Name>/g)].map(([, found = '']) => found);
}

async function isVersioned(client: NodeClient, bucket: string): Promise<boolean> {
  const { body } = await client.manage('GET', `/${bucket}?versioning`);
  return body.includes('<Status>Enabled</Status>');
}

export function parse<T>({ body }: { readonly body: Buffer }): T {
  return JSON.parse(body.toString('utf8')) as T;
}
