import { expect, test } from '@jest/globals';
import { JoinAndLayoutMetrics } from '../../../../../src/node/lifecycle/metrics/join-and-layout-metrics.ts';
import { PromMeter } from '../../../../../src/platform/metrics/prom-meter.ts';
import { Simulation } from '../../../../simulation/harness/simulation.ts';
import { buildStableLayout, toSortableNodeId } from '../../../cluster/ring/ring-fixture.ts';
import { buildMember } from '../../../../support/builders.ts';

const MEMBERS = ['a:1', 'b:1'].map((name, i) => buildMember(toSortableNodeId(name), name, [i, i + 10]));

async function runInSimulation(
  run: (context: {
    readonly metrics: JoinAndLayoutMetrics;
    readonly scrape: () => Promise<Readonly<Record<string, string>>>;
    readonly sleep: (ms: number) => Promise<void>;
  }) => Promise<void>,
  hasLayout = true,
): Promise<void> {
  const sim = new Simulation({ seed: 1, durationMsMax: 600_000, eventsMax: 10_000, linesMax: 10 });
  const meter = new PromMeter({ version: '0', revision: '0', nodeVersion: '0' });
  const metrics = new JoinAndLayoutMetrics(meter, sim.clock, () =>
    hasLayout ? { layout: buildStableLayout(MEMBERS), self: toSortableNodeId('a:1') } : null,
  );
  const scrape = async (): Promise<Readonly<Record<string, string>>> =>
    Object.fromEntries(
      [...(await meter.text()).matchAll(/^dht_ring_(\S+) (\S+)$/gm)].map(([, name, value]) => [
        name ?? '',
        value ?? '',
      ]),
    );
  const { violations } = await sim.run(() => run({ metrics, scrape, sleep: (ms) => sim.clock.sleep(ms) }));
  expect(violations).toEqual([]);
}

test('reports zero for the ring checksum and join attempts before the node has joined', () =>
  runInSimulation(async ({ scrape }) => {
    expect(await scrape()).toMatchObject({
      checksum: '0',
      tokens: '0',
      expected_members: '0',
      join_duration_seconds_count: '0',
      ...Object.fromEntries(
        ['ok', 'no_ring', 'rejected', 'unreachable'].map((result) => [`join_attempts_total{result="${result}"}`, '0']),
      ),
    });
  }, false));

test('reports the desired member count, or 0 if it is unknown', () =>
  runInSimulation(async ({ metrics, scrape }) => {
    let desiredCount: number | null = 3;
    metrics.setExpectedMembers(() => desiredCount);
    expect((await scrape())['expected_members']).toBe('3');
    desiredCount = null;
    expect((await scrape())['expected_members']).toBe('0');
  }));

test('records the join duration only once, and records when the cluster layout last changed', () =>
  runInSimulation(async ({ metrics, scrape, sleep }) => {
    const initialTimestamp = Number((await scrape())['last_change_timestamp_seconds']);
    await sleep(2_000);
    metrics.recordLayoutChange();
    metrics.recordReady();
    await sleep(3_000);
    metrics.recordReady();
    const samples = await scrape();
    expect(Number(samples['last_change_timestamp_seconds']) - initialTimestamp).toBeCloseTo(2);
    expect([samples['join_duration_seconds_count'], Number(samples['join_duration_seconds_sum'])]).toEqual(['1', 2]);
    expect(samples['tokens']).toBe('2');
  }));
