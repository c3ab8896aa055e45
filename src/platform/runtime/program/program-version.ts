/**
 * Build information: the version from package.json, the source revision that the image build sets in SOURCE_REVISION,
 * and the Node version.
 */
import { readFileSync } from 'node:fs';
import * as z from 'zod';
import { locateProgramFile } from './program-files.ts';

export interface BuildInfo {
  readonly version: string;
  readonly revision: string;
  readonly nodeVersion: string;
}

export function getBuildInfo(): BuildInfo {
  return {
    version: readProgramVersion(),
    revision: process.env['SOURCE_REVISION'] || 'unknown',
    nodeVersion: process.versions.node,
  };
}

export function readProgramVersion(): string {
  const text = readFileSync(locateProgramFile('package.json'), 'utf8');
  return z.object({ version: z.string() }).parse(JSON.parse(text)).version;
}
