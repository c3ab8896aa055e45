/** Collects the license notices of the npm packages that dht redistributes. */
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

const NOTICE_FILE = /^(?:licen[cs]e|copying|notice)/i;

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly license?: string;
}

/** Returns the name, version, license and notice files of each package, as plain text. */
export function formatLicenses(packageDirectories: readonly string[]): string {
  const sections = packageDirectories.map((directory) => {
    const read = (file: string): string => readFileSync(path.join(directory, file), 'utf8').trim();
    const { name, version, license = 'see below' } = JSON.parse(read('package.json')) as Manifest;
    const notices = readdirSync(directory).filter((file) => NOTICE_FILE.test(file));
    return `${[`===== ${name} ${version} (${license}) =====`, ...notices.map(read)].join('\n\n')}\n\n`;
  });
  return sections.join('');
}
