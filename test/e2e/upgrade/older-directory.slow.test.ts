/** Release 0.5.0 wrote the archive: `data` as `dht node`, and `volume` and the two drives as `dht server`. */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { beforeEach, describe, expect, test } from '@jest/globals';
import { rejectOlderVolumes } from '../../../src/app/program/older-volumes.ts';
import { DEFAULT_SETTINGS } from '../../../src/config/settings.ts';
import { readVolumeDrive } from '../../../src/platform/runtime/disk/drive-files.ts';
import { directory, Program, useTestDirectory } from '../../support/program.ts';

const ARCHIVE = path.join(import.meta.dirname, 'release-0.5.0.tar.gz');
const ROOT_KEY = { MINIO_ROOT_USER: 'fixture', MINIO_ROOT_PASSWORD: 'fixture-password' };
const NODE = 'node --host localhost --port 10200';

useTestDirectory();

beforeEach(() => {
  execFileSync('tar', ['-xzf', ARCHIVE, '--no-same-owner'], { cwd: directory });
});

/** The modification time of a directory also reveals a file that was created and deleted again. */
function describeFiles(): string[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => {
    const file = path.join(directory, name);
    const stats = statSync(file);
    return `${name} ${stats.mtimeMs} ${stats.isFile() ? hash('sha256', readFileSync(file)) : ''}`;
  });
}

test.each([
  `${NODE} --data-dir data`,
  `${NODE} --data-dir data --restore first`,
  `${NODE} --data-dir empty,data`,
  'server volume',
  'server empty drive1 drive2',
  'salvage --data-dir volume',
  'export --data-dir data -o empty',
])(
  'dht %s refuses a directory of release 0.5.0, and changes nothing',
  async (command) => {
    mkdirSync(path.join(directory, 'empty'));
    const before = describeFiles();
    const program = new Program(command.split(' '), command.startsWith('server') ? ROOT_KEY : {});
    expect(await program.exit).toBeGreaterThan(0);
    expect(program.stderr).toContain('Start release 0.6.0');
    expect(describeFiles()).toEqual(before);
  },
  60_000,
);

describe('a host with one directory of release 0.5.0', () => {
  const getDrive = (number: number): string => `${directory}/drive${number}/.dht`;
  const getOlderNode = (): string => `${getDrive(2)}/localhost_22302`;
  const check = (host = 'localhost'): Promise<void> =>
    rejectOlderVolumes(
      { ...DEFAULT_SETTINGS, host, port: 22301, dataDir: `${getDrive(1)},${getDrive(2)}` },
      readVolumeDrive,
    );

  function takeOffline(): void {
    const manifest = { generation: 3, basePort: 22301, initialPorts: [], nodes: [], offline: [getDrive(2)] };
    writeFileSync(`${getDrive(1)}/drives.json`, JSON.stringify(manifest));
  }

  beforeEach(() => {
    rmSync(`${getDrive(1)}/localhost_22301`, { recursive: true });
    mkdirSync(`${getDrive(1)}/localhost_22301`);
  });

  test.each(['localhost', 'renamed'])('is refused if it would run that node as %s', async (host) => {
    await expect(check(host)).rejects.toThrow(`${getOlderNode()} has the format of release 0.5.0`);
  });

  test.each([
    ['is offline', takeOffline],
    ['has left the cluster', () => writeFileSync(`${getDrive(2)}/decommissioned`, '')],
    ['belongs to another host', () => renameSync(getOlderNode(), `${getDrive(2)}/other_22302`)],
    ['was set aside', () => renameSync(getOlderNode(), `${getDrive(1)}/backup_2026`)],
  ])('is accepted if that node %s', async (_situation, arrange) => {
    arrange();
    await expect(check()).resolves.toBeUndefined();
  });
});
