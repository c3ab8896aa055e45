/**
 * The component simulations draw their faults while they run, because a safe fault depends on the cluster's state. They
 * pass each draw through `choose` or `occurs`, which record it as data. A replay uses the stored values instead of the
 * draws, so a change to the probabilities or to the order of the draws does not change its configuration or its faults.
 */
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { SimRandom } from './sim-random.ts';
import { Simulation, type SimulationOptions } from './simulation.ts';

export interface ComponentCase {
  /** Drives whatever the case does not store, such as client requests and the fate of each message. */
  readonly seed: number;
  /** Varies the streams of `forkTiming`. */
  readonly salt: number;
  /** The successive values of each choice. */
  readonly choices?: Readonly<Record<string, readonly unknown[]>>;
  /** The virtual times of each fault that is drawn on every tick. */
  readonly timesMs?: Readonly<Record<string, readonly number[]>>;
}

export type SeedOrCase = number | ComponentCase;

export interface ComponentReport {
  /** Null if the run passed. */
  readonly violation: string | null;
  readonly counts: Readonly<Record<string, number>>;
  /** Replays this run. */
  readonly runCase: ComponentCase;
}

export class ComponentSimulation extends Simulation {
  readonly #stored: ComponentCase;
  readonly #choices: Record<string, unknown[]> = {};
  readonly #timesMs: Record<string, number[]> = {};

  constructor(source: SeedOrCase, limits: Pick<SimulationOptions, 'durationMsMax' | 'eventsMax'>) {
    const stored = typeof source === 'number' ? { seed: source, salt: 0 } : source;
    super({ ...limits, seed: stored.seed, linesMax: 0 });
    this.#stored = stored;
  }

  /**
   * Returns the next stored value of a choice, or `drawn` if there is none. The caller draws in a replay too, which
   * keeps the rest of its random stream as it was in the recorded run.
   *
   * @param drawn - JSON data.
   */
  choose<T>(name: string, drawn: T): T {
    const values = (this.#choices[name] ??= []);
    const stored = this.#stored.choices?.[name]?.[values.length];
    const value = stored === undefined ? drawn : (stored as T);
    values.push(value);
    // Some callers modify the value.
    return structuredClone(value);
  }

  /** Picks an item that is not data, such as a node, and records its index. The list may be shorter in a replay. */
  chooseItem<T>(name: string, random: SimRandom, items: readonly T[]): T {
    const index = this.choose(name, random.intBelow(items.length));
    return assertDefined(items[index % items.length], name);
  }

  /** Returns whether a fault occurs on the current tick. */
  occurs(fault: string, drawn: boolean): boolean {
    const nowMs = this.clock.nowMs();
    const { timesMs } = this.#stored;
    const isDue = timesMs === undefined ? drawn : timesMs[fault]?.includes(nowMs) === true;
    if (isDue) (this.#timesMs[fault] ??= []).push(nowMs);
    return isDue;
  }

  /** Returns a random stream that also depends on the salt. */
  forkTiming(label: string): SimRandom {
    const { salt } = this.#stored;
    return this.random.fork(salt === 0 ? label : `${label} ${salt}`);
  }

  toCase(): ComponentCase {
    return { seed: this.seed, salt: this.#stored.salt, choices: this.#choices, timesMs: this.#timesMs };
  }
}
