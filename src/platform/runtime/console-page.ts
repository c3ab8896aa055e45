import { readFileSync } from 'node:fs';

/** The console's page as `npm run build` made it, for sources and build alike; null: it isn't there. */
export function consolePage(): string | null {
  try {
    return readFileSync(new URL('../../../dist/console.html', import.meta.url), 'utf8');
  } catch {
    return null;
  }
}
