/** No-op meter. Simulations are verified by checkers instead of metrics. */
import type { Meter } from '../../../src/common/ports/meter.ts';

const IGNORE = (): void => {};
const METRIC = { add: IGNORE, set: IGNORE, remove: IGNORE, observe: IGNORE };

export const SIM_METER: Meter = {
  counter: () => METRIC,
  gauge: () => METRIC,
  histogram: () => METRIC,
  onScrape: IGNORE,
};

/** Returns a meter that reports the increments of one counter. */
export function watchCounter(name: string, add: (count: number) => void): Meter {
  return { ...SIM_METER, counter: (options) => (options.name === name ? { ...METRIC, add } : METRIC) };
}
