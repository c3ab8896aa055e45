/** `npm run generate -- mc` writes the table from MinIO's commands to ours. A test checks the result. */
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { EQUIVALENTS } from '../../src/compat/minio/admin/equivalents.ts';

export const MC_COMMANDS_PATH = path.resolve(import.meta.dirname, '../../docs/reference/minio-differences.md');

/** Returns `page` with its table of unsupported commands regenerated. */
export function updateMcCommands(page: string): string {
  const [, before, after] = /^(.*<!-- mc: begin[^\n]*\n).*(<!-- mc: end -->.*)$/s.exec(page) ?? [];
  if (before === undefined || after === undefined) throw new Error('The page has no markers for the mc commands.');
  const rows = EQUIVALENTS.filter(({ commands }) => commands.length > 0).map(
    ({ commands, advice }) => `| ${commands.map((command) => `\`mc ${command}\``).join(', ')} | ${advice}. |\n`,
  );
  return [before, `| MinIO | Instead |\n|---|---|\n${rows.join('')}`, after].join('\n');
}

if (process.argv[1] === import.meta.filename)
  writeFileSync(MC_COMMANDS_PATH, updateMcCommands(readFileSync(MC_COMMANDS_PATH, 'utf8')));
