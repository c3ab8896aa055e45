import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { scaled } from '../../../support/long-run.ts';
import type { Contents } from './contents.ts';
import { CURRENT, describeDrives, withFixture } from './current-release.ts';
import { listFixtures } from './fixture-files.ts';

interface ManifestLine {
  readonly status?: string;
  readonly name?: string;
  readonly versionId: string;
  readonly file?: string;
}

/** Returns the SHA-256 of each version by its name and version ID. SSE-C objects cannot be exported. */
function getExpectedFiles({ objects, versions }: Contents): Record<string, string> {
  const files: Record<string, string> = {};
  for (const { name, sha256 } of objects) if (sha256 !== null) files[`${name} null`] = sha256;
  for (const { bucket, key, versionId, sha256 } of versions)
    files[`${bucket}/${key} ${versionId}`] = key.startsWith('sse-c/') ? 'failed' : sha256;
  return files;
}

function readExportedFiles(directory: string): Record<string, string | undefined> {
  const lines = readFileSync(path.join(directory, '_dht/manifest.jsonl'), 'utf8').trim().split('\n');
  const files: Record<string, string | undefined> = {};
  for (const { status, name, versionId, file } of lines.map((line) => JSON.parse(line) as ManifestLine)) {
    if (name === undefined || status === 'delete-marker') continue;
    files[`${name} ${versionId}`] = file === undefined ? status : hash('sha256', readFileSync(`${directory}/${file}`));
  }
  return files;
}

/** The short form exports every format from one node, and the oldest and the newest shards. */
const isInShortForm = ({ name }: { readonly name: string }): boolean => /single$|^0\.[48]\.0-coded/.test(name);
const FIXTURES = scaled(listFixtures().filter(isInShortForm), listFixtures());

test.each(FIXTURES)('dht export yields every version of $name, and changes nothing', (fixture) =>
  withFixture(fixture, async (deployment) => {
    const before = describeDrives(deployment);
    const secret = fixture.topology.command === 'server' ? ['--cluster-secret-file', 'drive1/.dht/cluster-secret'] : [];
    const args = ['export', '--data-dir', ...deployment.drives, '--versions', ...secret, '-o', 'exported'];
    const run = deployment.run(CURRENT, args);
    const exitCode = await run.exit;
    const expected = getExpectedFiles(fixture.contents);
    const failures = Object.values(expected).filter((result) => result === 'failed').length;
    expect(run.stdout + run.stderr).toContain(` ${failures} failed`);
    expect(readExportedFiles(path.join(deployment.directory, 'exported'))).toEqual(expected);
    expect(exitCode).toBe(failures === 0 ? 0 : 1);
    expect(describeDrives(deployment)).toEqual(before);
  }),
);
