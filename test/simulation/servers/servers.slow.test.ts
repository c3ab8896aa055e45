/** `dht server` grows into a cluster, and its hosts are renamed. Source: protocol#renaming. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { IS_LONG_RUN } from '../../support/long-run.ts';
import type { ServerMachine } from './server-machine.ts';
import { grow, renameAtOnce, renameInTurn, ServerRun } from './server-run.ts';

const TIMEOUT_MS = 120_000;
const NAMES = ['h1', 'h2', 'h3'];
const SEEDS = Array.from({ length: IS_LONG_RUN ? 20 : 1 }, (_, seed) => seed);

type Three = [ServerMachine, ServerMachine, ServerMachine];

async function simulate(main: (run: ServerRun) => Promise<void>, seed = 0): Promise<void> {
  expect(await new ServerRun(seed).run(main)).toBeNull();
}

async function startSingle(run: ServerRun): Promise<ServerMachine> {
  const machine = run.addMachine(1);
  machine.start(['/data1']);
  await run.populate([machine]);
  machine.crash();
  return machine;
}

const getStatus = ({ nodes }: ServerMachine) => assertDefined(nodes[0], 'a node').ring();
const listDirectories = ({ drives }: ServerMachine) => drives.map(({ nodeDirectory }) => nodeDirectory);

describe.each([
  ['a server grows into a cluster', grow],
  ['all hosts are renamed', renameAtOnce],
  ['one host at a time is renamed', renameInTurn],
])('%s', (_, main) => {
  test.each(SEEDS)('seed %i', (seed) => simulate(main, seed), TIMEOUT_MS);
});

test('a grown server reports its single copy, and then offers the code of its drives', () =>
  simulate(async (run) => {
    const old = await startSingle(run);
    run.addMachine(2);
    run.addMachine(2);
    const urls = run.assignNames(NAMES);
    old.start(urls);
    await run.sim.clock.sleep(3_000);
    expect(getStatus(old).safety).toContain('Degraded: Each object has only one replica');
    expect(JSON.stringify(getStatus(old))).not.toMatch(/Add (\d|a|two) node/);
    await run.settle(urls);
    await old.nodes[0]?.refreshReports();
    expect(getStatus(old).warnings.join()).toMatch(/"dht topology code 3\+2" \(this raises the usable capacity from/);
  }));

test('empty hosts wait for the server with the data, even if it is listed last', () =>
  simulate(async (run) => {
    const old = await startSingle(run);
    const added = [run.addMachine(1), run.addMachine(1)];
    const urls = run.assignNames(NAMES, [...added, old]);
    for (const machine of added) machine.start(urls);
    await run.sim.clock.sleep(10_000);
    expect(added.map(listDirectories).flat()).toEqual([null, null]);
    await run.settle(urls);
  }));

test('a volume that returns after its host has formed an empty cluster is kept, and grows once that is gone', () =>
  simulate(async (run) => {
    run.checksClusters = false;
    const old = await startSingle(run);
    const volume = old.drives;
    old.drives = run.createDrives(2);
    const added = run.addMachine(1);
    const urls = run.assignNames(NAMES);
    for (const machine of run.machines) machine.start(urls);
    await run.sim.clock.sleep(8_000);
    old.crash();
    old.drives = [...volume, ...old.drives.slice(1)];
    old.start(urls);
    await run.sim.clock.sleep(5_000);
    expect(listDirectories(old)).toEqual(['localhost_7400', 'h1_7401']);
    for (const machine of run.machines) machine.crash();
    [old.drives, added.drives] = [[...volume, ...run.createDrives(1)], run.createDrives(1)];
    await run.settle(urls);
  }));

test('a second server with data waits instead of serving beside the first', () =>
  simulate(async (run) => {
    run.checksClusters = false;
    const [first, second] = [await startSingle(run), await startSingle(run)];
    const urls = run.assignNames(NAMES);
    first.start(urls);
    await run.sim.clock.sleep(2_000);
    second.start(urls);
    await run.sim.clock.sleep(5_000);
    expect([listDirectories(first), listDirectories(second)]).toEqual([['h1_7400'], ['localhost_7400']]);
  }));

test('the drive of another host waits while that host is down, and is refused once it replies', () =>
  simulate(async (run) => {
    const [h1, h2] = (await run.bootstrap(NAMES, 1)) as Three;
    for (const machine of [h1, h2]) machine.crash();
    [h1.drives, h2.drives] = [run.createDrives(1), h1.drives];
    const urls = run.assignNames(NAMES);
    h2.start(urls);
    await run.sim.clock.sleep(5_000);
    h1.start(urls);
    await run.sim.clock.sleep(3_000);
    expect(h2.refusal).toContain('the drives belong to the host h1:9000');
    expect(listDirectories(h2)).toEqual(['h1_7400']);
  }));

test('the drive of a host that was renamed earlier is refused too', () =>
  simulate(async (run) => {
    const [a, b] = (await run.bootstrap(['a', 'b'], 2)) as Three;
    for (const machine of [a, b]) machine.crash();
    const urls = run.assignNames(NAMES);
    await run.settle(urls);
    for (const machine of [a, b]) machine.crash();
    b.drives = a.drives.splice(1, 1, ...run.createDrives(1)).concat(run.createDrives(1));
    for (const machine of [a, b]) machine.start(urls);
    await run.sim.clock.sleep(3_000);
    expect(b.refusal).toContain('the drives belong to the host h1:9000');
  }));

test('a host returns to directories only if it holds the whole cluster', () =>
  simulate(async (run) => {
    const [alone] = (await run.bootstrap(['h1'], 2)) as Three;
    alone.crash();
    await run.settle(['/data1', '/data2']);
    alone.crash();
    run.addMachine(1);
    await run.settle(run.assignNames(NAMES));
    alone.crash();
    alone.start(['/data1', '/data2']);
    await run.sim.clock.sleep(1_000);
    expect(alone.refusal).toContain('only a part of a cluster of 3 drives on h1, h2');
  }));
