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
