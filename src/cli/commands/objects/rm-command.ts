/** `dht rm`: deletes objects by key or by prefix. Deleting a missing object is not an error. */
import type { Command } from 'commander';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { quoteArgument } from '../../../common/domain/formatting/shell-command.ts';
import { ignoreStatus } from '../../../common/s3-client/s3-error.ts';
import { runBatch } from './batch.ts';
import { fetchBucketNames } from '../buckets/bucket-command.ts';
import type { CommandContext } from '../command-context.ts';
import { CommandFailure, createUsageError, ReportedFailure } from '../command-failure.ts';
import { NodeClient } from '../connection/node-client.ts';
import { printResult } from '../output.ts';
import { parseObjectArgument, parseS3Uri, rejectDotSegments, S3_SCHEME, toDirectoryPrefix } from './s3-uri.ts';

export function registerRmCommand(program: Command, context: CommandContext): void {
  program
    .command('rm [keys...]')
    .description('delete objects, each named s3://BUCKET/KEY')
    .option('-r, --recursive', 'delete all objects under s3://BUCKET[/PREFIX]')
    .option('--all', 'with -r, allow a BUCKET/PREFIX that ends within a name, or a prefix in the built-in bucket')
    .action(async (keys: string[], { recursive, all = false }: { recursive?: boolean; all?: boolean }) => {
      if (recursive) return await removeByPrefix(context, keys, all);
      if (all) throw createUsageError('--all requires -r');
      if (keys.length === 0) throw createUsageError("missing required argument 'keys'");
      await removeObjects(context, keys);
    });
}

async function removeObjects(context: CommandContext, keys: readonly string[]): Promise<void> {
  const client = new NodeClient(context);
  const names = keys.map(parseObjectArgument);
  for (const name of names) rejectDotSegments(name);
  await client.requireBuckets(names);
  await runBatch(context.deps.terminal, { items: names, getName: String, concurrency: 1 }, async (name) => {
    const removed = await client.remove(name);
    const folder = toDirectoryPrefix(name);
    if (!removed && (await findFirstName(client, folder)) !== null) {
      const command = `dht rm -r ${quoteArgument(S3_SCHEME + folder)}`;
      throw new CommandFailure(EXIT.ERROR, `${name} is not an object; to delete everything under it, run: ${command}`);
    }
    printRemoval(context, name, removed);
  });
}

interface Selection {
  readonly prefix: string;
  /** Excludes the names that have a bucket part. */
  readonly isBuiltIn: boolean;
  /** The argument's name, if the prefix adds a slash to it. */
  readonly name?: string;
}

/** Selects objects of one bucket. The prefix ends with a slash by default, because "a" would also match "a-old/". */
async function resolveSelection(
  client: NodeClient,
  [prefix = '', ...extra]: readonly string[],
  allowAny: boolean,
): Promise<Selection> {
  if (extra.length > 0) throw createUsageError('-r accepts only one prefix');
  const uri = parseS3Uri(prefix);
  if (uri !== null) {
    if (allowAny) throw createUsageError('--all does not apply to s3://; omit --all');
    await client.requireBucket(uri.bucket);
    return {
      prefix: toDirectoryPrefix(uri.name),
      isBuiltIn: false,
      ...(!uri.name.endsWith('/') && { name: uri.name }),
    };
  }
  if (prefix === '' || prefix.startsWith('/'))
    throw createUsageError('-r requires a bucket: dht rm -r s3://BUCKET[/PREFIX]');
  const isBuiltIn = !prefix.includes('/');
  const buckets = isBuiltIn ? await fetchBucketNames(client).catch(ignoreStatus(...(allowAny ? [] : [403]))) : null;
  const advice = suggestSelection(prefix, buckets);
  if (!allowAny && !prefix.endsWith('/'))
    throw createUsageError(`prefix "${prefix}" does not end with a slash; ${advice}`);
  if (buckets?.some((bucket) => bucket.startsWith(prefix)))
    throw createUsageError(`--all does not select buckets by prefix, so omit it; ${advice}`);
  return { prefix, isBuiltIn };
}

/** @param buckets - Null if the prefix has a bucket part, or the user may not list buckets. */
function suggestSelection(prefix: string, buckets: readonly string[] | null): string {
  if (buckets === null || buckets.includes(prefix))
    return `to delete everything under "${prefix}/", write ${quoteArgument(S3_SCHEME + prefix)}`;
  const advice = buckets.some((bucket) => bucket.startsWith(prefix))
    ? 'give the whole name in dht rm -r s3://BUCKET, or each key of the built-in bucket in dht rm KEY...'
    : `to delete every key in the built-in bucket that begins with it, run: dht rm -r --all ${quoteArgument(prefix)}`;
  return `there is no bucket "${prefix}"; ${advice}`;
}

async function removeByPrefix(context: CommandContext, args: readonly string[], allowAny: boolean): Promise<void> {
  const client = new NodeClient(context);
  const { prefix, isBuiltIn, name } = await resolveSelection(client, args, allowAny);
  let removedCount = 0;
  async function* listKeys(): AsyncGenerator<string> {
    for await (const { objects } of client.list(prefix, isBuiltIn ? '/' : undefined))
      yield* objects.map((object) => object.name);
  }
  try {
    await runBatch(context.deps.terminal, { items: listKeys(), getName: String }, async (key) => {
      // A usage error would stop the batch.
      rejectDotSegments(key, EXIT.ERROR);
      const removed = await client.remove(key);
      printRemoval(context, key, removed);
      if (removed) removedCount += 1;
    });
  } finally {
    printResult(context, { prefix, removedCount }, [`${removedCount} object${removedCount === 1 ? '' : 's'} removed`]);
  }
  if (removedCount > 0 || isBuiltIn) return;
  await client.requireBucket(prefix.slice(0, prefix.indexOf('/')));
  if (name !== undefined && (await findFirstName(client, name)) === name) {
    const command = `dht rm ${quoteArgument(S3_SCHEME + name)}`;
    throw new ReportedFailure(EXIT.ERROR, `${name} is an object, not a folder; to delete it, run: ${command}`);
  }
}

/** Null if no object has this prefix, or the user may not list it. A key precedes all that extend it. */
async function findFirstName(client: NodeClient, prefix: string): Promise<string | null> {
  try {
    for await (const { objects } of client.list(prefix)) if (objects[0] !== undefined) return objects[0].name;
    return null;
  } catch (error) {
    // 400: the slash has made the prefix longer than any key.
    return ignoreStatus(400, 401, 403)(error);
  }
}

function printRemoval(context: CommandContext, name: string, removed: boolean): void {
  printResult(context, { name, removed }, [`${name}  ${removed ? 'removed' : 'not found'}`]);
}
