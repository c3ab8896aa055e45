import { beforeAll, describe, expect, test } from '@jest/globals';
import type { SimulationResult } from '../../simulation/harness/simulation.ts';
import { Simulation } from '../../simulation/harness/simulation.ts';
import { SimulatedRing } from './simulated-ring.ts';
import { ExerciseSteps } from './exercise-steps.ts';

describe('Chord acceptance tests in the simulator (16 key bits, one token per node)', () => {
  const sim = new Simulation({ seed: 1, durationMsMax: 600_000, eventsMax: 10_000_000, linesMax: 10_000 });
  const { steps } = new ExerciseSteps(new SimulatedRing(sim));
  const passedTitles: string[] = [];
  let result: SimulationResult | null = null;

  beforeAll(async () => {
    result = await sim.run(async () => {
      for (const { title, run } of steps) {
        sim.note('step', title);
        await run();
        passedTitles.push(title);
      }
    });
  });

  test.each(steps)('$title', ({ title }) => {
    if (passedTitles.includes(title)) return;
    throw new Error(`${result?.violations.join('\n')}\n\n${result?.lines.slice(-40).join('\n')}`);
  });

  test('no invariant is violated', () => {
    expect(result?.violations).toEqual([]);
  });
});
