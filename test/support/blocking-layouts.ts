/** The blocking forms of the layout computations, which a node runs in steps. */
import { computeInitialRangesInSteps } from '../../src/cluster/layout/layout-ranges.ts';
import { applyUpdateInSteps } from '../../src/cluster/layout/layout-update.ts';
import { planNextLayoutInSteps } from '../../src/cluster/layout/next-layout.ts';
import { allocateTokensInSteps } from '../../src/cluster/ring/token-allocation.ts';
import { runToEnd, type Steps } from '../../src/common/domain/steps.ts';

function toBlocking<Input extends unknown[], Result>(
  compute: (...input: Input) => Steps<Result>,
): (...input: Input) => Result {
  return (...input) => runToEnd(compute(...input));
}

export const computeInitialRanges = toBlocking(computeInitialRangesInSteps);
export const applyUpdate = toBlocking(applyUpdateInSteps);
export const planNextLayout = toBlocking(planNextLayoutInSteps);
export const allocateTokens = toBlocking(allocateTokensInSteps);
