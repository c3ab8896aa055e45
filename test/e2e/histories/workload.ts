/**
 * The workload whose history is checked for linearizability. Clients operate on a small set of keys. Each key is
 * replaced by a new key after a fixed number of operations, to keep the linearizability search short.
 *
 * An additional client writes each key under `set-` exactly once, as in Jepsen's set test. At the end, every key whose
 * write was acknowledged must be readable and listed.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { SimRandom } from '../../simulation/harness/sim-random.ts';
import { KnownVersions, RegisterClient, type ClientDeps, type WorkloadClient } from './register-client.ts';
import { VersionedClient } from './versioned-client.ts';

const ACTIVE_KEY_COUNT = 12;
const OPERATIONS_PER_KEY = 150;
const MAX_THINK_TIME_MS = 60;
const SET_WRITE_INTERVAL_MS = 150;
const WARM_UP_TIMEOUT_MS = 60_000;

/** Counts operation outcomes and tracks the longest time from a key's first failure to its next success. */
export class OutcomeStats {
  longestOutageMs = 0;
  readonly counts = { ok: 0, fail: 0, unknown: 0 };
  readonly #failingSince = new Map<string, number>();

  /**
   * Resolves after `count` operations have succeeded, so that the first fault hits keys that already have versions.
   * Resolves without an error after WARM_UP_TIMEOUT_MS; the run reports the failed operations later.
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
    this.longestOutageMs = Math.max(this.longestOutageMs, performance.now() - failingSinceMs);
  }
}

export function createClient(
  name: string,
  deps: ClientDeps,
  random: SimRandom,
  knownVersions: KnownVersions,
): WorkloadClient {
  const { target } = deps;
  return target.api === 's3'
    ? new VersionedClient(name, deps, target, random, knownVersions)
    : new RegisterClient(name, deps, target, random, knownVersions);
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
  const knownVersions = new KnownVersions();
  const operationsBySlot = new Map<number, number>();
  const nextKey = (slot: number): string => {
    const operationCount = operationsBySlot.get(slot) ?? 0;
    operationsBySlot.set(slot, operationCount + 1);
    const key = `${prefix}k-${slot}-${Math.floor(operationCount / OPERATIONS_PER_KEY)}`;
    keys.add(key);
    return key;
  };
  const runClient = async (name: string): Promise<void> => {
    const clientRandom = random.fork(name);
    const client = createClient(name, deps, clientRandom, knownVersions);
    while (!isStopped()) {
      await sleep(clientRandom.float() * maxThinkTimeMs);
      await client.runRandomOperation(nextKey(clientRandom.intBelow(ACTIVE_KEY_COUNT)));
    }
  };
  const runSetClient = async (): Promise<void> => {
    const client = createClient('set', deps, random.fork('set'), knownVersions);
    for (let i = 0; !isStopped(); i++) {
      const key = `${prefix}set-${String(i).padStart(5, '0')}`;
      keys.add(key);
      await client.put(key, { kind: 'absent' });
      await sleep(setIntervalMs);
    }
  };
  await Promise.all([runSetClient(), ...Array.from({ length: clients }, (_, i) => runClient(`c${i}`))]);
}
