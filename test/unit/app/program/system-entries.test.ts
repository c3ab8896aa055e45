import * as fs from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { createState } from '../../../../src/migration/conversion/conversion-state.ts';
import { removeSystemFiles } from '../../../../src/migration/conversion/deletion/system-removal.ts';
import { createServerFiles } from '../../../../src/app/program/server-files.ts';
import { readCertsDirectory } from '../../../../src/compat/minio/server/certs-directory.ts';
import { clearDirectory } from '../../../../src/platform/runtime/conversion/conversion-files.ts';
import { readDrive, readVolumeDrive } from '../../../../src/platform/runtime/disk/drive-files.ts';
import { NodeFileRemover } from '../../../../src/platform/runtime/conversion/node-file-remover.ts';
import { NodeReadOnlyFiles } from '../../../../src/platform/runtime/conversion/node-read-only-files.ts';
import { directory, useTestDirectory } from '../../../support/program.ts';

useTestDirectory();

function createFiles(...names: string[]): void {
  for (const name of names) {
    fs.mkdirSync(path.dirname(`${directory}/${name}`), { recursive: true });
    fs.writeFileSync(`${directory}/${name}`, '');
  }
}

function listFileNames(): string[] {
  const entries = fs.readdirSync(directory, { recursive: true, withFileTypes: true });
  return entries.flatMap((entry) => (entry.isFile() ? entry.name : [])).sort();
}

test('a drive with only system entries is empty, but not one with a hidden store', async () => {
  createFiles('@eaDir/a', 'System Volume Information/a', '.dht/._localhost_7400', '.dht/.nfs0001');
  expect(await readVolumeDrive(`${directory}/.dht`)).toMatchObject({ nodeDirectories: [], otherEntries: [] });
  createFiles('.dht-old/a', '.minio.sys/a');
  expect((await readVolumeDrive(`${directory}/.dht`)).otherEntries?.toSorted()).toEqual(['.dht-old', '.minio.sys']);
});

test('a certificate directory with only system entries leaves TLS off', async () => {
  createFiles('@eaDir/a', 'Thumbs.db');
  expect((await readCertsDirectory(createServerFiles(), directory, [])).defaultPair).toBeNull();
});

test('a listing with a limit returns only that many names', async () => {
  createFiles('bucket/a', 'bucket/b', 'bucket/c');
  expect(await createServerFiles().list(`${directory}/bucket`, 2)).toHaveLength(2);
  expect(await createServerFiles().list(`${directory}/missing`, 2)).toEqual([]);
});

test('a conversion that starts over keeps system entries, but no node', async () => {
  createFiles('.DS_Store', 'localhost_7400/node.json', 'localhost_7400/log/@eaDir/index', 'localhost_7401/node.json');
  await clearDirectory(directory, 'state');
  expect(listFileNames()).toEqual(['.DS_Store', 'index']);
  expect((await readDrive(directory)).nodeDirectories).toEqual([]);
});

test('the removal of .minio.sys keeps system entries', async () => {
  createFiles('.minio.sys/format.json', '.minio.sys/tmp/.trash/a', '.minio.sys/config/@eaDir/index');
  // Any other file in this directory is taken for MinIO's.
  createFiles('.minio.sys/tmp/@eaDir/thumbnail');
  const deps = { files: new NodeReadOnlyFiles(), remover: new NodeFileRemover(), drives: [directory] };
  await removeSystemFiles(
    { ...deps, saveState: (state) => Promise.resolve(state) },
    createState({ phase: 'converted' }),
  );
  expect(listFileNames()).toEqual(['index', 'thumbnail']);
});
