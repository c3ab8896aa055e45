import { crc32 } from 'node:zlib';

/**
 * Converts an older data directory (a map from path to hex contents) to version 3. For these fixtures, only the
 * version number in `node.json` differs.
 *
 * @param fields - Added to `node.json`.
 */
export function convertToCurrentVersion(
  files: Readonly<Record<string, string>>,
  fields: object = {},
): Readonly<Record<string, string>> {
  const [line = ''] = Buffer.from(files['node.json'] ?? '', 'hex')
    .toString()
    .split('\n');
  const identity = JSON.stringify({ ...(JSON.parse(line) as object), format: 3, ...fields });
  const checksum = crc32(identity).toString(16).padStart(8, '0');
  return { ...files, 'node.json': Buffer.from(`${identity}\ncrc32 ${checksum}\n`).toString('hex') };
}
