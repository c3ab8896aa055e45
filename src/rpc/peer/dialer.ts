/**
 * Dials peers by host name, so that a running cluster does not depend on DNS.
 *
 * A dial waits only briefly for a lookup if it has an address to fall back on: the last one that a lookup returned, or
 * the one from which the peer has connected. Such an address is *stale*, and may belong to another process by now. The
 * caller must check who responds. Source: protocol#name-resolution.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { MAX_MEMBERS } from '../../common/domain/limits.ts';
import { isIpAddress, parseAddress, type NodeAddress } from '../../common/domain/cluster/node-address.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { createLookupError, type ByteNetwork, type ByteStream } from '../../common/ports/byte-network.ts';
import type { Clock } from '../../common/ports/clock.ts';

export interface DialerDeps {
  readonly network: ByteNetwork;
  readonly clock: Clock;
  readonly rules: Pick<Rules, 'keepLastAddress'>;
}

export type DialResult = { readonly isStale: boolean } & (
  | { readonly stream: ByteStream }
  | { readonly stream: null; readonly error: unknown }
);

const ADDRESS_TTL_MS = 5_000;
/** Well within the time for a ping or a dial-back. */
const LOOKUP_WAIT_MS = 100;
/** A lookup that is pending for this long no longer prevents another. */
const LOOKUP_RETRY_MS = 5_000;
const PREFETCH_AGE_MS = 300_000;
/** Leaves room for seeds and former members. */
const MAX_HOSTS = 2 * MAX_MEMBERS;

interface Lookup {
  readonly startedAt: MonotonicMs;
  /** Called when the lookup ends. */
  readonly waiters: Set<() => void>;
}

interface Host {
  resolved: { readonly ip: string; readonly startedAt: MonotonicMs; readonly at: MonotonicMs } | null;
  /** The source address of the host's latest connection. Behind NAT, it cannot be dialed. */
  observedIp: string | null;
  /** The ports at which to try `observedIp` next. One node that is down must not redirect the others on its host. */
  readonly observedPorts: Set<number>;
  /** Whether a dial has failed since the latest lookup started. */
  hasFailed: boolean;
  lookup: Lookup | null;
  lookupError: unknown;
}

export class Dialer {
  readonly #deps: DialerDeps;
  /** By name, least recently used first. */
  readonly #hosts = new Map<string, Host>();

  constructor(deps: DialerDeps) {
    this.#deps = deps;
  }

  /** Never rejects. `timeoutMs` includes the lookup. See `ByteNetwork.dial` for `isBulk`. */
  async dial({ host: name, port }: NodeAddress, timeoutMs: number, isBulk = false): Promise<DialResult> {
    if (isIpAddress(name)) return await this.#connect({ host: name, port }, timeoutMs, isBulk, false);
    const { clock } = this.#deps;
    const startedAt = clock.monotonicNow();
    const host = this.#getHost(name);
    if (!this.#isFresh(host) || host.hasFailed) await this.#awaitLookup(name, host, timeoutMs);
    const ip = this.#selectIp(host, port);
    if (ip === null)
      return { stream: null, isStale: false, error: host.lookupError ?? createLookupError('EAI_AGAIN', name) };
    const remainingMs = timeoutMs - elapsedMs(startedAt, clock.monotonicNow());
    const result = await this.#connect({ host: ip, port }, remainingMs, isBulk, !this.#isFresh(host));
    if (result.stream === null) this.#markFailed(host, ip, port);
    return result;
  }

  /** See `ByteNetwork.offloadsBulk`. */
  offloadsBulk({ host }: NodeAddress): boolean {
    return this.#deps.network.offloadsBulk?.(host) ?? false;
  }

  /** Reports that the wrong process responded at the name's address. The next dial repeats the lookup. */
  invalidate({ host: name, port }: NodeAddress): void {
    const host = this.#hosts.get(name);
    if (host !== undefined) this.#markFailed(host, this.#selectIp(host, port), port);
  }

  /** Records that the peer that advertises `advertise` has connected from `remote`. Both are `host:port`. */
  recordSource(advertise: string, remote: string): void {
    const name = parseAddress(advertise)?.host;
    const ip = /^\[?(?:::ffff:)?(.+?)\]?:\d+$/.exec(remote)?.[1];
    if (name !== undefined && ip !== undefined && !isIpAddress(name)) this.#getHost(name).observedIp = ip;
  }

  /** Looks up the names without a recent address, in case their first dial comes during an outage. */
  prefetch(addresses: readonly string[]): void {
    for (const name of new Set(addresses.map((address) => parseAddress(address)?.host))) {
      if (name === undefined || isIpAddress(name)) continue;
      const host = this.#getHost(name);
      if (!this.#isFresh(host, PREFETCH_AGE_MS)) this.#startLookup(name, host);
    }
  }

  #connect(address: NodeAddress, timeoutMs: number, isBulk: boolean, isStale: boolean): Promise<DialResult> {
    return this.#deps.network.dial(address, timeoutMs, isBulk).then(
      (stream) => ({ stream, isStale }),
      (error: unknown) => ({ stream: null, isStale, error }),
    );
  }

  #isFresh({ resolved }: Host, ttlMs = ADDRESS_TTL_MS): boolean {
    return resolved !== null && elapsedMs(resolved.at, this.#deps.clock.monotonicNow()) < ttlMs;
  }

  #selectIp(host: Host, port: number): string | null {
    const resolvedIp = host.resolved?.ip ?? null;
    if (this.#isFresh(host)) return resolvedIp;
    if (!this.#deps.rules.keepLastAddress) return null;
    return host.observedPorts.has(port) ? (host.observedIp ?? resolvedIp) : (resolvedIp ?? host.observedIp);
  }

  #markFailed(host: Host, ip: string | null, port: number): void {
    host.hasFailed = true;
    if (ip === host.observedIp) host.observedPorts.delete(port);
    else host.observedPorts.add(port);
  }

  /** Resolves when the lookup has ended, or it is time to do without it. */
  #awaitLookup(name: string, host: Host, timeoutMs: number): Promise<void> {
    const { clock, rules } = this.#deps;
    const { startedAt, waiters } = this.#startLookup(name, host);
    const graceMs = LOOKUP_WAIT_MS - elapsedMs(startedAt, clock.monotonicNow());
    const hasFallback = rules.keepLastAddress && (host.resolved !== null || host.observedIp !== null);
    const waitMs = hasFallback ? Math.min(timeoutMs, graceMs) : timeoutMs;
    if (waitMs <= 0) return Promise.resolve();
    return new Promise((resolve) => {
      const finish = (): void => {
        timer.cancel();
        waiters.delete(finish);
        resolve();
      };
      const timer = clock.after(waitMs, finish);
      waiters.add(finish);
    });
  }

  /** Returns the pending lookup, if there is a recent one. */
  #startLookup(name: string, host: Host): Lookup {
    const { clock, network } = this.#deps;
    const startedAt = clock.monotonicNow();
    if (host.lookup !== null && elapsedMs(host.lookup.startedAt, startedAt) < LOOKUP_RETRY_MS) return host.lookup;
    const lookup: Lookup = { startedAt, waiters: new Set() };
    host.lookup = lookup;
    host.hasFailed = false;
    const finish = (error: unknown): void => {
      host.lookupError = error;
      if (host.lookup === lookup) host.lookup = null;
      for (const waiter of lookup.waiters) waiter();
    };
    network.lookup(name).then((ip) => {
      // A late reply must not replace the result of a later lookup.
      if (host.resolved === null || host.resolved.startedAt <= startedAt) {
        host.resolved = { ip, startedAt, at: clock.monotonicNow() };
        host.observedPorts.clear();
      }
      finish(null);
    }, finish);
    return lookup;
  }

  #getHost(name: string): Host {
    const host = this.#hosts.get(name) ?? {
      resolved: null,
      observedIp: null,
      observedPorts: new Set<number>(),
      hasFailed: false,
      lookup: null,
      lookupError: null,
    };
    this.#hosts.delete(name);
    this.#hosts.set(name, host);
    const [oldest] = this.#hosts.keys();
    if (oldest !== undefined && this.#hosts.size > MAX_HOSTS) this.#hosts.delete(oldest);
    return host;
  }
}
