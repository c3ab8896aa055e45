/** Files that are written and read as a whole, and end with a CRC. A salt ties one to its log. */
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import type { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { crc32 } from '../../common/encoding/crc32.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { withFile } from './disk-errors.ts';

const CRC_BYTES = 4;

/** Creates the file. Its contents are durable, but not its directory entry. Disk errors propagate. */
export async function writeCheckedFile(disk: Disk, path: string, fields: BinaryWriter, salt?: Buffer): Promise<void> {
  fields.u32(crc32(fields.view(0), salt && crc32(salt)));
  const file = await disk.open(path, 'create');
  await file.writeDurably(0, [fields.finish()]).finally(() => file.close());
}

/** Returns null if the file is missing, unreadable or corrupt. */
export async function readCheckedFile(disk: Disk, path: string, salt?: Buffer): Promise<BinaryReader | null> {
  const reading = withFile(disk, path, async (file) => file.read(0, await file.size()));
  const content = (await reading.catch(() => null)) ?? Buffer.alloc(0);
  const fields = content.subarray(0, -CRC_BYTES);
  const isValid = fields.length > 0 && crc32(fields, salt && crc32(salt)) === content.readUInt32BE(fields.length);
  return isValid ? new BinaryReader(fields) : null;
}
