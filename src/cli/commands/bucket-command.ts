/** dht bucket: where objects are, and how many there may be. */
import { bucketsOf, parse } from './access-commands.ts';
import type { CommandContext, CommandFlags } from './command-context.ts';
import { EXIT, usageFailure, type ExitCode } from './exit-code.ts';
import { NodeClient } from './node-client.ts';
import { bytesText, printable } from './progress-bar.ts';

interface QuotaJson {
  readonly bytes: number | null;
  readonly objects: number | null;
  readonly used: { readonly bytes: number; readonly objects: number; readonly counted: string } | null;
}

export const BUCKET_FLAGS: CommandFlags = { values: ['size', 'objects'], switches: ['clear'] };

export async function bucket(context: CommandContext): Promise<ExitCode> {
  const { args, deps } = context;
  const [action, name, more] = args.positionals;
  const client = new NodeClient(context);
  if (action === undefined || action === 'list') {
    const names = await bucketsOf(client);
    if (args.isJson) deps.terminal.print(`${JSON.stringify(names)}\n`);
    else for (const found of names) deps.terminal.print(`${printable(found)}\n`);
    return EXIT.OK;
  }
  if (name === undefined || more !== undefined) throw usageFailure(`dht bucket ${action} needs one NAME`);
  const path = `/${encodeURIComponent(name)}`;
  if (action === 'quota') return await quota(context, client, `/v1/buckets${path}/quota`);
  if (action !== 'add' && action !== 'remove')
    throw usageFailure(`dht bucket has no "${action}"; it has list, add, remove and quota`);
  await client.manage(action === 'add' ? 'PUT' : 'DELETE', path);
  return EXIT.OK;
}

/** Sets it, takes it away, or shows it. */
async function quota({ args, deps }: CommandContext, client: NodeClient, path: string): Promise<ExitCode> {
  const [size, objects] = [args.value('size'), args.value('objects')];
  if (args.has('clear')) {
    await client.manage('DELETE', path);
    return EXIT.OK;
  }
  const limits = { bytes: size === null ? null : bytesOf(size), objects: objects === null ? null : countOf(objects) };
  const isSet = size !== null || objects !== null;
  const shown = parse<QuotaJson>(await (isSet ? client.manage('PUT', path, limits) : client.manage('GET', path)));
  deps.terminal.print(args.isJson ? `${JSON.stringify(shown)}\n` : quotaText(shown));
  return EXIT.OK;
}

function quotaText({ bytes, objects, used }: QuotaJson): string {
  if (bytes === null && objects === null) return 'no quota\n';
  const of = (part: string | null, whole: string): string => (part === null ? whole : `${part} of ${whole}`);
  return [
    ...(bytes === null ? [] : [of(used && bytesText(used.bytes), bytesText(bytes))]),
    ...(objects === null ? [] : [`${of(used && String(used.objects), String(objects))} objects`]),
    used === null ? 'not counted yet' : `counted ${used.counted}`,
  ]
    .join(', ')
    .concat('\n');
}

/** 10GiB is 10 * 2^30, 10GB and 10G are 10 * 10^9: as `mc` has it. */
function bytesOf(text: string): number {
  const [, number = '', unit = '', end = ''] = /^(\d+(?:\.\d+)?) ?([KMGTP]?)(i?B?)$/i.exec(text) ?? [];
  if (number === '') throw usageFailure(`--size is "${text}", which is no size such as 500MB or 10GiB`);
  const base = /i/i.test(end) ? 1024 : 1000;
  return Math.round(Number(number) * base ** ' KMGTP'.indexOf(unit === '' ? ' ' : unit.toUpperCase()));
}

function countOf(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw usageFailure(`--objects is "${text}", which is no whole number`);
  return Number(text);
}
