/** `dht bucket`: manages buckets, their quotas, owners and sandbox exemptions. */
import { Option, type Command } from 'commander';
import type { QuotaJson, UsageJson } from '../../../common/domain/http/bucket-types.ts';
import { formatDuration } from '../../../common/domain/formatting/duration-text.ts';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import {
  DeleteBucketQuota,
  GetBucketQuota,
  GetBucketSandbox,
  ListBuckets,
  PutBucketOwner,
  PutBucketQuota,
  PutBucketSandbox,
} from '../../../common/operations/buckets.ts';
import type { CommandContext } from '../command-context.ts';
import { NodeClient } from '../connection/node-client.ts';
import { createIntegerParser, parseByteSize, restrictOptions } from '../option-parsers.ts';
import { formatObjectCount, printNotice, printResult } from '../output.ts';
import { parseBucket } from '../objects/s3-uri.ts';

interface BucketFlags {
  readonly exempt?: string;
  readonly size?: Limit;
  readonly objects?: Limit;
  readonly clear?: boolean;
}

type Limit = number | 'none';

const allowNone =
  (parse: (text: string) => number) =>
  (text: string): Limit =>
    text === 'none' ? text : parse(text);

export function registerBucketCommands(program: Command, context: CommandContext): void {
  const list = (): Promise<void> => printBuckets(context);
  const sendBucketRequest = async (method: 'PUT' | 'DELETE', name: string): Promise<void> => {
    await new NodeClient(context).callS3(method, `/${encodeURIComponent(name)}`);
  };
  // Options are declared on the parent command so that they are accepted before and after the subcommand.
  const bucket = program
    .command('bucket')
    .description('manage buckets and quotas')
    .option(
      '--size <size>',
      'for the quota subcommand: maximum total size, such as 10GiB, or none',
      allowNone(parseByteSize),
    )
    .option(
      '--objects <count>',
      'for the quota subcommand: maximum number of objects, or none',
      allowNone(createIntegerParser(0, Number.MAX_SAFE_INTEGER)),
    )
    .option(
      '--exempt <hosts>',
      'for the sandbox subcommand: comma-separated HOST[:PORT] under which pages run scripts, and never the console',
    )
    .addOption(
      new Option('--clear', 'for the quota and sandbox subcommands: remove the quota or the exemptions').conflicts([
        'size',
        'objects',
        'exempt',
      ]),
    )
    .action(list);
  restrictOptions(bucket, { quota: ['--size', '--objects', '--clear'], sandbox: ['--exempt', '--clear'] });
  bucket
    .command('list')
    .description('list the buckets that you can access, with their size and object count')
    .action(list);
  bucket
    .command('add')
    .argument('<name>', 'BUCKET or s3://BUCKET', parseBucket)
    .description('create a bucket')
    .action((name: string) => sendBucketRequest('PUT', name));
  bucket
    .command('remove')
    .argument('<name>', 'BUCKET or s3://BUCKET', parseBucket)
    .description('delete an empty bucket')
    .action((name: string) => sendBucketRequest('DELETE', name));
  bucket
    .command('quota')
    .argument('<name>', 'BUCKET or s3://BUCKET', parseBucket)
    .description('show the quota, or change the limits that --size and --objects name')
    .action((name: string) => runQuota(context, name, bucket.opts<BucketFlags>()));
  bucket
    .command('sandbox')
    .argument('<name>', 'BUCKET or s3://BUCKET', parseBucket)
    .description('show or replace the hosts under which objects are served without a sandbox (requires the admin role)')
    .action((name: string) => runSandbox(context, name, bucket.opts<BucketFlags>()));
  bucket
    .command('transfer')
    .argument('<name>', 'BUCKET or s3://BUCKET', parseBucket)
    .argument('<user>')
    .description('make another user the owner of a bucket (requires the admin role)')
    .action(async (name: string, user: string) => {
      await new NodeClient(context).call(PutBucketOwner, { bucket: name, body: { user } });
    });
}

export async function printBuckets(context: CommandContext): Promise<void> {
  const { buckets } = await new NodeClient(context).call(ListBuckets);
  const width = buckets.reduce((max, { name }) => Math.max(max, name.length), 0);
  printResult(
    context,
    buckets.map(({ name, created, used, isLost }) => ({ name, created, used, isLost })),
    buckets.map(({ name, used, isLost }) => {
      const note =
        isLost === true ? 'record lost; see "dht lost"' : used && `${formatUsage(used)}, ${formatAge(context, used)}`;
      return note === null ? name : `${name.padEnd(width)}  ${note}`;
    }),
  );
}

function formatUsage({ bytes, objects }: UsageJson): string {
  return `${formatBytes(bytes)}, ${formatObjectCount(objects)}`;
}

export async function fetchBucketNames(client: NodeClient): Promise<readonly string[]> {
  const { body } = await client.callS3('GET', '/');
  // Bucket names contain no characters that XML escapes.
  return [...body.toString('utf8').matchAll(/<Name>([^<]*)<\/Name>/g)].map(([, name = '']) => name);
}

async function runQuota(context: CommandContext, bucket: string, { size, objects, clear }: BucketFlags): Promise<void> {
  const client = new NodeClient(context);
  if (clear) return await client.call(DeleteBucketQuota, { bucket });
  const current = size === undefined || objects === undefined ? await client.call(GetBucketQuota, { bucket }) : null;
  if (current !== null && (size ?? objects) === undefined)
    return printResult(context, current, [formatQuota(context, current)]);
  const apply = (limit: Limit | null = null): number | null => (limit === 'none' ? null : limit);
  const body = { bytes: apply(size ?? current?.bytes), objects: apply(objects ?? current?.objects) };
  if (body.bytes === null && body.objects === null) return await client.call(DeleteBucketQuota, { bucket });
  const quota = await client.call(PutBucketQuota, { bucket, body });
  printResult(context, quota, [formatQuota(context, quota)]);
}

async function runSandbox(context: CommandContext, bucket: string, { exempt, clear }: BucketFlags): Promise<void> {
  const client = new NodeClient(context);
  const wanted = clear ? [] : exempt?.split(',');
  if (wanted !== undefined) await client.call(PutBucketSandbox, { bucket, body: { exemptHosts: wanted } });
  if (wanted?.length)
    printNotice(
      context.deps.terminal,
      'Anyone who may upload to this bucket can run scripts under these hosts. A host that has served an exempt ' +
        'object can never serve the console, even after --clear.',
    );
  const result = wanted === undefined ? await client.call(GetBucketSandbox, { bucket }) : { exemptHosts: wanted };
  const hosts = result.exemptHosts.join(', ');
  printResult(context, result, [hosts === '' ? 'sandboxed under every host' : `sandboxed, except under ${hosts}`]);
}

function formatAge({ deps }: CommandContext, { counted }: UsageJson): string {
  return `counted ${formatDuration(Math.max(0, deps.clock.wallNow() - Date.parse(counted)) / 1000)} ago`;
}

function formatQuota(context: CommandContext, { bytes, objects, used, isUsageDenied }: QuotaJson): string {
  if (bytes === null && objects === null)
    return used === null ? 'no quota' : `no quota, ${formatUsage(used)}, ${formatAge(context, used)}`;
  const noUsage = isUsageDenied ? 'usage requires permission to list the whole bucket' : 'usage not counted yet';
  return [
    ...(bytes === null ? [] : [`${used ? `${formatBytes(used.bytes)} of ` : ''}${formatBytes(bytes)}`]),
    ...(objects === null ? [] : [`${used ? `${used.objects} of ` : ''}${formatObjectCount(objects)}`]),
    used === null ? noUsage : formatAge(context, used),
  ].join(', ');
}
