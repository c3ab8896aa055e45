/**
 * Resolves every host name that a server looks up: from the hosts file, then from DNS, then through getaddrinfo.
 *
 * getaddrinfo runs on the thread pool of the disks, and holds a thread for many seconds if DNS does not reply. It is
 * therefore the last resort, for sources such as mDNS, and limited to an eighth of the pool. No result is cached here;
 * see rpc/peer/dialer.ts. Source: protocol#name-resolution.
 */
import { lookup, Resolver } from 'node:dns/promises';
import { readFileSync, statSync } from 'node:fs';
import { isIP, type LookupFunction } from 'node:net';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import { isLoopback, isSameAddress, isWildcardHost } from '../../../common/domain/cluster/node-address.ts';
import { createLookupError } from '../../../common/ports/byte-network.ts';
import { declareLabels, type Meter } from '../../../common/ports/meter.ts';
import { POOL_THREADS } from '../disk/drive-io.ts';

export type LookupResult = 'ok' | 'nxdomain' | 'timeout' | 'error';

/** IPv4 addresses come first. */
type Addresses = readonly [string, ...string[]];

export interface NameSources {
  readonly hostsPath: string;
  readonly resolvConfPath: string;
  /** Called again whenever resolv.conf has changed. */
  readonly createDnsClient: () => Record<'resolve4' | 'resolve6', (name: string) => Promise<string[]>>;
  readonly getaddrinfo: (name: string) => Promise<readonly string[]>;
}

const SYSTEM_SOURCES: NameSources = {
  hostsPath: '/etc/hosts',
  resolvConfPath: '/etc/resolv.conf',
  createDnsClient: () => new Resolver({ timeout: 300, tries: 3 }),
  getaddrinfo: async (name) => (await lookup(name, { all: true })).map(({ address }) => address),
};
const MAX_THREADS = Math.max(1, Math.floor(POOL_THREADS / 8));
const MAX_QUEUED_NAMES = 64;
const LOOKUP_RESULTS: readonly LookupResult[] = ['ok', 'nxdomain', 'timeout', 'error'];

export class NameResolver {
  readonly #sources: NameSources;
  readonly #getHosts: () => ReadonlyMap<string, readonly string[]>;
  readonly #getDns: () => SearchList & { readonly client: ReturnType<NameSources['createDnsClient']> };
  /** The running and queued calls of getaddrinfo, by name. */
  readonly #fallbacks = new Map<string, Promise<readonly string[]>>();
  readonly #waiters: (() => void)[] = [];

  constructor(sources: NameSources) {
    this.#sources = sources;
    this.#getHosts = cacheParsedFile(sources.hostsPath, parseHosts);
    this.#getDns = cacheParsedFile(sources.resolvConfPath, (lines) => ({
      ...parseSearchList(lines),
      client: sources.createDnsClient(),
    }));
  }

  /**
   * @param needsIpv6 - Whether to query IPv6 addresses even if there are IPv4 addresses.
   * @throws Error with the error of getaddrinfo in `code`, such as ENOTFOUND or EAI_AGAIN.
   */
  async resolve(host: string, needsIpv6: boolean): Promise<Addresses> {
    if (isIP(host) !== 0) return [host];
    const name = host.toLowerCase();
    const addresses =
      this.#getHosts().get(name.replace(/\.$/, '')) ??
      (await this.#queryDns(name, needsIpv6)) ??
      (await this.#callGetaddrinfo(name));
    const [first, ...others] = addresses.toSorted((a, b) => isIP(a) - isIP(b));
    if (first === undefined) throw createLookupError('ENOTFOUND', host);
    return [first, ...others];
  }

  async #queryDns(name: string, needsIpv6: boolean): Promise<readonly string[] | null> {
    const { client, ...searchList } = this.#getDns();
    for (const candidate of listCandidates(name, searchList)) {
      const queryIpv6 = (): Promise<string[]> => client.resolve6(candidate).catch(() => []);
      const ipv6 = needsIpv6 ? queryIpv6() : null;
      try {
        return [...(await client.resolve4(candidate)), ...((await ipv6) ?? [])];
      } catch (error) {
        const code = getErrnoCode(error);
        if (code === 'ENOTFOUND') continue;
        // After a server failure, a later candidate could be a different host.
        if (code !== 'ENODATA') return null;
        const addresses = await (ipv6 ?? queryIpv6());
        if (addresses.length > 0) return addresses;
      }
    }
    return null;
  }

  async #callGetaddrinfo(name: string): Promise<readonly string[]> {
    const pending = this.#fallbacks.get(name);
    if (pending !== undefined) return await pending;
    if (this.#waiters.length >= MAX_QUEUED_NAMES) throw createLookupError('EAI_AGAIN', name);
    const turn = Promise.withResolvers<void>();
    if (this.#fallbacks.size < MAX_THREADS) turn.resolve();
    else this.#waiters.push(turn.resolve);
    const call = turn.promise.then(() => this.#sources.getaddrinfo(name));
    this.#fallbacks.set(name, call);
    try {
      return await call;
    } finally {
      this.#fallbacks.delete(name);
      this.#waiters.shift()?.();
    }
  }
}

/** One per process, like the thread pool. */
const systemResolver = new NameResolver(SYSTEM_SOURCES);

/** Returns the host's preferred IP address. @throws Error as `NameResolver.resolve` does. */
export async function resolveHost(host: string): Promise<string> {
  return host === 'localhost' ? '127.0.0.1' : (await systemResolver.resolve(host, false))[0];
}

/** The name that this process advertises, and the interface on which it listens for peers. */
export interface OwnHost {
  readonly name: string;
  readonly listenHost: string;
}

/**
 * Like `resolveHost`, for a peer. Debian's hosts file maps the machine's own name to 127.0.1.1. The other drives of
 * the machine advertise that name too, but listen where this one does.
 */
export async function resolvePeer(host: string, own?: OwnHost, resolve = resolveHost): Promise<string> {
  const address = await resolve(host);
  if (own === undefined || isWildcardHost(own.listenHost) || isLoopback(host) || !isLoopback(address)) return address;
  return isSameAddress(`${host}:0`, `${own.name}:0`) ? await resolve(own.listenHost) : address;
}

/** Returns all IP addresses of the host. @throws Error as `NameResolver.resolve` does. */
export function resolveAllAddresses(host: string): Promise<Addresses> {
  return systemResolver.resolve(host, true);
}

/** The `lookup` option for a socket, which would otherwise call getaddrinfo without a limit. */
export const lookupForSocket: LookupFunction = (host, { all }, callback) => {
  resolveAllAddresses(host).then(
    (addresses) => {
      const records = addresses.map((address) => ({ address, family: isIP(address) }));
      callback(null, all === true ? records : addresses[0], isIP(addresses[0]));
    },
    (error: Error) => callback(error, ''),
  );
};

/** Returns an `onLookup` callback that counts lookups by result. */
export function countLookups(meter: Meter): (result: LookupResult) => void {
  const lookups = meter.counter({
    name: 'dht_peer_dns_lookups_total',
    help: 'DNS lookups of peer host names, excluding cache hits.',
    ...declareLabels({ result: LOOKUP_RESULTS }),
  });
  return (result) => {
    lookups.add(1, { result });
  };
}

export function classifyLookupError(error: unknown): LookupResult {
  const code = getErrnoCode(error);
  return code === 'ENOTFOUND' ? 'nxdomain' : code === 'EAI_AGAIN' ? 'timeout' : 'error';
}

/** The words of each line, in lowercase and without comments. */
type Lines = readonly (readonly string[])[];

/**
 * Returns a getter that parses the file again if it has changed. A missing file is empty. The reads are synchronous,
 * because asynchronous ones would queue behind disk I/O.
 */
function cacheParsedFile<T>(path: string, parse: (lines: Lines) => T): () => T {
  let cached: { readonly version: string; readonly value: T } | null = null;
  return () => {
    try {
      const { ino, size, ctimeMs } = statSync(path);
      const version = `${ino} ${size} ${ctimeMs}`;
      if (cached?.version !== version) {
        const lines = readFileSync(path, 'utf8').toLowerCase().split('\n');
        cached = { version, value: parse(lines.map((line) => line.replace(/#.*/, '').trim().split(/\s+/))) };
      }
    } catch (error) {
      // Any other error, such as EMFILE, says nothing about the content.
      if (cached === null || (getErrnoCode(error) === 'ENOENT' && cached.version !== ''))
        cached = { version: '', value: parse([]) };
    }
    return cached.value;
  };
}

function parseHosts(lines: Lines): ReadonlyMap<string, readonly string[]> {
  const hosts = new Map<string, readonly string[]>();
  for (const [address = '', ...names] of lines) {
    if (isIP(address) === 0) continue;
    for (const name of names.map((it) => it.replace(/\.$/, ''))) hosts.set(name, [...(hosts.get(name) ?? []), address]);
  }
  if (!hosts.has('localhost')) hosts.set('localhost', ['127.0.0.1', '::1']);
  return hosts;
}

/** See resolv.conf(5). */
interface SearchList {
  readonly domains: readonly string[];
  readonly ndots: number;
}

function parseSearchList(lines: Lines): SearchList {
  const domains = lines.findLast(([keyword]) => keyword === 'search' || keyword === 'domain')?.slice(1) ?? [];
  const options = lines.filter(([keyword]) => keyword === 'options').flat();
  const ndots = options.findLast((option) => /^ndots:\d+$/.test(option))?.slice('ndots:'.length);
  return { domains: domains.filter((domain) => domain !== '.'), ndots: Number(ndots ?? 1) };
}

function listCandidates(name: string, { domains, ndots }: SearchList): readonly string[] {
  if (name.endsWith('.')) return [name];
  const qualified = domains.map((domain) => `${name}.${domain}`);
  return name.split('.').length > ndots ? [name, ...qualified] : [...qualified, name];
}
