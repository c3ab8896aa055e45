import { readFileSync } from 'node:fs';

/** Returns the console HTML produced by `npm run build`, or null if it has not been built. */
export function readConsolePage(): string | null {
  try {
    return readFileSync(new URL('../../../dist/console.html', import.meta.url), 'utf8');
  } catch {
    return null;
  }
}
