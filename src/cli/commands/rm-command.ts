/** `dht rm`: deletes objects by key or by prefix. Deleting a missing object is not an error. */
import type { Command } from 'commander';
import { runBatch } from './batch.ts';
import type { CommandContext } from './command-context.ts';
import { createUsageError } from './exit-code.ts';
import { NodeClient } from './node-client.ts';
import { printResult } from './output.ts';

export function registerRmCommand(program: Command, context: CommandContext): void {
  program
    .command('rm [keys...]')
    .description('delete objects')
    .option('-r, --recursive', 'treat the argument as a prefix, which must end with a slash')
    .option('--all', 'with -r, allow any prefix; without a prefix, delete every object')
    .action(async (keys: string[], { recursive, all = false }: { recursive?: boolean; all?: boolean }) => {
      if (recursive) return await removeByPrefix(context, parsePrefix(keys, all));
      if (all) throw createUsageError('--all requires -r');
      if (keys.length === 0) throw createUsageError("missing required argument 'keys'");
      const client = new NodeClient(context);
      await runBatch(context.deps.terminal, { items: keys, getName: String, concurrency: 1 }, async (key) => {
        await removeObject(context, client, key);
      });
    });
}

/** Requires a trailing slash by default, because "photos" would also match "photos-backup/". */
function parsePrefix([prefix = '', ...extra]: readonly string[], allowAny: boolean): string {
  if (extra.length > 0) throw createUsageError('-r accepts only one prefix');
  if (allowAny || prefix.endsWith('/')) return prefix;
  if (prefix === '') throw createUsageError('-r requires a prefix; use -r --all to delete every object');
  throw createUsageError(`prefix "${prefix}" does not end with a slash; use "${prefix}/" or add --all`);
}

async function removeByPrefix(context: CommandContext, prefix: string): Promise<void> {
  const client = new NodeClient(context);
  let removedCount = 0;
  async function* listKeys(): AsyncGenerator<string> {
    for await (const { objects } of client.list(prefix)) yield* objects.map(({ name }) => name);
  }
  try {
    await runBatch(context.deps.terminal, { items: listKeys(), getName: String }, async (key) => {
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
