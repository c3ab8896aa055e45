import { execFileSync } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { RealCluster, waitUntil } from '../../support/real-cluster.ts';
import { FIXTURE_FILE, startFixtureNode } from './fixture.ts';

let cluster: RealCluster;

beforeEach(async () => {
  cluster = await RealCluster.create();
});

afterEach(() => cluster.stop());

function readDataFiles(): Record<string, string> {
  const entries = globSync('data/**', { cwd: cluster.directory, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => path.join(parentPath, name));
  return Object.fromEntries(files.map((file) => [file, readFileSync(file, 'base64')]));
}

test('a data directory of release 0.2 is refused and left unchanged', async () => {
  execFileSync('tar', ['-xzf', FIXTURE_FILE, '--no-same-owner'], { cwd: cluster.directory });
  const before = readDataFiles();
  await expect(startFixtureNode(cluster, null)).rejects.toThrow('exited');
  const readLog = (): string => readFileSync(path.join(cluster.directory, 'node.log'), 'utf8');
  await waitUntil(() => Promise.resolve(readLog().includes('Run release 0.3.0')), 5_000, 'the way out is logged');
  expect(readDataFiles()).toEqual(before);
}, 60_000);
