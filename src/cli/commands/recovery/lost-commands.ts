/** `dht lost`: list, adopt and discard the items that have no intact copy. */
import type { Command } from 'commander';
import type { DiscardJson } from '../../../common/domain/http/lost-item-types.ts';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { getErrorMessage } from '../../../common/domain/errors/caught-errors.ts';
import { formatLostItem, formatLostRecords } from '../../../common/domain/formatting/lost-item-text.ts';
import {
  AdoptLostObject,
  DiscardLostObject,
  DiscardLostRecord,
  ListLostItems,
} from '../../../common/operations/cluster.ts';
import type { Output } from '../../../common/operations/operation.ts';
import type { OpenFile } from '../../../common/ports/local-files.ts';
import type { CommandContext } from '../command-context.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure } from '../command-failure.ts';
import { NodeClient } from '../connection/node-client.ts';
import { parseNonEmpty } from '../option-parsers.ts';
import { printNotice, printResult, ResultWriter } from '../output.ts';
import { parseObjectArgument } from '../objects/s3-uri.ts';

interface VersionFlags {
  readonly versionId?: string;
  readonly assumeLost?: boolean;
  readonly dryRun?: boolean;
}

export function registerLostCommands(program: Command, context: CommandContext): void {
  const list = (): Promise<void> => listItems(context);
  const lost = program.command('lost').description('list, adopt or discard data that has no intact copy').action(list);
  lost.command('list').description('list the known lost items; "dht fsck --deep" searches for more').action(list);
  addVersionOptions(
    lost.command('adopt').argument('<bucket/key>', '[s3://]BUCKET/KEY', parseObjectArgument).argument('<file>'),
  )
    .description("restore a lost version from a copy that matches the version's checksums")
    .action((name: string, path: string, flags: VersionFlags) => adopt(context, name, path, flags));
  addVersionOptions(lost.command('discard').argument('<bucket/key>', '[s3://]BUCKET/KEY', parseObjectArgument))
    .description('permanently delete a lost version, but not its off-site copy')
    .action(async (name: string, flags: VersionFlags) => {
      const result = await new NodeClient(context).call(DiscardLostObject, { name, ...flags });
      printResult(context, result, formatDiscard(result));
    });
  lost
    .command('discard-record <name>')
    .description('replace a lost system record with a safe default, or delete it; a bucket keeps its objects')
    .option('--dry-run', 'show the result, but change nothing')
    .action(async (record: string, flags: Pick<VersionFlags, 'dryRun'>) => {
      const result = await new NodeClient(context).call(DiscardLostRecord, { record, ...flags });
      const summary = `The system record ${record} ${result.isDryRun ? 'would be' : 'was'} ${result.action}.`;
      printResult(context, result, [summary, result.effect]);
    });
}

export function printLostRecords({ deps }: CommandContext, pages: readonly object[]): void {
  const text = formatLostRecords(pages);
  if (text !== '') printNotice(deps.terminal, text);
}

function addVersionOptions(command: Command): Command {
  return command
    .option('--version-id <id>', 'the version that "dht lost" shows; not needed for "null" or "unknown"', parseNonEmpty)
    .option('--assume-lost', 'proceed although a replica that may have the data does not reply')
    .option('--dry-run', 'check everything and show the result, but change nothing');
}

async function adopt(context: CommandContext, name: string, path: string, flags: VersionFlags): Promise<void> {
  const open = (): Promise<OpenFile> =>
    context.deps.files.open(path).catch((error: unknown) => {
      throw new CommandFailure(EXIT.ERROR, getErrorMessage(error));
    });
  const upload = { contentType: 'application/octet-stream', open, onBytes: () => undefined };
  const client = new NodeClient(context);
  // The node accepts the copy of an encrypted version only after a dry run.
  const check = await client.callWithFile(AdoptLostObject, { name, ...flags, dryRun: true }, upload);
  const result = flags.dryRun === true ? check : await client.callWithFile(AdoptLostObject, { name, ...flags }, upload);
  const action = `${result.isDryRun ? 'Would restore' : 'Restored'} ${formatBytes(result.restoredBytes)}`;
  printResult(context, result, [`The copy matches. ${action} of ${name} version ${result.versionId}.`]);
}

function formatDiscard({ name, versionId, discarded, current, isLockUnknown, isDryRun }: DiscardJson): string[] {
  const version = `${name} version ${versionId ?? 'unknown'}`;
  const subjects = {
    version,
    duplicate: `a lost internal duplicate of ${version}, which itself is intact`,
    events: `the lost undelivered events of ${name}`,
    upload: `the damaged multipart uploads of ${name} that no version uses`,
    alias: `the lost index of the imported version IDs of ${name}, in favor of a rebuilt one`,
  };
  const verb = isDryRun ? 'would' : 'will now';
  const effects = {
    unchanged: 'The current version is not affected.',
    absent: `Reads of the key ${verb} return NoSuchKey.`,
    'delete-marker': `Reads of the key ${verb} find a delete marker. Its older versions stay.`,
    'older-version': `Warning: reads of the key ${verb} return the OLDER version ${current.versionId ?? ''}.`,
  };
  return [
    `${isDryRun ? 'Would discard' : 'Discarded'} ${subjects[discarded]}. Any off-site copy stays.`,
    effects[current.kind],
    ...(isLockUnknown
      ? ['Warning: the bucket has Object Lock, and it is unknown whether the version was locked.']
      : []),
  ];
}

async function listItems(context: CommandContext): Promise<void> {
  const { terminal } = context.deps;
  const client = new NodeClient(context);
  const results = new ResultWriter(terminal, context.flags.json, true);
  const missingNodes = new Set<string>();
  let hasObjects = false;
  let hasSystemRecords = false;
  try {
    for (let cursor: string | null = ''; cursor !== null;) {
      const page: Output<typeof ListLostItems> = await client.call(ListLostItems, { cursor: cursor || undefined });
      for (const item of page.items) results.write(item, `${item.since}  ${formatLostItem(item)}`);
      for (const name of page.missingNodes) missingNodes.add(name);
      hasObjects ||= page.items.some(({ kind }) => kind !== 'system');
      hasSystemRecords ||= page.items.some(({ kind }) => kind === 'system');
      ({ cursor } = page);
    }
  } finally {
    results.end();
  }
  if (missingNodes.size > 0)
    printNotice(terminal, `the list may be incomplete: no report from ${[...missingNodes].join(', ')}`);
  if (hasObjects)
    printNotice(
      terminal,
      'restore an object with "dht lost adopt", or delete it with "dht lost discard"; see docs/operations/lost-data.md',
    );
  if (hasSystemRecords) printNotice(terminal, 'resolve a system record with "dht lost discard-record NAME"');
  if (!hasObjects && !hasSystemRecords)
    printNotice(terminal, 'no item is known to be lost; "dht fsck --deep" checks every byte');
}
