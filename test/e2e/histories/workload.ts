/**
 * What clients do to a ring whose history is recorded. Keys come in slots: each key serves some hundred operations and
 * gives its slot to a fresh one, so that the search of the checker stays short.
 *
 * Beside the registers one client writes names of a set, each once: what was acknowledged has to be there at the end,
 * in the gets and in the listings of every node.
 */
import type { SimRandom } from '../../simulation/harness/sim-random.ts';
import { KnownVersions, RegisterClient, type ClientDeps, type WorkloadClient } from './register-client.ts';
import { VersionedClient } from './versioned-client.ts';

const SLOTS = 12;
const OPERATIONS_PER_KEY = 150;
const THINK_MS_MAX = 60;
const SET_PAUSE_MS = 150;
const WARM_UP_MS_MAX = 60_000;

/** For how long keys got no answer: from the first refusal after an answer to the next answer. */
export class Availability {
  longestMs = 0;
  readonly counts = { ok: 0, fail: 0, unknown: 0 };
  readonly #refusedSince = new Map<string, number>();

  /**
   * Resolves after `count` operations have succeeded, so that the first fault hits keys that already have versions.
   * Gives up after a minute; the run then shows why.
   */
  async waitForSuccesses(count: number): Promise<void> {
    const deadline = performance.now() + WARM_UP_MS_MAX;
    while (this.counts.ok < count && performance.now() < deadline) await pause(20);
  }

  answered(what: 'ok' | 'fail' | 'unknown', key: string): void {
    this.counts[what] += 1;
    if (what !== 'ok') {
      if (!this.#refusedSince.has(key)) this.#refusedSince.set(key, performance.now());
      return;
    }
    const since = this.#refusedSince.get(key);
    if (since === undefined) return;
    this.#refusedSince.delete(key);
    this.longestMs = Math.max(this.longestMs, performance.now() - since);
  }
}

export function createClient(name: string, deps: ClientDeps, random: SimRandom, known: KnownVersions): WorkloadClient {
  const { target } = deps;
  return target.api === 's3'
    ? new VersionedClient(name, deps, target, random, known)
    : new RegisterClient(name, deps, target, random, known);
}

/** Runs clients until `isOver`; every key that they touch begins with `prefix` and is added to `keys`. */
export async function workload(
  clients: number,
  deps: ClientDeps,
  random: SimRandom,
  keys: Set<string>,
  isOver: () => boolean,
  thinkMsMax = THINK_MS_MAX,
  setPauseMs = SET_PAUSE_MS,
  prefix = '',
): Promise<void> {
  const known = new KnownVersions();
  const uses = new Map<number, number>();
  const keyOf = (slot: number): string => {
    const used = uses.get(slot) ?? 0;
    uses.set(slot, used + 1);
    const key = `${prefix}k/${slot}-${Math.floor(used / OPERATIONS_PER_KEY)}`;
    keys.add(key);
    return key;
  };
  const client = async (name: string): Promise<void> => {
    const own = random.fork(name);
    const one = createClient(name, deps, own, known);
    while (!isOver()) {
      await pause(own.float() * thinkMsMax);
      await one.operate(keyOf(own.below(SLOTS)));
    }
  };
  const setClient = async (): Promise<void> => {
    const one = createClient('set', deps, random.fork('set'), known);
    for (let i = 0; !isOver(); i++) {
      const key = `${prefix}set/${String(i).padStart(5, '0')}`;
      keys.add(key);
      await one.put(key, { kind: 'absent' });
      await pause(setPauseMs);
    }
  };
  await Promise.all([setClient(), ...Array.from({ length: clients }, (_, i) => client(`c${i}`))]);
}

const pause = (ms: number): Promise<void> =>
  new Promise((resolve) => {
    setTimeout(resolve, ms);
  });
