import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

/** Writes the case of any simulation as JSON, with each fault or operation on one line if it fits. */
export async function writeCase(file: string, runCase: unknown): Promise<void> {
  // Imported here because Prettier is slow to load, and a replay does not need it.
  const { format } = await import('prettier');
  mkdirSync(path.dirname(file), { recursive: true });
  writeFileSync(file, await format(JSON.stringify(runCase), { parser: 'json', printWidth: 120 }));
}
