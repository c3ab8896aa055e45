import path from 'node:path';
import { expect, test } from '@jest/globals';
import { build } from 'esbuild';
import { BUNDLE_OPTIONS } from '../../../scripts/bundle.ts';

const ROOT = path.resolve(import.meta.dirname, '../../..');
const { metafile } = await build({ ...BUNDLE_OPTIONS, absWorkingDir: ROOT, packages: 'external', write: false });

/** Returns the source directories and packages that load with the entry point and this module. */
function listLoaded(module: string): string[] {
  const files = new Set(['src/app/main.ts', `src/app/program/${module}`]);
  for (const file of files)
    for (const { kind, path: imported } of metafile.inputs[file]?.imports ?? [])
      if (kind !== 'dynamic-import') files.add(imported);
  return [...new Set([...files].map((file) => file.split('/', 2).join('/')))];
}

test('a CLI command does not load the server', () => {
  const loaded = listLoaded('commands.ts');
  expect(loaded).toContain('commander');
  expect(loaded.filter((directory) => /^src\/(api|kv|model|node|storage)$/.test(directory))).toEqual([]);
});

test.each(['node-command.ts', 'run-server.ts', 'run-drives.ts'])('%s does not load the CLI', (module) => {
  const loaded = listLoaded(module);
  expect(loaded).toContain('src/storage');
  expect(loaded).not.toContain('commander');
});
