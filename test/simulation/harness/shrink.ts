/**
 * Minimizes a failing case by delta debugging. It removes ever smaller groups of faults and client operations while the
 * run still fails in the same way.
 *
 * Two failures are the same if their first violations match, ignoring names, numbers and IDs. Removing an item shifts
 * later timing and may hide a race, so each attempt tries several timing variations. The search is bounded by
 * run count instead of wall time, to stay deterministic. Source: [DeltaDebugging] "Simplifying and isolating
 * failure-inducing input".
 */
import type { OperationId, RunCase } from './run-case.ts';
import { HEALTHY_NETWORK } from './sim-network.ts';

export interface ShrinkDeps {
  /** Runs the case and returns its first violation, or null. */
  readonly findViolation: (runCase: RunCase) => Promise<string | null>;
  /** Returns all operations that the case executed. */
  readonly listOperations: (runCase: RunCase) => readonly OperationId[];
  readonly onProgress: (text: string) => void;
}

export interface ShrinkOptions {
  readonly runsMax: number;
  /** Number of timing variations per attempt. */
  readonly timingVariations: number;
}

/** Normalizes a violation by removing names, numbers and IDs. */
export function normalizeViolation(violation: string): string {
  const first = violation.split('\n', 1)[0] ?? '';
  return first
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
  #kind = '';

  constructor(deps: ShrinkDeps, options: ShrinkOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  get runs(): number {
    return this.#runs;
  }

  /** Returns the smallest case found with the same failure, or null if `start` does not fail. */
  async shrink(start: RunCase): Promise<RunCase | null> {
    const violation = await this.#deps.findViolation(start);
    if (violation === null) return null;
    this.#kind = normalizeViolation(violation);
    let smallest = await this.#shrinkFaults(start);
    for (const change of [{ network: HEALTHY_NETWORK }, { livenessMode: null }, { disaster: null }])
      smallest = (await this.#reproduce({ ...smallest, plan: { ...smallest.plan, ...change } })) ?? smallest;
    smallest = await this.#shrinkOperations(smallest);
    return await this.#shrinkFaults(smallest);
  }

  async #shrinkFaults(start: RunCase): Promise<RunCase> {
    const withFaults = (runCase: RunCase, faults: RunCase['plan']['faults']): RunCase => ({
      ...runCase,
      plan: { ...runCase.plan, faults, addsFallbackFaults: false },
    });
    // Disable the crash and join that a run adds when its plan has none, or they would replace the removed faults.
    const withoutFallback = (await this.#reproduce(withFaults(start, start.plan.faults))) ?? start;
    if (withoutFallback === start && start.plan.addsFallbackFaults) return start;
    return await this.#reduce(withoutFallback, withoutFallback.plan.faults, withFaults, 'faults');
  }

  async #shrinkOperations(start: RunCase): Promise<RunCase> {
    const operations = start.operations ?? this.#deps.listOperations(start);
    return await this.#reduce(start, operations, (runCase, kept) => ({ ...runCase, operations: kept }), 'operations');
  }

  async #reduce<T>(
    start: RunCase,
    all: readonly T[],
    build: (runCase: RunCase, kept: readonly T[]) => RunCase,
    label: string,
  ): Promise<RunCase> {
    let smallest = start;
    let items = all;
    let groupSize = Math.ceil(items.length / 2);
    while (items.length > 0 && this.#runs < this.#options.runsMax) {
      let hasShrunk = false;
      for (let at = 0; at < items.length && this.#runs < this.#options.runsMax;) {
        const kept = [...items.slice(0, at), ...items.slice(at + groupSize)];
        const failing = await this.#reproduce(build(smallest, kept));
        if (failing === null) {
          at += groupSize;
          continue;
        }
        smallest = failing;
        items = kept;
        hasShrunk = true;
      }
      this.#deps.onProgress(`${items.length} ${label} left after ${this.#runs} runs`);
      if (groupSize === 1 && !hasShrunk) break;
      groupSize = Math.max(1, Math.min(Math.ceil(groupSize / 2), items.length));
    }
    return smallest;
  }

  /**
   * Returns the case with a timing variation (its stored `salt` field) that reproduces the failure, or null if none
   * does.
   */
  async #reproduce(runCase: RunCase): Promise<RunCase | null> {
    for (let i = 0; i < this.#options.timingVariations && this.#runs < this.#options.runsMax; i++) {
      const attempt = { ...runCase, salt: runCase.salt + i };
      this.#runs++;
      const violation = await this.#deps.findViolation(attempt);
      if (violation !== null && normalizeViolation(violation) === this.#kind) return attempt;
    }
    return null;
  }
}
