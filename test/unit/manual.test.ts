/** The manual must stay readable and findable, and describe only the current release. */
import { expect, test } from '@jest/globals';
import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.resolve(import.meta.dirname, '../..');

const listFiles = (pattern: string): string[] => globSync(pattern, { cwd: ROOT });
const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');

const INTERNALS = listFiles('docs/internals/**/*.md');
const MANUAL = listFiles('docs/**/*.md').filter((file) => !INTERNALS.includes(file));

// To shorten it, move a subject to the manual. Do not compress its sentences.
test('the README stays within 1,300 words, as `wc -w` counts them', () => {
  expect(read('README.md').match(/\S+/g)?.length).toBeLessThanOrEqual(1_300);
});

test('the guides and runbooks use no terms of the implementation', () => {
  const internalTerm = /\b(?:ballots?|Paxos|watermarks?|memtables?|sorted runs?|write-backs?)\b/i;
  expect(listFiles('docs/{guides,operations}/*.md').filter((file) => internalTerm.test(read(file)))).toEqual([]);
});

test('only the upgrade page compares releases', () => {
  const release = /\b(?:releases? 0\.\d|(?:before|since|until|under|from) 0\.\d+\.\d)/i;
  expect(MANUAL.filter((file) => release.test(read(file)))).toEqual(['docs/operations/upgrade.md']);
});

test.each([
  ['docs/README.md', MANUAL],
  ['docs/internals/README.md', INTERNALS],
])('%s, which is also a sidebar of the site, lists its other pages', (contents, pages) => {
  const isListed = (page: string): boolean =>
    read(contents).includes(`](${path.relative(path.dirname(contents), page)})`);
  expect(pages.filter((page) => !isListed(page))).toEqual([contents]);
});
