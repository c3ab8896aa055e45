/**
 * Minimizes a failing simulation run by delta debugging: removes progressively smaller groups of faults and client
 * operations as long as the run still fails in the same way.
 *
 * Two failures are the same if their first violations match, ignoring names, numbers and IDs. Removing an item shifts
 * later timing and may hide a race, so each attempt tries several timing variations. The search is bounded by run count
 * instead of wall time, to stay deterministic. Source: [DeltaDebugging] "Simplifying and isolating failure-inducing
 * input".
 */
import type { RunCase } from './run-case.ts';
import { HEALTHY_NETWORK } from './sim-network.ts';

export interface ShrinkDeps {
  /** Runs the case and returns its first violation, or null. */
  readonly findViolation: (runCase: RunCase) => Promise<string | null>;
  readonly onProgress: (text: string) => void;
}

export interface ShrinkOptions {
  readonly runsMax: number;
  /** Number of timing variations per attempt. */
  readonly timingVariations: number;
}

/** Normalizes a violation by removing names, numbers and IDs. */
export function normalizeViolation(violation: string): string {
  const firstLine = violation.split('\n', 1)[0] ?? '';
  return firstLine
    .replace(/"[^"]*"/g, '"?"')
    .replace(/\bnode:\d+/g, 'node')
    .replace(/\b[0-9a-f]{8,}\b/g, 'id')
    .replace(/\d+/g, '#')
    .replace(/: after .*| at the end, expected.*/, '')
    .slice(0, 80);
}

export class Shrinker {
  readonly #deps: ShrinkDeps;
  readonly #options: ShrinkOptions;
  #runs = 0;
  #normalizedViolation = '';

  constructor(deps: ShrinkDeps, options: ShrinkOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  get runs(): number {
    return this.#runs;
  }

  /** Returns the smallest case found with the same failure, or null if `initialCase` does not fail. */
  async shrink(initialCase: RunCase): Promise<RunCase | null> {
    const violation = await this.#deps.findViolation(initialCase);
    if (violation === null) return null;
    this.#normalizedViolation = normalizeViolation(violation);
    let smallestCase = await this.#shrinkFaults(initialCase);
    for (const change of [{ network: HEALTHY_NETWORK }, { livenessMode: null }, { disaster: null }])
      smallestCase =
        (await this.#reproduce({ ...smallestCase, plan: { ...smallestCase.plan, ...change } })) ?? smallestCase;
    smallestCase = await this.#shrinkOperations(smallestCase);
    return await this.#shrinkFaults(smallestCase);
  }

  async #shrinkFaults(initialCase: RunCase): Promise<RunCase> {
    const withFaults = (runCase: RunCase, faults: RunCase['plan']['faults']): RunCase => ({
      ...runCase,
      plan: { ...runCase.plan, faults, addsFallbackFaults: false },
    });
    // By default, a run adds a crash and a join if its plan lacks them. Disable that, or removed faults would return.
    const withoutFallback = (await this.#reproduce(withFaults(initialCase, initialCase.plan.faults))) ?? initialCase;
    if (withoutFallback === initialCase && initialCase.plan.addsFallbackFaults) return initialCase;
    return await this.#reduce(withoutFallback, withoutFallback.plan.faults, withFaults, 'faults');
  }

  async #shrinkOperations(initialCase: RunCase): Promise<RunCase> {
    return await this.#reduce(
      initialCase,
      initialCase.operations,
      (runCase, remainingItems) => ({ ...runCase, operations: remainingItems }),
      'operations',
    );
  }

  async #reduce<T>(
    initialCase: RunCase,
    initialItems: readonly T[],
    build: (runCase: RunCase, remainingItems: readonly T[]) => RunCase,
    label: string,
  ): Promise<RunCase> {
    let smallestCase = initialCase;
    let items = initialItems;
    let groupSize = Math.ceil(items.length / 2);
    while (items.length > 0 && this.#runs < this.#options.runsMax) {
      let hasShrunk = false;
      for (let offset = 0; offset < items.length && this.#runs < this.#options.runsMax;) {
        const remainingItems = [...items.slice(0, offset), ...items.slice(offset + groupSize)];
        const failingCase = await this.#reproduce(build(smallestCase, remainingItems));
        if (failingCase === null) {
          offset += groupSize;
          continue;
        }
        smallestCase = failingCase;
        items = remainingItems;
        hasShrunk = true;
      }
      this.#deps.onProgress(`${items.length} ${label} left after ${this.#runs} runs`);
      if (groupSize === 1 && !hasShrunk) break;
      groupSize = Math.max(1, Math.min(Math.ceil(groupSize / 2), items.length));
    }
    return smallestCase;
  }

  /**
   * Tries several timing variations of the case, and returns the first that reproduces the failure, or null. `salt` is
   * the case file's field name for the timing seed.
   */
  async #reproduce(runCase: RunCase): Promise<RunCase | null> {
    for (let i = 0; i < this.#options.timingVariations && this.#runs < this.#options.runsMax; i++) {
      const attempt = { ...runCase, salt: runCase.salt + i };
      this.#runs++;
      const violation = await this.#deps.findViolation(attempt);
      if (violation !== null && normalizeViolation(violation) === this.#normalizedViolation) return attempt;
    }
    return null;
  }
}
