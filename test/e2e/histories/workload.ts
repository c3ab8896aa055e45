/**
 * The recorded workload. Clients operate on a small set of keys. Each key is retired after a fixed number of
 * operations, to keep the linearizability search short.
 *
 * One more client writes each `set/` key exactly once. Every acknowledged one must be readable and listed at the end.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { SimRandom } from '../../simulation/harness/sim-random.ts';
import { KnownVersions, RegisterClient, type ClientDeps, type WorkloadClient } from './register-client.ts';
import { VersionedClient } from './versioned-client.ts';

const SLOTS = 12;
const OPERATIONS_PER_KEY = 150;
const MAX_THINK_TIME_MS = 60;
const SET_WRITE_INTERVAL_MS = 150;
const WARM_UP_TIMEOUT_MS = 60_000;

/** Counts operation outcomes and tracks the longest time from a key's first failure to its next success. */
export class OutcomeStats {
  longestMs = 0;
  readonly counts = { ok: 0, fail: 0, unknown: 0 };
  readonly #failingSince = new Map<string, number>();

  /**
   * Resolves after `count` operations have succeeded, so that the first fault hits keys that already have versions.
   * Also resolves after a minute, leaving the run to report the failure.
   */
  async waitForSuccesses(count: number): Promise<void> {
    const deadline = performance.now() + WARM_UP_TIMEOUT_MS;
    while (this.counts.ok < count && performance.now() < deadline) await sleep(20);
  }

  record(outcome: 'ok' | 'fail' | 'unknown', key: string): void {
    this.counts[outcome] += 1;
    if (outcome !== 'ok') {
      if (!this.#failingSince.has(key)) this.#failingSince.set(key, performance.now());
      return;
    }
    const failingSinceMs = this.#failingSince.get(key);
    if (failingSinceMs === undefined) return;
    this.#failingSince.delete(key);
    this.longestMs = Math.max(this.longestMs, performance.now() - failingSinceMs);
  }
}

export function createClient(name: string, deps: ClientDeps, random: SimRandom, known: KnownVersions): WorkloadClient {
  const { target } = deps;
  return target.api === 's3'
    ? new VersionedClient(name, deps, target, random, known)
    : new RegisterClient(name, deps, target, random, known);
}

/** Runs clients until `isStopped` returns true. Every key starts with `prefix` and is added to `keys`. */
export async function runWorkload(
  clients: number,
  deps: ClientDeps,
  random: SimRandom,
  keys: Set<string>,
  isStopped: () => boolean,
  maxThinkTimeMs = MAX_THINK_TIME_MS,
  setIntervalMs = SET_WRITE_INTERVAL_MS,
  prefix = '',
): Promise<void> {
  const known = new KnownVersions();
  const uses = new Map<number, number>();
  const nextKey = (slot: number): string => {
    const used = uses.get(slot) ?? 0;
    uses.set(slot, used + 1);
    const key = `${prefix}k/${slot}-${Math.floor(used / OPERATIONS_PER_KEY)}`;
    keys.add(key);
    return key;
  };
  const runClient = async (name: string): Promise<void> => {
    const clientRandom = random.fork(name);
    const client = createClient(name, deps, clientRandom, known);
    while (!isStopped()) {
      await sleep(clientRandom.float() * maxThinkTimeMs);
      await client.operate(nextKey(clientRandom.below(SLOTS)));
    }
  };
  const runSetClient = async (): Promise<void> => {
    const client = createClient('set', deps, random.fork('set'), known);
    for (let i = 0; !isStopped(); i++) {
      const key = `${prefix}set/${String(i).padStart(5, '0')}`;
      keys.add(key);
      await client.put(key, { kind: 'absent' });
      await sleep(setIntervalMs);
    }
  };
  await Promise.all([runSetClient(), ...Array.from({ length: clients }, (_, i) => runClient(`c${i}`))]);
}
