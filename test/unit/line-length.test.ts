/** Prettier breaks code, but neither comments nor texts. */
import { globSync, readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';

const COLUMNS_MAX = 120;

test('no line of the code is longer than 120 columns', () => {
  const files = globSync(['*.js', '{bin,src,test,scripts,loadtest,charts,console}/**/*.{ts,tsx,js,mjs}']).filter(
    (file) => !file.endsWith('.min.js'),
  );
  expect(files.length).toBeGreaterThan(500);
  const long = files.flatMap((file) =>
    readFileSync(file, 'utf8')
      .split('\n')
      .flatMap((line, i) => ([...line].length > COLUMNS_MAX ? [`${file}:${i + 1}`] : [])),
  );
  expect(long).toEqual([]);
});
