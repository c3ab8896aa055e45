/** `dht du`: adds up the space under a prefix from S3 listings, so it needs only the permissions to list. */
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

export function registerDuCommand(program: Command, context: CommandContext): void {
  program
    .command('du <prefix>')
    .description('show what takes the space in s3://BUCKET[/PREFIX]')
    .action((target: string) => printSpace(context, target));
}

async function printSpace(context: CommandContext, target: string): Promise<void> {
  const uri = parseS3Uri(target);
  if (uri === null) throw createUsageError(`expected s3://BUCKET[/PREFIX], got "${target}"`);
  const prefix = uri.key && toDirectoryPrefix(uri.key);
  const listing = { client: createLister(context), bucket: uri.bucket, filter: { prefix } };
  const progress = new ProgressLine(context.deps);
  const [current, noncurrent] = [createAmount(), createAmount()];
  let deleteMarkers = 0;
  let uploads: Amount | null;
  try {
    let pageCount = 0;
    for await (const page of listVersionPages(listing)) {
      for (const { isMarker, isLatest, size } of page)
        if (isMarker) deleteMarkers++;
        else add(isLatest ? current : noncurrent, size);
      const [count, size] = [current.count + noncurrent.count, formatBytes(current.bytes + noncurrent.bytes)];
      if (++pageCount > 1) progress.show(`Counted ${count} versions, ${size}. Now at ${page.at(-1)?.key ?? ''}`);
    }
    uploads = await measureUploads(listing, progress).catch(ignoreStatus(403));
  } finally {
    progress.clear();
  }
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

async function measureUploads(listing: Listing, progress: ProgressLine): Promise<Amount> {
  const uploads = createAmount();
  for await (const upload of listRemoteUploads(listing)) {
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

function add(amount: Amount, bytes: number): void {
  amount.count++;
  amount.bytes += bytes;
}
