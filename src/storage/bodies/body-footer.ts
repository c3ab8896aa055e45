/** Checks whether a file holds the body of a record, without reading its data. */
import type { BodyId } from '../../common/domain/ids.ts';
import { UNKNOWN_DIGEST } from '../../common/domain/registers/stored-object.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { withFile } from '../io/disk-errors.ts';
import type { BodyIdentity } from '../io/store.ts';
import { readWithRetry } from '../io/unreadable.ts';
import { getBodyPath, getWholeSize, readBodyMetadata, type BodyFileMetadata } from './body-format.ts';

/**
 * Returns the footer of a file, or null unless that is intact and describes the body.
 *
 * @param name - The body's own file, or one with the same link prefix.
 */
export async function readBodyFooter(
  disk: Disk,
  directory: string,
  body: BodyIdentity,
  name: BodyId = body.bodyId,
): Promise<BodyFileMetadata | null> {
  const path = getBodyPath(directory, name);
  const footer = await readWithRetry(() => withFile(disk, path, (file) => readBodyMetadata(file, body.bodyId)));
  return footer !== null && describesBody(footer, body) && footer.shard?.dataShards === body.dataShards ? footer : null;
}

export function describesBody(metadata: BodyFileMetadata, { size, digest }: BodyIdentity): boolean {
  // The file of a shard that was inline has neither.
  if (metadata.shard !== undefined && metadata.digest === UNKNOWN_DIGEST) return true;
  return getWholeSize(metadata) === size && metadata.digest === digest;
}
