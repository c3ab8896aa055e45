/** The builds of dht that a run measures, and their extra settings. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';

export const ROOT = path.resolve(import.meta.dirname, '../../..');

export interface Build {
  /** The absolute path of a built checkout. */
  readonly checkout: string;
  readonly flags: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

/** @param settings - Words separated by spaces. `NAME=VALUE` is a variable, and any other word an argument. */
export function createBuild(checkout = ROOT, settings = ''): Build {
  const flags: string[] = [];
  const environment: Record<string, string> = {};
  for (const word of settings.match(/\S+/g) ?? []) {
    const [, name, value = ''] = /^([A-Z][A-Z\d_]*)=(.*)/.exec(word) ?? [];
    if (name === undefined) flags.push(word);
    else environment[name] = value;
  }
  return { checkout: path.resolve(checkout), flags, environment };
}

export function formatSettings({ flags, environment }: Build): string {
  return [...Object.entries(environment).map((entry) => entry.join('=')), ...flags].join(' ');
}

export function readDhtVersion(checkout = ROOT): string {
  const { version } = JSON.parse(readFileSync(path.join(checkout, 'package.json'), 'utf8')) as { version: string };
  const git = spawnSync('git', ['rev-parse', '--short', 'HEAD'], { cwd: checkout, encoding: 'utf8' });
  return `${version}${git.status === 0 ? `+${git.stdout.trim()}` : ''}, Node ${process.versions.node}`;
}
