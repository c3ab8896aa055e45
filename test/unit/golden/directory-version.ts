import { crc32 } from 'node:zlib';
import type { HexFiles } from '../storage/legacy-directory.ts';

/**
 * Converts an older data directory (a map from path to hex contents) to version 3. For these fixtures, only the
 * version number in `node.json` differs.
 *
 * @param fields - Added to `node.json`.
 */
export function convertToCurrentVersion(files: HexFiles, fields: object = {}): HexFiles {
  return editIdentity(files, (line) => JSON.stringify({ ...(JSON.parse(line) as object), format: 3, ...fields }));
}

/** Gives a directory of version 3 the identity file of one whose index is on disk. */
export function markConverted(files: HexFiles): HexFiles {
  return editIdentity(files, (line) => line.replace('"format":3', '"format":12,"layoutFormat":3'));
}

function editIdentity(files: HexFiles, edit: (line: string) => string): HexFiles {
  const [line = ''] = Buffer.from(files['node.json'] ?? '', 'hex')
    .toString()
    .split('\n');
  const identity = edit(line);
  const checksum = crc32(identity).toString(16).padStart(8, '0');
  return { ...files, 'node.json': Buffer.from(`${identity}\ncrc32 ${checksum}\n`).toString('hex') };
}
