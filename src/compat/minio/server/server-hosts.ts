/**
 * Parses MinIO's drive arguments into hosts, and derives their internal ports. Every host gets the same result from the
 * same arguments, so nothing else needs to be configured. Does no I/O.
 */
import { posix } from 'node:path';
import { MAX_MEMBERS } from '../../../common/domain/limits.ts';
import { formatAddress, type NodeAddress } from '../../../common/domain/cluster/node-address.ts';
import { rejectSetting } from './server-error.ts';

export const DEFAULT_PORT = 9000;
export const DEFAULT_PEER_PORT = 7400;
/** With another S3 port, a host uses one of these blocks. The count is prime, so that round port numbers differ. */
const PORT_BLOCKS = { first: 20_000, size: 100, count: 127 };
export const MAX_DRIVES_PER_HOST = PORT_BLOCKS.size - 1;
const MAX_SET_SIZE = 16;
const RANGE = /\{([\da-f]+)\.\.\.([\da-f]+)\}/i;
const URL_SCHEME = /^\w+:\/\//i;
const ENDPOINT = /^(https?):\/\/(?:\[([\da-f:.]+)\]|([\w.-]+))(?::(\d{1,5}))?(\/[^?#]*[^?#/])\/*$/i;

/** One `dht server` process, identified by its S3 address. */
export interface ServerHost extends NodeAddress {
  readonly directories: readonly string[];
  /** The drives get consecutive ports from this one. The port before it serves enrollment. */
  readonly peerPort: number;
}

export interface Deployment {
  /** Null if the arguments are local directories. The only host is then "localhost". */
  readonly scheme: 'http' | 'https' | null;
  /** In the order of their first drives. */
  readonly hosts: readonly ServerHost[];
  /** The size of MinIO's erasure sets in each pool, unless a variable overrides it. */
  readonly setSizes: readonly number[];
}

interface Endpoint extends NodeAddress {
  readonly scheme: Deployment['scheme'];
  readonly directory: string;
}

/**
 * @param args - Directories or URLs, with ranges such as `{1...4}`. Pools affect only the choice of a code.
 * @param gatewayPort - The port of --address, which applies to a URL without one.
 * @throws DhtError DHT_ERR_SETTING_INVALID
 */
export function parseDeployment(args: readonly string[], gatewayPort: number): Deployment {
  const endpoints = args.flatMap(expandRanges).map((text) => parseEndpoint(text, gatewayPort));
  const { scheme } = endpoints[0] ?? rejectSetting('missing directory: dht server DIRECTORY');
  if (endpoints.length > MAX_MEMBERS) rejectTooManyDrives();
  if (endpoints.some((endpoint) => endpoint.scheme !== scheme))
    rejectSetting('the drives must be all directories, all http:// URLs or all https:// URLs');
  const peerPorts = assignPeerPorts([...new Set(endpoints.map(({ port }) => port))]);
  const hosts = [...Map.groupBy(endpoints, formatAddress).values()].map((drives): ServerHost => {
    const { host, port } = drives[0] as Endpoint;
    const directories = drives.map(({ directory }) => directory);
    checkDirectories(directories);
    return { host, port, directories, peerPort: peerPorts.get(port) as number };
  });
  return { scheme, hosts, setSizes: listSetSizes(args) };
}

/** Each argument with a range is a pool. Arguments without ranges form a single one. */
function listSetSizes(args: readonly string[]): readonly number[] {
  const countDrives = (patterns: readonly string[]): number => patterns.flatMap(expandRanges).length;
  if (!args.every((pattern) => RANGE.test(pattern))) return [getSetSize(countDrives(args), 1)];
  return args.map((pattern) => getSetSize(countDrives([pattern]), countDrives([RANGE.exec(pattern)?.[0] ?? ''])));
}

/**
 * Returns the largest divisor of the pool that spreads evenly over its first range, which usually names the hosts.
 * MinIO refuses a pool without one, such as 17 drives; that counts as the largest set that it could fill.
 */
function getSetSize(drives: number, firstRange: number): number {
  const largest = Math.min(drives, MAX_SET_SIZE);
  for (let size = largest; size > 1; size--)
    if (drives % size === 0 && (size % firstRange === 0 || firstRange % size === 0)) return size;
  return largest;
}

/** Returns the label of a server's failure domain: its host name, with its port if the URLs have no other name. */
export function getMachine(hosts: readonly ServerHost[], { host, port }: ServerHost): string {
  const arePortsHosts = hosts.length > 1 && hosts.every((other) => other.host === host);
  return (arePortsHosts ? `${host}:${port}` : host).replaceAll(':', '-');
}

/** Returns the number of drives in each failure domain. */
export function countMachineDrives(hosts: readonly ServerHost[]): readonly number[] {
  const machines = Map.groupBy(hosts, (host) => getMachine(hosts, host));
  return [...machines.values()].map((servers) => servers.flatMap(({ directories }) => directories).length);
}

/** Expands each `{FIRST...LAST}`, in decimal or hexadecimal. A leading zero pads the numbers. */
export function expandRanges(pattern: string): readonly string[] {
  const [range, first = '', last = ''] = RANGE.exec(pattern) ?? [];
  if (range === undefined) {
    const [malformed] = /\{[^{}]*\.\.[^{}]*\}/.exec(pattern) ?? [];
    return malformed === undefined ? [pattern] : rejectSetting(`invalid range ${malformed}: write it as {1...4}`);
  }
  const radix = /^\d+$/.test(first + last) ? 10 : 16;
  const start = parseInt(first, radix);
  const count = parseInt(last, radix) - start + 1;
  if (!(count >= 1)) rejectSetting(`invalid range ${range}: it must be ascending`);
  const width = /^0./.test(first) || /^0./.test(last) ? last.length : 0;
  const expanded: string[] = [];
  for (let i = 0; i < count; i++) {
    expanded.push(...expandRanges(pattern.replace(range, (start + i).toString(radix).padStart(width, '0'))));
    if (expanded.length > MAX_MEMBERS) rejectTooManyDrives();
  }
  return expanded;
}

function rejectTooManyDrives(): never {
  return rejectSetting(`a cluster may have at most ${MAX_MEMBERS} drives`);
}

function parseEndpoint(text: string, gatewayPort: number): Endpoint {
  if (text === '') rejectSetting('missing directory: dht server DIRECTORY');
  if (!URL_SCHEME.test(text)) return { scheme: null, host: 'localhost', port: gatewayPort, directory: text };
  const [, scheme, ipv6, name, portText, directory] = ENDPOINT.exec(text) ?? [];
  const host = (ipv6 ?? name)?.toLowerCase();
  const port = Number(portText ?? gatewayPort);
  if (host === undefined || directory === undefined || port < 1 || port > 65_535)
    rejectSetting(`invalid drive "${text.replace(/\/\/.*@/, '//...@')}": expected http://HOST[:PORT]/DIRECTORY`);
  return { scheme: scheme?.toLowerCase() === 'https' ? 'https' : 'http', host, port, directory };
}

function checkDirectories(directories: readonly string[]): void {
  if (directories.length > MAX_DRIVES_PER_HOST) rejectSetting(`a host may have at most ${MAX_DRIVES_PER_HOST} drives`);
  const prefixes = directories.map((directory) => posix.join(directory, '/'));
  for (const [index, directory] of directories.entries()) {
    if (directory.includes(',')) rejectSetting(`the directory "${directory}" must not contain a comma`);
    const other = directories.find((_, i) => i !== index && prefixes[i]?.startsWith(prefixes[index] ?? ''));
    if (other !== undefined) rejectSetting(`the drives ${directory} and ${other} are the same or nested`);
  }
}

/** Servers with different S3 ports get different blocks, because they may share a machine. */
function assignPeerPorts(gatewayPorts: readonly number[]): ReadonlyMap<number, number> {
  const { first, size, count } = PORT_BLOCKS;
  const takenBlocks = new Set(gatewayPorts.map((port) => Math.floor((port - first) / size)));
  const assign = (port: number): number => {
    const blocks = Array.from({ length: count }, (_, i) => (port + i) % count);
    const block = blocks.find((each) => !takenBlocks.has(each)) ?? rejectSetting('the URLs have too many ports');
    takenBlocks.add(block);
    return first + block * size + 1;
  };
  return new Map(gatewayPorts.map((port) => [port, port === DEFAULT_PORT ? DEFAULT_PEER_PORT : assign(port)]));
}

/** What a machine knows about itself. */
export interface MachineIdentity {
  readonly hostName: string;
  /** The IP addresses on which the server listens. */
  readonly isOwnAddress: (address: string) => boolean;
  /** Returns null if the name does not resolve. */
  readonly resolve: (host: string) => Promise<string | null>;
}

/**
 * Returns the hosts that appear to be this machine. The host name comes first, because a pod's DNS record appears late,
 * and a stale one may point to the address that another pod has inherited.
 */
export async function findOwnHosts(
  candidates: readonly ServerHost[],
  { hostName, isOwnAddress, resolve }: MachineIdentity,
): Promise<readonly ServerHost[]> {
  const own = `${hostName.toLowerCase()}.`;
  const named = candidates.filter(({ host }) => `${host}.`.startsWith(own) || own.startsWith(`${host}.`));
  if (named.length === 1) return named;
  const addresses = await Promise.all(candidates.map(({ host }) => resolve(host)));
  return candidates.filter((_, i) => typeof addresses[i] === 'string' && isOwnAddress(addresses[i]));
}
