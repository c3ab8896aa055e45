/** The README and the guides must stay readable and findable, and the runbooks usable on every platform. */
import { expect, test } from '@jest/globals';
import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.resolve(import.meta.dirname, '../..');
const GUIDES = 'docs/{guides,operations}/*.md';
const RUNBOOKS = 'docs/operations/runbooks/*.md';

const listFiles = (pattern: string): string[] => globSync(pattern, { cwd: ROOT });
const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');

// To shorten a page, split it or move a subject to the reference. Do not compress its sentences.
test('the README and each guide stay within 1,300 words, as `wc -w` counts them', () => {
  const countWords = (file: string): number => read(file).match(/\S+/g)?.length ?? 0;
  expect(['README.md', ...listFiles(GUIDES)].filter((file) => countWords(file) > 1_300)).toEqual([]);
});

test('the guides and runbooks use no terms of the implementation', () => {
  const internalTerm = /\b(?:ballots?|Paxos|watermarks?|memtables?|sorted runs?|write-backs?)\b/i;
  expect([GUIDES, RUNBOOKS].flatMap(listFiles).filter((file) => internalTerm.test(read(file)))).toEqual([]);
});

// The page of alerts lists the runbooks.
test('the table of contents, which is also the sidebar of the site, lists every other page', () => {
  const contents = read('docs/README.md');
  const unlisted = listFiles('docs/**/*.md').filter(
    (file) => !file.includes('/runbooks/') && !contents.includes(`](${path.relative('docs', file)})`),
  );
  expect(unlisted).toEqual(['docs/README.md']);
});

test('only the runbooks of Kubernetes alerts need kubectl', () => {
  const needsKubectl = (file: string): boolean =>
    read(file).includes('kubectl') && !read(file).includes('only on Kubernetes');
  expect(listFiles(RUNBOOKS).filter(needsKubectl)).toEqual([]);
});

test.each(['journalctl', 'docker logs', 'kubectl'])('the shell with %s has every function of the runbooks', (tool) => {
  const [common = '', ...blocks] = read('docs/operations/alerts.md').match(/^```sh\n.*?^```/gms) ?? [];
  const shell = common + (blocks.find((block) => block.includes(tool)) ?? '');
  const used = new Set(listFiles(RUNBOOKS).flatMap((file) => read(file).match(/\bshow_\w+/g) ?? []));
  expect(new Set(shell.match(/^show_\w+(?=\(\))/gm))).toEqual(used);
});

// The commands do not find a server behind a forwarded port.
test('the shell with kubectl sets both URLs', () => {
  const blocks = read('docs/operations/alerts.md').match(/^```sh\n.*?^```/gms) ?? [];
  expect(blocks.find((block) => block.includes('kubectl'))).toMatch(/DHT_URL=.*DHT_ADMIN_URL=/);
});
