/**
 * Resolves peer host names, with a short-lived cache. It queries DNS directly because getaddrinfo runs on the thread
 * pool, where it can queue behind disk I/O for seconds. getaddrinfo is only the fallback for /etc/hosts and search
 * domains. Source: protocol#overload.
 */
import { lookup, Resolver } from 'node:dns/promises';
import { isIP } from 'node:net';
import { declareLabels, type Meter } from '../../common/ports/meter.ts';

export type LookupResult = 'ok' | 'nxdomain' | 'timeout' | 'error';

const CACHE_TTL_MS = 5000;
const QUERY_TIMEOUT_MS = 300;
const QUERY_ATTEMPTS = 2;
const MAX_CACHE_ENTRIES = 10_000;
const LOOKUP_RESULTS: readonly LookupResult[] = ['ok', 'nxdomain', 'timeout', 'error'];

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

export class NameResolver {
  readonly #resolver = new Resolver({ timeout: QUERY_TIMEOUT_MS, tries: QUERY_ATTEMPTS });
  readonly #cache = new Map<string, { readonly address: string; readonly expiresAtMs: number }>();

  readonly #onLookup: (result: LookupResult) => void;

  constructor(onLookup: (result: LookupResult) => void = () => undefined) {
    this.#onLookup = onLookup;
  }

  /**
   * Returns an IP address for the host.
   *
   * @throws Error with the resolver error in `code`.
   */
  async resolve(host: string): Promise<string> {
    if (isIP(host) !== 0) return host;
    if (host === 'localhost') return '127.0.0.1';
    const cached = this.#cache.get(host);
    if (cached !== undefined && cached.expiresAtMs > performance.now()) return cached.address;
    const address = await this.#queryAndCount(host);
    if (this.#cache.size >= MAX_CACHE_ENTRIES) this.#cache.clear();
    this.#cache.set(host, { address, expiresAtMs: performance.now() + CACHE_TTL_MS });
    return address;
  }

  /** Drops the cached address, for example after a failed connection attempt. */
  invalidate(host: string): void {
    this.#cache.delete(host);
  }

  async #queryAndCount(host: string): Promise<string> {
    try {
      const address = await this.#query(host);
      this.#onLookup('ok');
      return address;
    } catch (error) {
      this.#onLookup(classifyFailure(error));
      throw error;
    }
  }

  async #query(host: string): Promise<string> {
    try {
      const [first] = await this.#resolver.resolve4(host);
      if (first !== undefined) return first;
    } catch {
      // The name is not in DNS, or there is no DNS server. Fall back to getaddrinfo.
    }
    return (await lookup(host, { order: 'ipv4first' })).address;
  }
}

function classifyFailure(error: unknown): LookupResult {
  switch (error instanceof Error && 'code' in error ? error.code : '') {
    case 'ENOTFOUND':
    case 'ENODATA':
      return 'nxdomain';
    case 'EAI_AGAIN':
    case 'ETIMEOUT':
    case 'ETIMEDOUT':
      return 'timeout';
    default:
      return 'error';
  }
}
