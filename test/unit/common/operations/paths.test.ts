/** A route's path appears only in its declaration, so that the server, the CLI and the console cannot disagree. */
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { OPERATIONS } from '../../../../src/common/operations/table.ts';

const ROOT = path.resolve(import.meta.dirname, '../../../..');

/** Each path up to its first parameter, which also finds paths that are assembled from parts. */
const STEMS = [...new Set(OPERATIONS.map((operation) => operation.path.replace(/\/[:*].*/, '')))];
/** A stem at the start of a string, or after an origin or a relay prefix. Prose in a message does not match. */
const PATH = new RegExp(String.raw`['"\x60}](?:/gateway|/admin)?(?:${STEMS.join('|')})['"\x60/?$]`, 'g');

function findPaths(source: string): string[] {
  return source.replace(/^\s*(?:\/\/|\/?\*).*$/gm, '').match(PATH) ?? [];
}

test('no source file repeats the path of a JSON operation', () => {
  const files = ['src', 'console/page']
    .flatMap((top) => readdirSync(path.join(ROOT, top), { recursive: true }).map((file) => `${top}/${String(file)}`))
    .filter((file) => /\.tsx?$/.test(file) && !file.startsWith('src/common/operations/'));
  expect(files.length).toBeGreaterThan(500);
  expect(
    files.flatMap((file) => findPaths(readFileSync(path.join(ROOT, file), 'utf8')).map((found) => `${file}: ${found}`)),
  ).toEqual([]);
});

test.each([
  { source: "get('/v1/ring')", count: 1 },
  { source: 'get(`${origin}/v1/users/${name}/keys`)', count: 1 },
  { source: 'get(`/gateway/v1/keys?user=${name}`)', count: 1 },
  { source: "fail('Check GET /v1/ring')", count: 0 },
])('finds $count paths in $source', ({ source, count }) => {
  expect(findPaths(source)).toHaveLength(count);
});
