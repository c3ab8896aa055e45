/** `npm run generate -- differences` writes the differences from MinIO into the guide. A test checks the result. */
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { DIFFERENCES } from '../../test/e2e/clients/differential/differences.ts';
import { replaceMarkedSection } from './marked-section.ts';

export const MINIO_GUIDE_PATH = path.resolve(import.meta.dirname, '../../docs/reference/minio-differences.md');

/** Returns `guide` with its tables of differences regenerated. */
export function updateDifferences(guide: string): string {
  const tables = Object.entries(DIFFERENCES).map(([title, differences]) => {
    const rows = differences.map(({ subject, dht, minio }) => `| ${subject} | ${dht} | ${minio} |\n`);
    return `| ${title} | dht | MinIO |\n|---|---|---|\n${rows.join('')}`;
  });
  return replaceMarkedSection(guide, 'differences', tables);
}

if (process.argv[1] === import.meta.filename)
  writeFileSync(MINIO_GUIDE_PATH, updateDifferences(readFileSync(MINIO_GUIDE_PATH, 'utf8')));
