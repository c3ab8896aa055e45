/** A simulated three-node cluster that records the metrics of each node. */
import { expect } from '@jest/globals';
import { assertDefined } from '../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../src/common/domain/rules.ts';
import type { Labels } from '../../src/common/ports/meter.ts';
import type { SimNode } from '../simulation/harness/sim-node.ts';
import { RecordingMeter } from './recording-meter.ts';
import { Scenario } from './scenario.ts';

export const METERED_NODE_NAMES = ['a:1', 'b:1', 'c:1'];

export class MeteredCluster {
  readonly scenario = new Scenario(ALL_RULES);
  readonly #meters = new Map<string, RecordingMeter>();

  constructor() {
    this.scenario.createMeter = (name) => {
      const meter = new RecordingMeter();
      this.#meters.set(name, meter);
      return meter;
    };
  }

  readMetric(node: SimNode, name: string, labels: Labels = {}): number {
    return assertDefined(this.#meters.get(node.name), `the meter of ${node.name}`).value(name, labels);
  }

  nodeId(node: SimNode): string {
    return this.scenario.getInstance(node).service.view().nodeId;
  }

  async run(steps: (nodes: readonly [SimNode, SimNode, SimNode]) => Promise<void>): Promise<void> {
    const violations = await this.scenario.run(async () => {
      const [a, b, c] = await this.scenario.bootstrap(METERED_NODE_NAMES);
      await steps([assertDefined(a, 'a'), assertDefined(b, 'b'), assertDefined(c, 'c')]);
    });
    expect(violations).toEqual([]);
  }
}
