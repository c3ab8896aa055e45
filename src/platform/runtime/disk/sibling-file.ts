/** Opens the body files of other nodes. An error needs no retry, because the caller then asks the file's node. */
import { constants } from 'node:fs';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import type { SiblingFile } from '../../../common/ports/sibling-drives.ts';
import { FileDescriptor } from './file-descriptor.ts';
import { limitRead } from './read-limit.ts';

/** Updating the access time waits for the drive's journal, and unlike a wait for data, no signal ends that. */
const OPEN_FLAGS = constants.O_RDONLY | (Object.hasOwn(constants, 'O_NOATIME') ? constants.O_NOATIME : 0);

export async function openSiblingFile(path: string): Promise<SiblingFile> {
  const file = await limitRead(() =>
    FileDescriptor.open(path, OPEN_FLAGS).catch((error: unknown) => {
      // Only the file's owner may set O_NOATIME.
      if (getErrnoCode(error) !== 'EPERM') throw error;
      return FileDescriptor.open(path, constants.O_RDONLY);
    }),
  );
  return {
    read: (position, buffers) => limitRead(() => file.readVectored(buffers, position)),
    close: () => file.close(),
  };
}
