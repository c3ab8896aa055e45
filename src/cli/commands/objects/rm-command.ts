/** `dht rm`: deletes objects by key or by prefix. Deleting a missing object is not an error. */
import type { Command } from 'commander';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { quoteArgument } from '../../../common/domain/formatting/shell-command.ts';
import { runBatch } from './batch.ts';
import { fetchBucketNames } from '../buckets/bucket-command.ts';
import type { CommandContext } from '../command-context.ts';
import { createUsageError } from '../command-failure.ts';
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
    await removeObject(context, client, name);
  });
}

interface Selection {
  readonly prefix: string;
  /** Excludes the names that have a bucket part. */
  readonly isBuiltIn: boolean;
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
    return { prefix: toDirectoryPrefix(uri.name), isBuiltIn: false };
  }
  if (prefix === '' || prefix.startsWith('/'))
    throw createUsageError('-r requires a bucket: dht rm -r s3://BUCKET[/PREFIX]');
  const isBuiltIn = !prefix.includes('/');
  const advice = `to delete everything under "${prefix}/", write ${quoteArgument(S3_SCHEME + prefix)}`;
  if (!allowAny && !prefix.endsWith('/'))
    throw createUsageError(`prefix "${prefix}" does not end with a slash; ${advice}`);
  if (isBuiltIn && (await fetchBucketNames(client)).some((bucket) => bucket.startsWith(prefix)))
    throw createUsageError(`--all does not select buckets by prefix; ${advice} without --all`);
  return { prefix, isBuiltIn };
}

async function removeByPrefix(context: CommandContext, args: readonly string[], allowAny: boolean): Promise<void> {
  const client = new NodeClient(context);
  const { prefix, isBuiltIn } = await resolveSelection(client, args, allowAny);
  let removedCount = 0;
  async function* listKeys(): AsyncGenerator<string> {
    for await (const { objects } of client.list(prefix, isBuiltIn ? '/' : undefined))
      yield* objects.map(({ name }) => name);
  }
  try {
    await runBatch(context.deps.terminal, { items: listKeys(), getName: String }, async (key) => {
      // A usage error would stop the batch.
      rejectDotSegments(key, EXIT.ERROR);
      if (await removeObject(context, client, key)) removedCount += 1;
    });
  } finally {
    printResult(context, { prefix, removedCount }, [`${removedCount} object${removedCount === 1 ? '' : 's'} removed`]);
  }
  if (removedCount === 0 && !isBuiltIn) await client.requireBucket(prefix.slice(0, prefix.indexOf('/')));
}

async function removeObject(context: CommandContext, client: NodeClient, key: string): Promise<boolean> {
  const removed = await client.remove(key);
  printResult(context, { name: key, removed }, [`${key}  ${removed ? 'removed' : 'not found'}`]);
  return removed;
}
