import { crc32 } from 'node:zlib';

/**
 * Files of a directory of version 1, name -> hex, as version 2 writes them: only the number in `node.json` is another.
 * What version 2 adds are ceilings in the log of a replica.
 */
export function asVersion2(files: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
  const [line = ''] = Buffer.from(files['node.json'] ?? '', 'hex')
    .toString()
    .split('\n');
  const identity = line.replace('"format":1', '"format":2');
  const checksum = crc32(identity).toString(16).padStart(8, '0');
  return { ...files, 'node.json': Buffer.from(`${identity}\ncrc32 ${checksum}\n`).toString('hex') };
}
