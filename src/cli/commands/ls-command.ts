/** `dht ls`: lists objects by prefix, printing each page as it arrives. */
import type { Command } from 'commander';
import { formatBytes } from '../../common/domain/byte-text.ts';
import { compareNames } from '../../common/domain/name-order.ts';
import type { CommandContext } from './command-context.ts';
import { NodeClient } from './node-client.ts';
import { parseNonEmpty } from './option-parsers.ts';
import { ResultWriter } from './output.ts';

const SIZE_WIDTH = '1023.9 KiB'.length;
const TIME_WIDTH = '2026-01-01T00:00:00Z'.length;

export function registerLsCommand(program: Command, context: CommandContext): void {
  program
    .command('ls [prefix]')
    .description('list objects')
    .option('--delimiter <text>', 'group keys into common prefixes, usually at "/"', parseNonEmpty)
    .action((prefix: string | undefined, { delimiter }: { delimiter?: string }) =>
      listObjects(context, prefix ?? '', delimiter),
    );
}

async function listObjects(context: CommandContext, prefix: string, delimiter: string | undefined): Promise<void> {
  const results = new ResultWriter(context.deps.terminal, context.flags.json, true);
  try {
    for await (const { objects, commonPrefixes } of new NodeClient(context).list(prefix, delimiter)) {
      const rows = [
        ...objects.map((object) => ({
          json: object,
          name: object.name,
          size: formatBytes(object.size),
          time: `${object.modified.slice(0, 19)}Z`,
        })),
        ...commonPrefixes.map((name) => ({ json: { prefix: name }, name, size: '', time: '' })),
      ];
      for (const { json, name, size, time } of rows.sort((a, b) => compareNames(a.name, b.name)))
        results.write(json, `${size.padStart(SIZE_WIDTH)}  ${time.padEnd(TIME_WIDTH)}  ${name}`);
    }
  } finally {
    results.end();
  }
}
