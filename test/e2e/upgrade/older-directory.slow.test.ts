/** Release 0.5.0 wrote the archive: `data` as `dht node`, and `volume` and the two drives as `dht server`. */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { directory, Program, useTestDirectory } from '../../support/program.ts';

const ARCHIVE = path.join(import.meta.dirname, 'release-0.5.0.tar.gz');
const ROOT_KEY = { MINIO_ROOT_USER: 'fixture', MINIO_ROOT_PASSWORD: 'fixture-password' };
const NODE = 'node --host localhost --port 10200';

useTestDirectory();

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
    execFileSync('tar', ['-xzf', ARCHIVE, '--no-same-owner'], { cwd: directory });
    mkdirSync(path.join(directory, 'empty'));
    const before = describeFiles();
    const program = new Program(command.split(' '), command.startsWith('server') ? ROOT_KEY : {});
    expect(await program.exit).toBeGreaterThan(0);
    expect(program.stderr).toContain('Start release 0.6.0');
    expect(describeFiles()).toEqual(before);
  },
  60_000,
);
