/** Opens the body files of other nodes. An error needs no retry, because the caller then asks the file's node. */
import { constants } from 'node:fs';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import type { SiblingFile } from '../../../common/ports/sibling-drives.ts';
import type { DriveIo } from './drive-io.ts';
import { FileDescriptor } from './file-descriptor.ts';

/** Updating the access time waits for the drive's journal, and unlike a wait for data, no signal ends that. */
const OPEN_FLAGS = constants.O_RDONLY | (Object.hasOwn(constants, 'O_NOATIME') ? constants.O_NOATIME : 0);

export async function openSiblingFile(io: DriveIo, path: string): Promise<SiblingFile> {
  const file = await FileDescriptor.open(io, path, OPEN_FLAGS).catch((error: unknown) => {
    // Only the file's owner may set O_NOATIME.
    if (getErrnoCode(error) !== 'EPERM') throw error;
    return FileDescriptor.open(io, path, constants.O_RDONLY);
  });
  return { read: (position, buffers) => file.readVectored(buffers, position), close: () => file.close() };
}
