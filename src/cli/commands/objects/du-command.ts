/** `dht du`: adds up the space of a key or folder from S3 listings, so it needs only the permissions to list. */
import type { Command } from 'commander';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { listRemoteUploads, listVersionPages, sumPartSizes, type Listing } from '../../../common/s3-client/listing.ts';
import { ignoreStatus } from '../../../common/s3-client/s3-error.ts';
import { encodeComponent } from '../../../common/s3-client/signing.ts';
import { parseXmlResponse } from '../../../common/s3-client/xml-response.ts';
import type { CommandContext } from '../command-context.ts';
import { CommandFailure, createUsageError } from '../command-failure.ts';
import { NodeClient } from '../connection/node-client.ts';
import { formatTable, printResult } from '../output.ts';
import { ProgressLine } from '../recovery/fsck-command.ts';
import { readWithRetries } from './retries.ts';
import { parseS3Uri, toDirectoryPrefix } from './s3-uri.ts';

interface Amount {
  count: number;
  bytes: number;
}

interface Space {
  readonly current: Amount;
  readonly noncurrent: Amount;
  deleteMarkers: number;
  /** Null if the user may not list them. */
  uploads: Amount | null;
}

/** The selected keys must come first in a listing, which ends at any other. A key precedes all that extend it. */
type KeyFilter = (key: string) => boolean;

export function registerDuCommand(program: Command, context: CommandContext): void {
  program
    .command('du <prefix>')
    .description('show what takes the space of s3://BUCKET, or of a folder or key in it')
    .action((target: string) => printSpace(context, target));
}

async function printSpace(context: CommandContext, target: string): Promise<void> {
  const uri = parseS3Uri(target);
  if (uri === null) throw createUsageError(`expected s3://BUCKET[/PREFIX], got "${target}"`);
  const { bucket, key } = uri;
  const folder = key && toDirectoryPrefix(key);
  const client = createLister(context);
  const progress = new ProgressLine(context.deps);
  const space = { current: createAmount(), noncurrent: createAmount(), deleteMarkers: 0, uploads: createAmount() };
  const measure = (prefix: string, isSelected: KeyFilter): Promise<void> =>
    addSpace(space, { client, bucket, filter: { prefix } }, isSelected, progress);
  try {
    await measure(folder, () => true);
    // A user may be allowed to list only the folder.
    const ignoredStatuses = isEmpty(space) ? [] : [403];
    if (key !== folder) await measure(key, (listed) => listed === key).catch(ignoreStatus(...ignoredStatuses));
  } finally {
    progress.clear();
  }
  if (key !== '' && isEmpty(space)) throw new CommandFailure(EXIT.ABSENT, `no object or folder "${uri.name}" found`);
  printTable(context, space);
}

function printTable(context: CommandContext, { current, noncurrent, deleteMarkers, uploads }: Space): void {
  const bytes = current.bytes + noncurrent.bytes + (uploads?.bytes ?? 0);
  const toCells = (amount: Amount): string[] => [formatBytes(amount.bytes), String(amount.count)];
  const table = formatTable([
    ['KIND', 'SIZE', 'COUNT'],
    ['current objects', ...toCells(current)],
    ['noncurrent versions', ...toCells(noncurrent)],
    ['delete markers', '-', String(deleteMarkers)],
    ['incomplete multipart uploads', ...(uploads === null ? ['unknown', 'access denied'] : toCells(uploads))],
    ['total', `${uploads === null ? 'at least ' : ''}${formatBytes(bytes)}`],
  ]);
  printResult(context, { bytes, current, noncurrent, deleteMarkers, uploads }, table);
}

async function addSpace(space: Space, listing: Listing, isSelected: KeyFilter, progress: ProgressLine): Promise<void> {
  const { current, noncurrent, uploads } = space;
  let pageCount = 0;
  for await (const page of listVersionPages(listing)) {
    const versions = page.filter(({ key }) => isSelected(key));
    for (const { isMarker, isLatest, size } of versions)
      if (isMarker) space.deleteMarkers++;
      else add(isLatest ? current : noncurrent, size);
    if (versions.length < page.length) break;
    const [count, size] = [current.count + noncurrent.count, formatBytes(current.bytes + noncurrent.bytes)];
    if (++pageCount > 1) progress.show(`Counted ${count} versions, ${size}. Now at ${page.at(-1)?.key ?? ''}`);
  }
  space.uploads = uploads && (await addUploads(uploads, listing, isSelected, progress).catch(ignoreStatus(403)));
}

async function addUploads(
  uploads: Amount,
  listing: Listing,
  isSelected: KeyFilter,
  progress: ProgressLine,
): Promise<Amount> {
  for await (const upload of listRemoteUploads(listing)) {
    if (!isSelected(upload.key)) break;
    // The upload may have ended since it was listed.
    const bytes = await sumPartSizes(listing, upload).catch(ignoreStatus(404));
    if (bytes !== null) add(uploads, bytes);
    if (uploads.count > 10)
      progress.show(`Counted ${uploads.count} incomplete multipart uploads. Now at ${upload.key}`);
  }
  return uploads;
}

function createLister(context: CommandContext): Listing['client'] {
  const client = new NodeClient(context);
  return {
    sendForXml: async (rootName, _method, { path, query = {} }) => {
      const fields = Object.entries(query).map(([name, value]) => `${name}=${encodeComponent(value)}`);
      const target = `/${path.split('/').map(encodeComponent).join('/')}?${fields.join('&')}`;
      const root = parseXmlResponse(
        (await readWithRetries(context.deps.clock, () => client.callS3('GET', target))).body,
      );
      if (root?.name !== rootName) throw new CommandFailure(EXIT.ERROR, 'the response is not an S3 listing');
      return root;
    },
  };
}

const createAmount = (): Amount => ({ count: 0, bytes: 0 });

function isEmpty({ current, noncurrent, deleteMarkers, uploads }: Space): boolean {
  return current.count + noncurrent.count + deleteMarkers + (uploads?.count ?? 0) === 0;
}

function add(amount: Amount, bytes: number): void {
  amount.count++;
  amount.bytes += bytes;
}
