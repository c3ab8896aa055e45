/** `dht rm`: deletes objects by key or by prefix. Deleting a missing object is not an error. */
import type { Command } from 'commander';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { runBatch } from './batch.ts';
import type { CommandContext } from '../command-context.ts';
import { createUsageError } from '../command-failure.ts';
import { NodeClient } from '../connection/node-client.ts';
import { printResult } from '../output.ts';
import { parseObjectArgument, parseS3Uri, rejectDotSegments, toDirectoryPrefix } from './s3-uri.ts';

export function registerRmCommand(program: Command, context: CommandContext): void {
  program
    .command('rm [keys...]')
    .description('delete objects, each named s3://BUCKET/KEY')
    .option('-r, --recursive', 'delete all objects under s3://BUCKET[/PREFIX]')
    .option('--all', 'with -r, allow any bare prefix; without a prefix, delete every object')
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

/** The result ends with a slash by default, because "photos" would also match "photos-backup/". */
async function resolvePrefix(
  client: NodeClient,
  [prefix = '', ...extra]: readonly string[],
  allowAny: boolean,
): Promise<string> {
  if (extra.length > 0) throw createUsageError('-r accepts only one prefix');
  const uri = parseS3Uri(prefix);
  if (uri !== null) {
    if (allowAny) throw createUsageError('--all cannot be combined with s3://');
    await client.requireBucket(uri.bucket);
    return toDirectoryPrefix(uri.name);
  }
  if (allowAny || prefix.endsWith('/')) return prefix;
  if (prefix === '') throw createUsageError('-r requires a prefix; use -r --all to delete every object');
  throw createUsageError(`prefix "${prefix}" does not end with a slash; use "${prefix}/" or add --all`);
}

async function removeByPrefix(context: CommandContext, args: readonly string[], allowAny: boolean): Promise<void> {
  const client = new NodeClient(context);
  const prefix = await resolvePrefix(client, args, allowAny);
  let removedCount = 0;
  async function* listKeys(): AsyncGenerator<string> {
    for await (const { objects } of client.list(prefix)) yield* objects.map(({ name }) => name);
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
}

async function removeObject(context: CommandContext, client: NodeClient, key: string): Promise<boolean> {
  const removed = await client.remove(key);
  printResult(context, { name: key, removed }, [`${key}  ${removed ? 'removed' : 'not found'}`]);
  return removed;
}
