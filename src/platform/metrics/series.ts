/**
 * Stores the series of one metric in a tree with one level per label. A lookup costs one map access per label and
 * allocates nothing.
 */
import type { Labels, MetricOptions } from '../../common/ports/meter.ts';

const NO_LABELS: Labels = {};

interface Branch<T> {
  byValue: Map<string | undefined, Branch<T>> | null;
  series: T | null;
}

export class Series<T extends object> {
  readonly #labelNames: readonly string[];
  readonly #create: (labels: Labels) => T;
  readonly #root: Branch<T> = { byValue: null, series: null };
  readonly #all = new Set<T>();

  constructor({ labelNames = [], initial = [] }: MetricOptions, create: (labels: Labels) => T) {
    this.#labelNames = labelNames;
    this.#create = create;
    if (labelNames.length === 0) this.getOrCreate();
    for (const labels of initial) this.getOrCreate(labels);
  }

  /** Returns the series for these labels, creating it if necessary. */
  getOrCreate(labels = NO_LABELS): T {
    let branch = this.#root;
    for (const name of this.#labelNames) {
      const byValue = (branch.byValue ??= new Map<string | undefined, Branch<T>>());
      let next = byValue.get(labels[name]);
      if (next === undefined) byValue.set(labels[name], (next = { byValue: null, series: null }));
      branch = next;
    }
    if (branch.series === null) this.#all.add((branch.series = this.#create(labels)));
    return branch.series;
  }

  remove(labels: Labels): void {
    const prune = (branch: Branch<T>, [name, ...rest]: readonly string[]): void => {
      if (branch.series !== null) this.#all.delete(branch.series);
      branch.series = null;
      if (name === undefined) return;
      const next = branch.byValue?.get(labels[name]);
      if (next !== undefined) prune(next, rest);
      if ((next?.byValue?.size ?? 0) === 0) branch.byValue?.delete(labels[name]);
    };
    prune(this.#root, this.#labelNames);
  }

  all(): Iterable<T> {
    return this.#all;
  }
}
