import { crc32 } from 'node:zlib';
import type { HexFiles } from '../storage/hex-files.ts';

/**
 * Gives an older data directory the current identity file. The log of these fixtures is complete, so the store builds
 * their index from it.
 *
 * @param fields - Added to `node.json`.
 */
export function convertToCurrentVersion(files: HexFiles, fields: object = {}): HexFiles {
  const [line = ''] = Buffer.from(files['node.json'] ?? '', 'hex')
    .toString()
    .split('\n');
  const { format, ...stored } = JSON.parse(line) as { format: number };
  const identity = JSON.stringify({ format: 12, layoutFormat: Math.max(format, 3), ...stored, ...fields });
  const checksum = crc32(identity).toString(16).padStart(8, '0');
  return { ...files, 'node.json': Buffer.from(`${identity}\ncrc32 ${checksum}\n`).toString('hex') };
}
