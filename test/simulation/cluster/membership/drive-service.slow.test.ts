/** `dht drive` refuses what would make data unavailable. The supervisor is a fake that stops a node after a delay. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { DriveAction, SupervisedDrive } from '../../../../src/common/domain/drives/drive-control.ts';
import type { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { Sleeper } from '../../../../src/common/pacing/sleeper.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { MachineCluster } from '../machine-cluster.ts';

const STOP_DELAY_MS = 10_000;
const HOSTS = ['a', 'b', 'c'];
const SEEDS = HOSTS.map((host, index) => `${host}:${index + 1}`);

interface Fixture {
  readonly nodes: readonly DhtNode[];
  readonly sleep: (ms: number) => Promise<void>;
  /** Resolves to the drive's state, or to the code and message of the error. */
  readonly run: (via: number, action: DriveAction, drive: string, isForced?: boolean) => Promise<string>;
}

/** Runs three copies on the drives /1, /2 and /3, whose supervisor every node reaches unless the options differ. */
async function runCluster(body: (fixture: Fixture) => Promise<void>, { isSupervised = true } = {}): Promise<void> {
  const cluster = new MachineCluster();
  const sleep = (ms: number): Promise<void> => new Sleeper(cluster.sim.clock).wait(ms);
  const states: SupervisedDrive['state'][] = HOSTS.map(() => 'running');
  const nodes: DhtNode[] = [];
  if (isSupervised)
    cluster.controlDrive = ({ action, drive }) => {
      const index = Number(drive.at(-1)) - 1;
      if (action === 'offline') {
        states[index] = 'stopping';
        void sleep(STOP_DELAY_MS).then(async () => {
          await nodes[index]?.stop();
          states[index] = 'offline';
        });
      } else if (action !== 'find') states[index] = 'stopped';
      const state = states[index];
      return Promise.resolve(state ? { path: `/${index + 1}`, member: `localhost:${index + 1}`, state } : null);
    };
  const run: Fixture['run'] = (via, action, drive, isForced = false) =>
    assertDefined(nodes[via], 'node')
      .serviceDrive({ action, drive, isForced })
      .then(
        ({ state }) => state,
        ({ code, message }: DhtError) => `${code}: ${message}`,
      );
  const { violations } = await cluster.sim.run(async () => {
    for (const [index, host] of HOSTS.entries()) {
      const machine = cluster.createMachine(host, index + 1);
      nodes.push(await cluster.start(machine, SEEDS, undefined, { bootstrapExpect: HOSTS.length }));
    }
    await cluster.waitUntil('all nodes are ready', () => nodes.every((node) => node.readiness().isOk));
    await sleep(5_000);
    await body({ nodes, sleep, run });
  });
  expect(violations).toEqual([]);
}

test('of two concurrent commands that the cluster cannot both afford, exactly one succeeds', async () => {
  await runCluster(async ({ run }) => {
    const results = await Promise.all([run(0, 'offline', 'localhost:/2'), run(1, 'offline', 'localhost:/3')]);
    expect(results.toSorted()).toEqual([expect.stringContaining('DHT_ERR_DRIVE_NEEDED'), 'stopping']);
  });
});

test('a second drive is refused while the first stops and afterwards, unless it is forced', async () => {
  await runCluster(async ({ run, sleep }) => {
    expect(await run(0, 'offline', 'localhost:2')).toBe('stopping');
    expect(await run(2, 'offline', 'localhost:/3')).toContain('Another drive is being taken offline');
    await sleep(STOP_DELAY_MS);
    expect(await run(0, 'offline', 'localhost:/2')).toBe('offline');
    expect(await run(0, 'offline', 'localhost:/3')).toContain('would be unavailable without localhost:/3');
    expect(await run(0, 'offline', 'localhost:/3', true)).toBe('stopping');
  });
});

test('a member whose report is still cached does not count once it has stopped', async () => {
  await runCluster(async ({ nodes, run }) => {
    await nodes[0]?.refreshReports();
    await nodes[1]?.stop();
    expect(await run(0, 'offline', 'localhost:/3')).toContain('DHT_ERR_DRIVE_NEEDED');
  });
});

test('a replacement is accepted only while the other drives have all data, unless it is forced', async () => {
  await runCluster(async ({ nodes, run, sleep }) => {
    await run(0, 'offline', 'localhost:/2');
    await sleep(2 * STOP_DELAY_MS);
    expect(await run(0, 'replace', 'localhost:/2')).toBe('stopped');
    await nodes[2]?.stop();
    expect(await run(0, 'replace', 'localhost:/2')).toContain('the old drive localhost:/2 may hold it');
    expect(await run(0, 'replace', 'localhost:/2', true)).toBe('stopped');
  });
});

test.each([
  ['localhost:/9', true, 'DHT_ERR_NOT_FOUND'],
  ['elsewhere:/1', true, 'DHT_ERR_NOT_FOUND'],
  ['/1', true, 'expected HOST:/path'],
  ['b:/2', false, 'To unmount its drive, stop that node'],
])('%s is rejected with an explanation', async (drive, isSupervised, expected) => {
  await runCluster(async ({ run }) => expect(await run(0, 'offline', drive)).toContain(expected), { isSupervised });
});
