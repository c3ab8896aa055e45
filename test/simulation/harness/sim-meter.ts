/** No-op meter. Simulations are verified by checkers instead of metrics. */
import type { Counter, Histogram, Meter } from '../../../src/common/ports/meter.ts';

const IGNORE = (): void => {};
const METRIC = { add: IGNORE, set: IGNORE, remove: IGNORE, observe: IGNORE };

export const SIM_METER: Meter = {
  counter: () => METRIC,
  gauge: () => METRIC,
  histogram: () => METRIC,
  onScrape: IGNORE,
};

/** Returns a meter that reports the increments of one counter, and leaves the other metrics to `base`. */
export function watchCounter(name: string, add: Counter['add'], base = SIM_METER): Meter {
  return { ...base, counter: (options) => (options.name === name ? { add } : base.counter(options)) };
}

/** Returns a meter that reports the observations of one histogram. */
export function watchHistogram(name: string, observe: Histogram['observe']): Meter {
  return { ...SIM_METER, histogram: (options) => (options.name === name ? { observe } : METRIC) };
}
