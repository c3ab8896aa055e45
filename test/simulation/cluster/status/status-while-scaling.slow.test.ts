/** While no node is down and nothing is damaged, no node may report that any data is unavailable. */
import { expect, test } from '@jest/globals';
import { CodedScenario, generateText, type CodedScenarioOptions } from '../../../support/coded-scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';

type Nodes = readonly [SimNode, SimNode, SimNode, ...SimNode[]];

async function run(
  code: string,
  options: CodedScenarioOptions,
  script: (scenario: CodedScenario, nodes: Nodes) => Promise<void>,
): Promise<void> {
  const scenario = new CodedScenario(code, options);
  const violations = await scenario.runOnCluster(async (all) => {
    const nodes = all as Nodes;
    await scenario.waitUntilHealthy(nodes[0]);
    await script(scenario, nodes);
  });
  expect(violations).toEqual([]);
}

/** Samples the status of every serving node, and returns the distinct summaries that report unavailable data. */
async function listOutages(scenario: CodedScenario, durationMs: number): Promise<readonly string[]> {
  const outages = new Set<string>();
  for (const endMs = scenario.sim.clock.nowMs() + durationMs; scenario.sim.clock.nowMs() < endMs;) {
    const serving = scenario.cluster.nodes().filter((node) => node.instance()?.service.view().state === 'serving');
    for (const { health, ranges, safety } of await Promise.all(serving.map((node) => scenario.getStatus(node))))
      if (health === 'unavailable' || ranges.unavailable > 0) outages.add(safety);
    await scenario.sleep(150);
  }
  return [...outages];
}

async function putMany(scenario: CodedScenario, coordinator: SimNode, count: number, prefix = 'object'): Promise<void> {
  const names = Array.from({ length: count }, (_, i) => `${prefix} ${i}`);
  await Promise.all(names.map((name) => scenario.put(coordinator, name, generateText(name, 9_000))));
}

/** Makes two nodes join in one rebalance. Resolves when that has started. */
async function joinBoth(scenario: CodedScenario): Promise<readonly string[]> {
  const names = ['node:4', 'node:5'];
  const proposals = scenario.hold(({ kind }) => kind === 'layout-prepare');
  for (const name of names) scenario.join(name);
  await scenario.sleep(500);
  proposals.drop();
  await scenario.waitUntil(() => scenario.cluster.newestLayout()?.phase === 'moving', 'the rebalance starts');
  expect(scenario.cluster.newestLayout()?.members).toHaveLength(5);
  return names;
}

/** Requests an uncached status, and returns the age of the last anti-entropy pass in the member's first report. */
async function fetchSyncAgeMs(
  scenario: CodedScenario,
  entry: SimNode,
  member: SimNode,
): Promise<number | null | undefined> {
  await scenario.sleep(1_000);
  const ages: (number | null)[] = [];
  const observer = scenario.hold((message, from) => {
    if (message.kind === 'report-reply' && from === member.name) ages.push(message.report.syncAgeMs);
    return false;
  });
  await scenario.getStatus(entry);
  observer.drop();
  return ages[0];
}

const COPIES = { isReplicated: true, tokensPerNode: 4 };

test.each([true, false])('two nodes join at once and learn of it late (replicated: %s)', (isReplicated) =>
  run('2+1', { ...COPIES, isReplicated }, async (scenario, [first]) => {
    await putMany(scenario, first, 10);
    const names = await joinBoth(scenario);
    for (const name of names) scenario.getNode(name).setDiskLatency(300);
    expect(await listOutages(scenario, 2_500)).toEqual([]);
  }),
);

test('a rebalance ends during a poll that began before it', () =>
  run('2+1', COPIES, async (scenario, [first, second]) => {
    await scenario.sleep(300);
    const replies = scenario.hold(({ kind }, _from, to) => kind === 'reports' && to === second.name);
    const status = scenario.getStatus(first);
    await joinBoth(scenario);
    await scenario.waitUntil(() => scenario.getInstance(first).layout()?.phase === 'stable', 'the rebalance ends');
    replies.drop();
    expect(await status).toMatchObject({ phase: 'stable', ranges: { unavailable: 0 } });
  }));

test('a member reports no anti-entropy pass from before the end of a rebalance', () =>
  run('2+1', COPIES, async (scenario, [first, , third]) => {
    await joinBoth(scenario);
    const proposals = scenario.hold(({ kind }) => kind === 'layout-prepare' || kind === 'layout-accept');
    // The restart begins a pass, which skips the moving ranges.
    await scenario.sleep(500);
    third.crash();
    third.start();
    await scenario.sleep(5_000);
    expect(scenario.getInstance(third).layout()?.phase).toBe('moving');
    expect(await fetchSyncAgeMs(scenario, first, third)).toBeNull();

    proposals.drop();
    await scenario.waitUntilQuiescent();
    expect(await fetchSyncAgeMs(scenario, first, third)).toBeNull();
    // That status request has started a new pass.
    expect(await fetchSyncAgeMs(scenario, first, third)).toEqual(expect.any(Number));
  }));

test.each(['leave', 'stop'] as const)('a node gives no verdict after a %s, even to a request in flight', (action) =>
  run('2+1', COPIES, async (scenario, [first]) => {
    const instance = scenario.getInstance(first);
    const { service } = instance;
    scenario.hold(({ kind }, from) => (kind === 'report' || kind === 'reports') && from === first.name);
    const scrape = (): Promise<unknown> =>
      service.refreshReports('scrape').then(
        () => service.ring().ranges,
        (error: unknown) => error,
      );
    const inFlight = scrape();
    await (action === 'leave' ? service.leave() : instance.stop());
    expect([await inFlight, await scrape()]).toMatchObject([
      { code: 'DHT_ERR_NOT_READY' },
      { code: 'DHT_ERR_NOT_READY' },
    ]);
  }),
);

test('two nodes leave at once, and a member is slow to persist the last layout', () =>
  run('2+1', COPIES, async (scenario, [first, , third]) => {
    const names = await joinBoth(scenario);
    await scenario.waitUntil(() => scenario.cluster.newestLayout()?.phase === 'stable', 'the joins end');
    await scenario.waitUntilHealthy(first);
    const proposals = scenario.hold(({ kind }) => kind === 'layout-prepare');
    for (const name of names) void scenario.getInstance(scenario.getNode(name)).service.leave();
    await scenario.sleep(500);
    proposals.drop();
    await scenario.waitUntil(() => scenario.getInstance(third).layout()?.phase === 'moving', 'the handoff starts');
    third.setDiskLatency(1_000);
    expect(await listOutages(scenario, 10_000)).toEqual([]);
    expect(scenario.getInstance(third).layout()?.members).toHaveLength(3);
  }));

test('two nodes report late', () =>
  run('2+1', COPIES, async (scenario, [first]) => {
    await scenario.sleep(6_000);
    const hold = scenario.hold(({ kind }) => kind === 'report' || kind === 'reports');
    const status = scenario.getStatus(first);
    await scenario.sleep(2_000);
    hold.drop();
    expect((await status).ranges.unavailable).toBe(0);
  }));

test('two replicas fail to download the bodies of different writes', () =>
  run('2+1', { isReplicated: true }, async (scenario, [first, ...others]) => {
    scenario.hold(({ kind }) => kind === 'chunk-fetch' || kind === 'missed');
    // A node downloads eight bodies at a time, and must lack more than its report has gaps for.
    for (let round = 0; round < 3; round++) {
      for (const { name } of others) {
        const uploads = scenario.hold(({ kind }, _from, to) => kind === 'stage' && to === name);
        await putMany(scenario, first, 8, `${name} ${round}`);
        uploads.drop();
      }
      await scenario.sleep(12_000);
    }
    const { members, ranges } = await scenario.getStatus(first);
    expect(members.filter(({ isComplete }) => !isComplete)).toHaveLength(2);
    expect(ranges.unavailable).toBe(0);
    scenario.join('node:4');
    expect(await listOutages(scenario, 1_000)).toEqual([]);
  }));

test('a full copy that is still downloading after five seconds does not count', () =>
  run('2+1', { isReplicated: true }, async (scenario, [first, second]) => {
    scenario.hold(({ kind }) => kind === 'chunk-fetch');
    scenario.hold(({ kind }, _from, to) => kind === 'stage' && to === second.name);
    await putMany(scenario, first, 1);
    await scenario.sleep(6_500);
    const { health, tolerance } = await scenario.getStatus(first);
    expect({ health, losses: tolerance.drives.losses }).toEqual({ health: 'degraded', losses: 1 });
  }));
