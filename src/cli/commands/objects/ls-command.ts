/** `dht ls`: lists buckets, or objects by prefix, printing each page as it arrives. */
import { Option, type Command } from 'commander';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { compareNames } from '../../../common/domain/registers/name-order.ts';
import { fetchBucketNames, printBuckets } from '../buckets/bucket-command.ts';
import type { CommandContext } from '../command-context.ts';
import { ReportedFailure } from '../command-failure.ts';
import { NodeClient } from '../connection/node-client.ts';
import { parseNonEmpty } from '../option-parsers.ts';
import { ResultWriter } from '../output.ts';
import { parseS3Uri, S3_SCHEME } from './s3-uri.ts';

const SIZE_WIDTH = '1023.9 KiB'.length;
const TIME_WIDTH = '2026-01-01T00:00:00Z'.length;

interface LsFlags {
  readonly recursive?: boolean;
  readonly delimiter?: string;
}

export function registerLsCommand(program: Command, context: CommandContext): void {
  program
    .command('ls [prefix]')
    .description('list buckets, or the objects in s3://BUCKET[/PREFIX]')
    .addOption(new Option('-r, --recursive', 'list all objects instead of one level').conflicts('delimiter'))
    .option('--delimiter <text>', 'group keys into common prefixes (default for s3://: "/")', parseNonEmpty)
    .action((target: string | undefined, flags: LsFlags) =>
      list(context, target === S3_SCHEME ? undefined : target, flags),
    );
}

async function list(context: CommandContext, target: string | undefined, flags: LsFlags): Promise<void> {
  const { recursive, delimiter } = flags;
  if (target === undefined && !recursive && delimiter === undefined) return await printBuckets(context);
  const client = new NodeClient(context);
  const uri = parseS3Uri(target ?? '');
  if (uri === null) {
    const rowCount = await printObjects(context, client.list(target ?? '', delimiter), 0);
    if (rowCount > 0 || !target) return;
    const isEmptyBucket = (await fetchBucketNames(client)).includes(target.replace(/\/$/, ''));
    if (isEmptyBucket) return;
    throw new ReportedFailure(EXIT.ABSENT, `no objects found with prefix "${target}"`);
  }
  await client.requireBucket(uri.bucket);
  const rowCount = recursive
    ? await printObjects(context, client.list(uri.name), uri.bucket.length + 1)
    : await printObjects(context, client.list(uri.name, delimiter ?? '/'), uri.name.lastIndexOf('/') + 1);
  // As with `aws s3 ls`, scripts can test whether a key exists.
  if (rowCount === 0 && uri.key !== '')
    throw new ReportedFailure(EXIT.ABSENT, `no objects found with prefix "${uri.name}"`);
}

/**
 * @param nameOffset - How many leading characters of each name the text output omits.
 * @returns The number of objects and common prefixes.
 */
async function printObjects(
  context: CommandContext,
  pages: ReturnType<NodeClient['list']>,
  nameOffset: number,
): Promise<number> {
  let rowCount = 0;
  const results = new ResultWriter(context.deps.terminal, context.flags.json, true);
  try {
    for await (const { objects, commonPrefixes } of pages) {
      const rows = [
        ...objects.map((object) => ({
          json: object,
          name: object.name,
          size: formatBytes(object.size),
          time: `${object.modified.slice(0, 19)}Z`,
        })),
        ...commonPrefixes.map((name) => ({ json: { prefix: name }, name, size: '', time: '' })),
      ];
      rowCount += rows.length;
      for (const { json, name, size, time } of rows.sort((a, b) => compareNames(a.name, b.name)))
        results.write(json, `${size.padStart(SIZE_WIDTH)}  ${time.padEnd(TIME_WIDTH)}  ${name.slice(nameOffset)}`);
    }
    return rowCount;
  } finally {
    results.end();
  }
}
