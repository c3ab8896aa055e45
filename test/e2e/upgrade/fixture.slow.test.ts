import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { RealCluster, waitUntil } from '../../support/real-cluster.ts';
import { completeUpload, connect, describeDataset, getCustomerKey, sendJson } from './dataset.ts';
import { extractFixture, FIXTURE_020, FIXTURE_030, startFixtureNode } from './fixture.ts';

let cluster: RealCluster;

beforeEach(async () => {
  cluster = await RealCluster.create();
});

afterEach(() => cluster.stop());

function readDataFiles(): Record<string, string> {
  const entries = globSync('data/**', { cwd: cluster.directory, withFileTypes: true });
  const files = entries
    .filter((entry) => entry.isFile() && entry.name !== 'lock.file')
    .map(({ parentPath, name }) => path.join(parentPath, name));
  return Object.fromEntries(files.map((file) => [file, readFileSync(file, 'base64')]));
}

test('what release 0.3.0 migrated or wrote reads back the same, and its open uploads complete', async () => {
  const contents = extractFixture(cluster, FIXTURE_030);
  const node = await startFixtureNode(cluster);
  expect(Object.fromEntries(await describeDataset(node))).toEqual(Object.fromEntries(contents.responses));
  // The export decrypts the secret of every access key, webhook and target.
  await sendJson(node, 'POST', 'config/export', {});
  const s3 = connect(node);
  for (const upload of contents.uploads) {
    const { Bucket, Key } = upload.target;
    await completeUpload(s3, upload);
    const { Body } = await s3.getObject({ Bucket, Key, ...getCustomerKey(Key) });
    expect(await Body?.transformToString('base64')).toBe(upload.data);
  }
}, 120_000);

test('a data directory of release 0.2 is refused and left unchanged', async () => {
  extractFixture(cluster, FIXTURE_020);
  const before = readDataFiles();
  await expect(startFixtureNode(cluster)).rejects.toThrow('exited');
  const readLog = (): string => readFileSync(path.join(cluster.directory, 'node.log'), 'utf8');
  await waitUntil(() => Promise.resolve(readLog().includes('Run release 0.3.0')), 5_000, 'the way out is logged');
  expect(readDataFiles()).toEqual(before);
}, 60_000);
