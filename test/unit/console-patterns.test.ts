/**
 * Browsers silently ignore an input's `pattern` attribute unless it is a valid regular expression with the "v" flag.
 */
import { globSync, readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';

const PATTERN = /\bpattern="([^"]+)"/g;

test('every input pattern in the console compiles with the "v" flag', () => {
  const texts = globSync('console/page/*.tsx').map((file) => readFileSync(file, 'utf8'));
  const patterns = texts.flatMap((text) => [...text.matchAll(PATTERN)].map(([, pattern = '']) => pattern));
  expect(patterns.length).toBeGreaterThan(0);
  for (const pattern of patterns) expect(() => new RegExp(pattern, 'v')).not.toThrow();
});
