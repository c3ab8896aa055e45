import { crc32 } from 'node:zlib';
import { UNGATED_FORMAT_VERSION } from '../../../src/storage/directory/identity-file.ts';
import type { HexFiles } from '../storage/hex-files.ts';

/**
 * Rewrites the identity file of a golden directory in the current format.
 *
 * @param fields - Added to `node.json`.
 */
export function convertToCurrentVersion(files: HexFiles, fields: object = {}): HexFiles {
  const [line = ''] = Buffer.from(files['node.json'] ?? '', 'hex')
    .toString()
    .split('\n');
  const { format, ...stored } = JSON.parse(line) as { format: number };
  const identity = JSON.stringify({
    format: UNGATED_FORMAT_VERSION,
    layoutFormat: Math.max(format, 3),
    ...stored,
    ...fields,
  });
  const checksum = crc32(identity).toString(16).padStart(8, '0');
  return { ...files, 'node.json': Buffer.from(`${identity}\ncrc32 ${checksum}\n`).toString('hex') };
}
