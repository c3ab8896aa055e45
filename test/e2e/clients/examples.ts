/** Extracts the shell examples from the documentation, so that tests can run them. */
import { readFile } from 'node:fs/promises';
import path from 'node:path';

const ROOT = path.resolve(import.meta.dirname, '../../..');
const HEADING_OR_EXAMPLE = /^##+ (.*)$|^( *)```sh\n([^]*?)^\2```\n(?:\n```text\n([^]*?)^```)?/gm;

export interface Example {
  /** The nearest preceding heading below the title, or '' if there is none. */
  readonly section: string;
  readonly commands: string;
  /** The documented stdout and stderr, if any. */
  readonly output: string | undefined;
}

/** @param page - A path relative to the repository. */
export function readPage(page: string): Promise<string> {
  return readFile(path.join(ROOT, page), 'utf8');
}

/** Returns the `sh` code blocks of a page, including those in list items. */
export async function readExamples(page: string): Promise<Example[]> {
  const examples: Example[] = [];
  let section = '';
  for (const [, heading, , commands = '', output] of (await readPage(page)).matchAll(HEADING_OR_EXAMPLE)) {
    if (heading === undefined) examples.push({ section, commands, output });
    else section = heading;
  }
  return examples;
}
