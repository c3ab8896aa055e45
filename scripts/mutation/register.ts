/** Preloaded into Jest: applies the mutant in DHT_MUTANT to its source file when Node.js loads that file. */
import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { applyMutant, type Mutant } from './mutant.ts';

const mutant = JSON.parse(process.env['DHT_MUTANT'] ?? 'null') as Mutant | null;

if (mutant !== null) {
  const file = new URL(`../../${mutant.file}`, import.meta.url);
  const source = applyMutant(readFileSync(file, 'utf8'), mutant);
  registerHooks({
    load(url, context, next) {
      const loaded = next(url, context);
      return new URL(url).pathname === file.pathname ? { ...loaded, source } : loaded;
    },
  });
}
