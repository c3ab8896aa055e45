/**
 * A plain copy has a body file only under an earlier name if the file got a hard link after the tool had listed its
 * directory, and before it read the log. See link-retaining-disk.ts.
 *
 * Source: protocol#plain-copies.
 */
import { isSameShard, type ShardId } from '../../common/domain/bodies/erasure-code.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { readBodyFooter } from '../bodies/body-footer.ts';
import { getBodyDirectory, getBodyPath, listLinkIds, type BodyFileMetadata } from '../bodies/body-format.ts';
import { walkPages, type BodyReference } from '../bodies/body-references.ts';
import { ALL_POSITIONS, type EntryView } from '../index/key-index.ts';
import { isLinkUnsupported } from '../io/disk-errors.ts';
import type { BodyIdentity } from '../io/store.ts';
import { catchDamaged, readWithRetry } from '../io/unreadable.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import { parseAcceptedRecord } from '../log/stored-record.ts';
import type { RecoveredStore } from './store-recovery.ts';

export interface BodyFileRequest {
  readonly body: BodyIdentity;
  /** What the log says that the file holds, if it says so. */
  readonly shard: ShardId | undefined;
  readonly isDryRun?: boolean;
}

const PAGE_ENTRIES = 4096;

/** Links a missing body file to another name of the same data. Returns its footer, or null if there is none. */
export async function restoreLink(
  disk: Disk,
  directory: string,
  { body, shard, isDryRun = false }: BodyFileRequest,
): Promise<BodyFileMetadata | null> {
  const { bodyId } = body;
  if (await hasFile(disk, directory, bodyId)) return null;
  for (const linkId of await listLinkIds(disk, directory, bodyId)) {
    const footer = await readBodyFooter(disk, directory, body, linkId);
    if (footer === null || !isSameShard(footer.shard, shard ?? footer.shard)) continue;
    if (isDryRun) return footer;
    const [from, to] = [getBodyPath(directory, linkId), getBodyPath(directory, bodyId)];
    try {
      await disk.link(from, to);
    } catch (error) {
      if (isLinkUnsupported(error)) return null;
      throw error;
    }
    await disk.syncDirectory(getBodyDirectory(directory, bodyId));
    return footer;
  }
  return null;
}

/** Must precede the inventory, which deletes the earlier names. Looks up every body file. */
export async function restoreLinks(disk: Disk, directory: string, recovered: RecoveredStore): Promise<void> {
  const files: BodyReference[] = [];
  const visit = (entry: EntryView): void => {
    if (entry.bodyAt === BODY_IN_FILE && entry.bodyId !== null) files.push({ key: entry.key, bodyId: entry.bodyId });
  };
  for await (const _ of walkPages(recovered.state.index, ALL_POSITIONS, PAGE_ENTRIES, visit, () => undefined))
    for (const { key, bodyId } of files.splice(0)) {
      const request = (await hasFile(disk, directory, bodyId)) ? null : await catchDamaged(loadBody(recovered, key));
      if (request !== null) await restoreLink(disk, directory, request);
    }
}

/** Omits the unexplained files whose data also has a name in use. The node collects those like any orphan. */
export async function omitEarlierNames(
  disk: Disk,
  directory: string,
  unexplained: readonly BodyId[],
): Promise<readonly BodyId[]> {
  const all = new Set(unexplained);
  const remaining = [];
  for (const bodyId of unexplained)
    if ((await listLinkIds(disk, directory, bodyId)).every((linkId) => all.has(linkId))) remaining.push(bodyId);
  return remaining;
}

async function loadBody({ state, segments }: RecoveredStore, key: ObjectKey): Promise<BodyFileRequest | null> {
  const { recordAt = 0, recordBytes = 0, shard } = (await state.index.hold(key, () => state.index.find(key))) ?? {};
  const stored = recordBytes === 0 ? null : await readWithRetry(() => segments.read(recordAt, recordBytes));
  const record = stored && parseAcceptedRecord(stored, recordBytes)?.record;
  return record?.kind === 'object' ? { body: record.body, shard } : null;
}

async function hasFile(disk: Disk, directory: string, bodyId: BodyId): Promise<boolean> {
  return (await disk.getFileId(getBodyPath(directory, bodyId)).catch(() => null)) !== null;
}
