/** A process that is briefly out of file descriptors must neither exit nor lose a state file. */
import { expect, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';

/** Fails the first two calls of each kind that needs a descriptor, per path. Spares bodies: an upload may fail. */
function injectShortages(disk: Disk, isRunning: () => boolean, failed: Map<string, number>): Disk {
  for (const operation of ['open', 'readFile', 'list', 'syncDirectory'] as const) {
    const run = disk[operation].bind(disk) as (...args: unknown[]) => Promise<never>;
    disk[operation] = (...args: unknown[]): Promise<never> => {
      const call = [operation, ...args.slice(0, 2)].join(' ');
      const count = failed.get(call) ?? 0;
      if (!isRunning() || count === 2 || /\/(bodies|staging)\b/.test(call)) return run(...args);
      failed.set(call, count + 1);
      return Promise.reject(new DhtError('DHT_ERR_OVERLOADED', 'the process is out of file descriptors (EMFILE)'));
    };
  }
  return disk;
}

test('nodes bootstrap, join and store objects although every file is briefly impossible to open', async () => {
  const scenario = new CodedScenario('2+1');
  const failures = new Map<string, number>();
  const starts: string[] = [];
  scenario.wrapDisk = (disk, name) => {
    starts.push(name);
    const isRunning = (): boolean => scenario.cluster.nodes().some((node) => node.name === name && node.instance());
    return injectShortages(disk, isRunning, failures);
  };
  const violations = await scenario.runOnCluster(async () => {
    expect(await scenario.put(scenario.getNode('node:1'), 'x', generateText('x'))).toBe('stored');
    const joined = scenario.join('node:4');
    await scenario.waitUntilQuiescent();
    await scenario.waitUntilHealthy(joined);
    expect(await scenario.get(joined, 'x')).toBe(generateText('x'));
  });
  expect(violations).toEqual([]);
  expect(starts).toHaveLength(4);
  expect([...failures.keys()].join()).toContain('node.json.tmp');
});
