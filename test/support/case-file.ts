/** Reads and writes the stored cases of simulations. The simulator itself does no real I/O. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { RunCase } from '../simulation/harness/run-case.ts';

/** @throws Error if a field is missing. */
export function readRunCase(file: string): RunCase {
  const value = JSON.parse(readFileSync(file, 'utf8')) as Partial<RunCase>;
  for (const field of ['seed', 'salt', 'config', 'setup', 'plan', 'operations', 'dropped'] as const) {
    if (value[field] === undefined) throw new Error(`${file} has no "${field}"`);
  }
  return value as RunCase;
}

/** Writes the case of any simulation as JSON, with each fault or operation on one line if it fits. */
export async function writeCase(file: string, runCase: unknown): Promise<void> {
  // Imported here, because a replay does not need it.
  const { format } = await import('oxfmt');
  const { code } = await format('case.json', JSON.stringify(runCase), { printWidth: 120 });
  mkdirSync(path.dirname(file), { recursive: true });
  writeFileSync(file, code);
}
