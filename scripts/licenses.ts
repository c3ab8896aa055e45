/** Collects the license notices of the npm packages that dht redistributes. */
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

const NOTICE_FILE = /^(?:licen[cs]e|copying|notice)/i;
const PACKAGE_DIRECTORY = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/;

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

/** Like `formatLicenses`, for the packages of a bundle's input files. Their paths are relative to `directory`. */
export function formatBundledLicenses(inputs: readonly string[], directory: string): string {
  const packages = new Set(inputs.flatMap((file) => PACKAGE_DIRECTORY.exec(file) ?? []));
  return formatLicenses([...packages].map((name) => path.resolve(directory, name)));
}
