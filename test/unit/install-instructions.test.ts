/** The name `dht` on the npm registry belongs to an unrelated project, so no instruction may make npm fetch it. */
import { expect, test } from '@jest/globals';
import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.resolve(import.meta.dirname, '../..');
const SOURCES = ['*.{md,yaml}', 'bin/*', '{charts,console,docs,k8s,packaging,src}/**/*.{env,md,ts,tsx,txt,yaml}'];
const REGISTRY_FETCH = /\b(?:npx|bunx|dlx|npm (?:exec|install|i|add))(?:['", ]+-[\w-]*)*['", ]+dht(?![\w./-])/;

test.each([
  ['npx dht status', true],
  ['npx --yes dht@latest', true],
  ["['npx', 'dht']", true],
  ['`npm install -g dht`', true],
  ['npm install -g ./dht-0.4.0.tgz', false],
])('whether %s fetches from the registry: %s', (text, isFetch) => {
  expect(REGISTRY_FETCH.test(text)).toBe(isFetch);
});

test('no document or message fetches dht from the registry', () => {
  const files = globSync(SOURCES, { cwd: ROOT });
  expect(files).toEqual(expect.arrayContaining(['README.md', 'bin/dht.js', 'src/app/main.ts']));
  expect(files.filter((file) => REGISTRY_FETCH.test(readFileSync(path.join(ROOT, file), 'utf8')))).toEqual([]);
});
