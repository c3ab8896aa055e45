/**
 * What comments and documents cite is there: rules and sections of docs/internals/protocol.md,
 * papers in docs/internals/references.md,
 * invariants in test/README.md, and files.
 */
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { describe, expect, test } from '@jest/globals';

const ROOT = path.resolve(import.meta.dirname, '../..');
/** Made by programs or installed: not ours to check, and not there in a fresh copy. */
const SKIPPED = new Set(['.git', 'node_modules', 'dist', 'data', 'coverage', 'reports']);

const COMMENT = /\/\*[\s\S]*?\*\/|(?<!\S)\/\/ .*$/gm;
/** Examples in documents name files that are made by whoever tries them. */
const EXAMPLE = /^(?:```[\s\S]*?^```| {4}.*)$/gm;
const PAPER = /\[([A-Za-z][^\]]*)\]/g;
const SECTION = /protocol#([a-z0-9-]+)/g;
const RULE = /\b[RL][1-9]\d?\b/g;
const INVARIANT = /\bI[1-9]\d?\b/g;
/** A folder of the repository, and what is below it. */
const PLACE = /(?<![\w.@/<*$}{-])(?:src|test|docs|charts|loadtest|k8s|bin)\/[\w./-]*\w(?![\w*/<{-]|\.[<*])/g;
/** A module or a document, with or without a folder before it. */
const FILE = /(?<![\w.@/<*$}{-])(?:\.{0,2}\/)?(?:[\w.-]+\/)*[\w.-]+\.(?:ts|md)(?![\w*/-])/g;
const LINK = /\]\((?!https?:|mailto:)([^)#\s]*)(?:#([^)\s]*))?\)/g;

interface Text {
  readonly file: string;
  readonly text: string;
}

function filesBelow(folder: string): string[] {
  return readdirSync(path.join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    const file = path.posix.join(folder, entry.name);
    if (!entry.isDirectory()) return [file];
    return SKIPPED.has(entry.name) ? [] : filesBelow(file);
  });
}

const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');
const all = (text: string, pattern: RegExp): string[] =>
  [...text.matchAll(pattern)].map((match) => match[1] ?? match[0]);
const commentsOf = (text: string): string => all(text, COMMENT).join('\n');

/** What stands after "Source:" in the comments. */
function sourcesOf(text: string): string {
  return all(text, COMMENT)
    .map((comment) => (comment.includes('Source:') ? comment.slice(comment.indexOf('Source:')) : ''))
    .join('\n');
}

/** Anchors of a document: of its headings as GitHub makes them, and explicit ones. */
function anchorsOf(markdown: string): Set<string> {
  const headings = all(markdown, /^#+ (.*)$/gm).map((heading) =>
    heading
      .replace(/<[^>]*>/g, '')
      .toLowerCase()
      .replace(/[^\w\s-]/g, '')
      .trim()
      .replace(/\s/g, '-'),
  );
  return new Set([...headings, ...all(markdown, /<a id="([^"]+)">/g)]);
}

const FILES = filesBelow('.');
const isThere = (place: string): boolean =>
  FILES.some((file) => file === place || file.startsWith(`${place}/`) || file.startsWith(`${place}.`));
const textsOf = (folders: readonly string[], ending: string): readonly Text[] =>
  FILES.filter((file) => folders.some((folder) => file.startsWith(folder)) && file.endsWith(ending)).map((file) => ({
    file,
    text: read(file),
  }));
const CODE = textsOf(['src/', 'test/', 'loadtest/'], '.ts').filter(({ file }) => !import.meta.filename.endsWith(file));
const DOCUMENTS = textsOf([''], '.md');

const PROTOCOL = read('docs/internals/protocol.md');
const PROTOCOL_ANCHORS = anchorsOf(PROTOCOL);
const PAPERS = read('docs/internals/references.md')
  .split('\n')
  .filter((line) => line.startsWith('| ') && !line.startsWith('| key '))
  .map((line) => (line.split('|')[1] as string).split(',').map((key) => key.trim()));
const KNOWN_PAPERS = new Set(PAPERS.flat());
const INVARIANTS = new Set(
  all(
    read('test/README.md')
      .split('\n')
      .map((line) => line.split('|')[1])
      .join('\n'),
    INVARIANT,
  ),
);

/** Rules, sections and invariants that a text cites, or papers after "Source:" in its comments, that aren't there. */
function deadCitations(text: string): string[] {
  return [
    ...all(text, SECTION).filter((anchor) => !PROTOCOL_ANCHORS.has(anchor)),
    ...all(text, RULE).filter((rule) => !PROTOCOL_ANCHORS.has(rule.toLowerCase())),
    ...all(text, INVARIANT).filter((invariant) => !INVARIANTS.has(invariant)),
    ...all(sourcesOf(text), PAPER).filter((paper) => !KNOWN_PAPERS.has(paper)),
  ];
}

/** Files and folders that a text names and that aren't there. Paths may leave out the folders at their beginning. */
function missingFiles(text: string): string[] {
  const places = all(text, PLACE).filter((place) => !isThere(place));
  const files = all(text, FILE).filter((named) => {
    const end = `/${named.replace(/^(?:\.{1,2}\/)+/, '')}`;
    return !FILES.some((file) => `/${file}`.endsWith(end));
  });
  return [...new Set([...places, ...files])];
}

/** Links of a document to a file that isn't there, or to an anchor that its target lacks. */
function deadLinks(text: string, file: string): string[] {
  return [...text.matchAll(LINK)].flatMap(([, target = '', anchor]) => {
    const linked = target === '' ? file : path.posix.join(path.posix.dirname(file), target);
    const isAnchored =
      anchor === undefined || !linked.endsWith('.md') || (isThere(linked) && anchorsOf(read(linked)).has(anchor));
    return isThere(linked) && isAnchored ? [] : [`${target}#${anchor ?? ''}`];
  });
}

const found = (texts: readonly Text[], check: (text: string, file: string) => string[]): string[] =>
  texts.flatMap(({ file, text }) => check(text, file).map((what) => `${file}: ${what}`));

describe('citations', () => {
  test('of rules, sections, invariants and papers lead somewhere', () => {
    expect(found([...CODE, ...DOCUMENTS], deadCitations)).toEqual([]);
  });

  test('name every rule of the protocol, and every source that is listed', () => {
    const comments = CODE.map(({ text }) => commentsOf(text)).join('\n');
    const cited = new Set(all(comments, RULE).map((rule) => rule.toLowerCase()));
    const rules = [...PROTOCOL_ANCHORS].filter((anchor) => /^[rl]\d+$/.test(anchor));
    expect(rules.length).toBeGreaterThanOrEqual(28);
    expect(rules.filter((rule) => !cited.has(rule))).toEqual([]);
    const everything = [comments, ...DOCUMENTS.map(({ text }) => text)].join('\n');
    expect(PAPERS.filter((keys) => !keys.some((key) => everything.includes(`[${key}]`)))).toEqual([]);
  });

  test('of files name files that are there', () => {
    expect(found(CODE, (text) => missingFiles(commentsOf(text)))).toEqual([]);
    expect(found(DOCUMENTS, (text) => missingFiles(text.replaceAll(EXAMPLE, '')))).toEqual([]);
    expect(found(DOCUMENTS, deadLinks)).toEqual([]);
  });

  test('are missed when they lead nowhere', () => {
    const comment = '/** As R99 and I99 say. Source: [Nobody] "Nothing"; protocol#nowhere, R1; layout/nothing.ts. */';
    expect(deadCitations(comment)).toEqual(['nowhere', 'R99', 'I99', 'Nobody']);
    expect(missingFiles(comment)).toEqual(['layout/nothing.ts']);
    expect(
      deadLinks('[a](docs/nothing.md) [b](docs/internals/protocol.md#nowhere) [c](docs/internals/protocol.md#r1)', 'README.md'),
    ).toEqual(['docs/nothing.md#', 'docs/internals/protocol.md#nowhere']);
  });
});

describe('the rules in docs/internals/protocol.md', () => {
  /** Switches and tests, by the table of test/simulation/must-fail. */
  const rows = read('test/simulation/must-fail/README.md')
    .split('\n')
    .filter((line) => line.startsWith('| '))
    .map((line) => line.split('|').map((cell) => cell.trim()));

  test.each(all(PROTOCOL, /^### (<a id="r\d+">.*)$/gm))('%s has its switches and tests', (heading) => {
    const section = PROTOCOL.slice(PROTOCOL.indexOf(heading)).split('\n### ')[0] as string;
    const [, switches = '', tests = ''] = /Switch(?:es)?: (.*?) Tests? that turns? it off: (.*)$/m.exec(section) ?? [];
    const names = all(switches, /`(\w+)`/g);
    const switched = rows.filter((cells) => names.some((name) => cells[3] === `\`${name}\``));
    expect(new Set(switched.map((cells) => cells[3])).size).toBe(names.length);
    expect(names).not.toEqual([]);
    const isTest = (name: string): boolean => FILES.some((file) => file.endsWith(`/${name}.test.ts`));
    const listed = switched.flatMap((cells) => all(cells[5] ?? '', /`([\w-]+)`/g));
    expect(new Set(all(tests, /`([\w-]+)`/g).filter(isTest))).toEqual(new Set(listed));
  });
});
