import { opendir } from 'node:fs/promises';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';

/** Returns up to `limit` names, sorted, without reading the others. A missing directory has none. */
export async function sampleDirectory(directory: string, limit: number): Promise<string[]> {
  const entries = await opendir(directory, { bufferSize: 512 }).catch((error: unknown) => {
    if (getErrnoCode(error) === 'ENOENT') return [];
    throw error;
  });
  const names: string[] = [];
  for await (const { name } of entries) if (names.push(name) === limit) break;
  return names.sort();
}
