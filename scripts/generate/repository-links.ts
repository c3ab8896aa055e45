/**
 * `npm run generate -- links` writes every link to the project's own repository. The address is `repository` in
 * package.json; while that is unset, there are no links. A test checks the result.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import * as z from 'zod';

const ROOT = path.resolve(import.meta.dirname, '../..');
const MANIFEST = z.object({ repository: z.union([z.string(), z.object({ url: z.string() })]).optional() });

/** Returns a file's text with links to `repository`, or without links if that is undefined. */
type UpdateLinks = (text: string, repository: string | undefined) => string;

export const updateChartLinks: UpdateLinks = (chart, repository) => {
  const links = repository === undefined ? '' : `home: ${repository}\nsources:\n  - ${repository}\n`;
  return chart.replace(/^(?:home: .*\nsources:\n.*\n)?(?=keywords:)/m, () => links);
};

export const updateRunbookLinks: UpdateLinks = (rules, repository) =>
  rules
    .replaceAll(/^ +runbook_url: .*\n/gm, '')
    .replaceAll(/^( +)runbook: (.*)\n/gm, (line, indent: string, file: string) =>
      repository === undefined ? line : `${line}${indent}runbook_url: ${repository}/blob/main/${file}\n`,
    );

/** Keyed by the path in the repository. */
export const LINKED_FILES: Readonly<Record<string, UpdateLinks>> = {
  'charts/dht/Chart.yaml': updateChartLinks,
  'charts/dht/files/rules.yaml': updateRunbookLinks,
};

/**
 * Returns the web address of the repository that the text of a package.json names, if any.
 *
 * @throws Error unless it is an HTTPS URL without credentials, which the links would publish.
 */
export function parseRepository(manifest: string): string | undefined {
  const { repository = '' } = MANIFEST.parse(JSON.parse(manifest));
  const url = typeof repository === 'string' ? repository : repository.url;
  if (url === '') return undefined;
  const address = /^(?:git\+)?(https:\/\/[\w.:-]+\/[\w./~-]+?)(?:\.git)?\/?$/.exec(url)?.[1];
  if (address === undefined)
    throw new Error('"repository" in package.json must be a URL such as https://example.org/OWNER/dht.');
  return address;
}

if (process.argv[1] === import.meta.filename) {
  const repository = parseRepository(readFileSync(path.join(ROOT, 'package.json'), 'utf8'));
  for (const [name, update] of Object.entries(LINKED_FILES)) {
    const file = path.join(ROOT, name);
    writeFileSync(file, update(readFileSync(file, 'utf8'), repository));
  }
}
