/** `npm run generate -- mc` writes the table from MinIO's commands to ours. A test checks the result. */
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { EQUIVALENTS } from '../../src/compat/minio/admin/equivalents.ts';
import { replaceMarkedSection } from './marked-section.ts';

export const MC_COMMANDS_PATH = path.resolve(import.meta.dirname, '../../docs/reference/minio-differences.md');

/** Returns `page` with its table of unsupported commands regenerated. */
export function updateMcCommands(page: string): string {
  const rows = EQUIVALENTS.filter(({ commands }) => commands.length > 0).map(
    ({ commands, advice }) => `| ${commands.map((command) => `\`mc ${command}\``).join(', ')} | ${advice}. |\n`,
  );
  return replaceMarkedSection(page, 'mc', [`| MinIO | Instead |\n|---|---|\n${rows.join('')}`]);
}

if (process.argv[1] === import.meta.filename)
  writeFileSync(MC_COMMANDS_PATH, updateMcCommands(readFileSync(MC_COMMANDS_PATH, 'utf8')));
