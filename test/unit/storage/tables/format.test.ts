/** The golden file holds a released format, and must stay readable. */
import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { encodeTableManifest } from '../../../../src/storage/tables/manifest-format.ts';
import { TABLE_TUNING, TableSet } from '../../../../src/storage/tables/table-set.ts';
import { TableFixture, toBytes } from './table-fixture.ts';

const GOLDEN_FILE = new URL('../../golden/tables-v1.json', import.meta.url);

test('version 1 is written and read unchanged, with any tuning', async () => {
  const fixture = new TableFixture('golden', { mergeWidth: 8 });
  await fixture.fill(0, 30, 'value');
  fixture.put('large', 'v'.repeat(300));
  await fixture.fill(3, 5, null);
  const files = Object.fromEntries(
    [...fixture.disk.snapshot('.a')].map(([path, bytes]) => [path, bytes.toString('base64')]),
  );
  expect(files).toEqual(JSON.parse(readFileSync(GOLDEN_FILE, 'utf8')));
  Object.assign(fixture.options, TABLE_TUNING);
  await fixture.reopen();
  await fixture.expectModel();
});

test.each([0, 128 * 252, 100_000])('a state of %i bytes is returned as it was given', async (length) => {
  const { set, deps, options } = new TableFixture('state');
  const state = Buffer.alloc(length, 'eleven byte');
  await set.flush(() => Promise.resolve([state.subarray(0, 7), state.subarray(7)]));
  const opening = await TableSet.open(deps, options);
  expect(opening.kind === 'opened' && opening.state.equals(state)).toBe(true);
});

test('another salt and a later version are refused', async () => {
  const fixture = new TableFixture('refusals');
  const { disk, deps, options } = fixture;
  await fixture.flush();
  expect(await TableSet.open(deps, { ...options, salt: toBytes('other') })).toMatchObject({ kind: 'corrupt' });
  const state = { number: 1, pageCount: 0, filterPage: 0, stateBytes: 0 };
  const manifest = { generation: 9, pageBytes: 256, nextFileNumber: 2, state, tables: [] };
  disk.open('/index-b/manifest.b', 'read').write(0, encodeTableManifest(manifest, options.salt, 2));
  expect(await TableSet.open(deps, options)).toEqual({ kind: 'unsupported-version', version: 2 });
});
