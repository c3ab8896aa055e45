/** `dht bucket`: manages buckets and their quotas. */
import type { Command } from 'commander';
import { quotaSchema, type QuotaJson } from '../../common/domain/api-types.ts';
import type { CommandContext } from './command-context.ts';
import { NodeClient } from './node-client.ts';
import { createIntegerParser, parseByteSize } from './option-parsers.ts';
import { formatBytes, printResult } from './output.ts';

interface QuotaFlags {
  readonly size?: number;
  readonly objects?: number;
  readonly clear?: boolean;
}

export function registerBucketCommands(program: Command, context: CommandContext): void {
  const list = async (): Promise<void> => {
    const names = await fetchBucketNames(new NodeClient(context));
    printResult(context, names, names);
  };
  const sendBucketRequest = async (method: 'PUT' | 'DELETE', name: string): Promise<void> => {
    await new NodeClient(context).callGateway(method, `/${encodeURIComponent(name)}`);
  };
  // Options are declared on the parent command so that they are accepted before and after the subcommand.
  const bucket = program
    .command('bucket')
    .description('manage buckets and quotas')
    .option('--size <size>', 'for the quota subcommand: maximum total size, such as 10GiB', parseByteSize)
    .option(
      '--objects <count>',
      'for the quota subcommand: maximum number of objects',
      createIntegerParser(0, Number.MAX_SAFE_INTEGER),
    )
    .option('--clear', 'for the quota subcommand: remove the quota')
    .action(list);
  bucket.command('list').description('list the buckets that you can access').action(list);
  bucket
    .command('add <name>')
    .description('create a bucket')
    .action((name: string) => sendBucketRequest('PUT', name));
  bucket
    .command('remove <name>')
    .description('delete an empty bucket')
    .action((name: string) => sendBucketRequest('DELETE', name));
  bucket
    .command('quota <name>')
    .description('show or replace the quota; omitting --size or --objects removes that limit')
    .action((name: string) => runQuota(context, name, bucket.opts<QuotaFlags>()));
}

export async function fetchBucketNames(client: NodeClient): Promise<readonly string[]> {
  const { body } = await client.callGateway('GET', '/');
  // Bucket names contain no characters that XML escapes.
  return [...body.toString('utf8').matchAll(/<Name>([^<]*)<\/Name>/g)].map(([, name = '']) => name);
}

async function runQuota(context: CommandContext, bucket: string, { size, objects, clear }: QuotaFlags): Promise<void> {
  const client = new NodeClient(context);
  const path = `/v1/buckets/${encodeURIComponent(bucket)}/quota`;
  if (clear) {
    await client.callGateway('DELETE', path);
    return;
  }
  const quota = await (size === undefined && objects === undefined
    ? client.callGatewayJson(quotaSchema, 'GET', path)
    : client.callGatewayJson(quotaSchema, 'PUT', path, { bytes: size ?? null, objects: objects ?? null }));
  printResult(context, quota, [formatQuota(quota)]);
}

/** `used.counted` is the API's field name for the time at which usage was measured. */
function formatQuota({ bytes, objects, used }: QuotaJson): string {
  if (bytes === null && objects === null) return 'no quota';
  return [
    ...(bytes === null ? [] : [`${used ? `${formatBytes(used.bytes)} of ` : ''}${formatBytes(bytes)}`]),
    ...(objects === null ? [] : [`${used ? `${used.objects} of ` : ''}${objects} objects`]),
    used === null ? 'usage not measured yet' : `as of ${used.counted}`,
  ].join(', ');
}
