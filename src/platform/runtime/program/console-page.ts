import { readFileSync } from 'node:fs';
import { locateProgramFile } from './program-files.ts';

/** Returns the console HTML produced by `npm run build`, or null if it has not been built. */
export function readConsolePage(): string | null {
  try {
    return readFileSync(locateProgramFile('dist/console.html'), 'utf8');
  } catch {
    return null;
  }
}
