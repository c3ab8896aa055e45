/** Finds the body files that no accepted record or pin references, in bounded memory. Source: protocol#salvage. */
import type { BodyId } from '../../../common/domain/ids.ts';
import type { Disk } from '../../../common/ports/disk.ts';
import { getBodiesDirectory } from '../../bodies/body-format.ts';
import { BodyIdSet } from '../../bodies/body-id-set.ts';
import { listBodyDirectories, listStagedIds } from '../../bodies/body-listing.ts';
import { ALL_POSITIONS } from '../../index/key-index.ts';
import { BODY_IN_FILE } from '../../log/log-format.ts';
import type { StoreState } from '../../index/store-state.ts';
import { readWithRetry } from '../../io/unreadable.ts';

/** Their IDs take 65 MiB. */
const FILES_PER_WALK = 4_000_000;
const PAGE_SIZE = 10_000;

/** Yields each body once, in pages. The caller may move their files meanwhile. Rejects if the index is damaged. */
export async function* findUnexplainedBodies(
  disk: Disk,
  directory: string,
  state: StoreState,
  filesPerWalk = FILES_PER_WALK,
): AsyncGenerator<readonly BodyId[], void> {
  const stagedIds = new Set(await listStagedIds(disk, directory));
  const page: BodyId[] = [];
  for await (const files of listFileGroups(disk, directory, filesPerWalk)) {
    await markExplained(state, files, stagedIds);
    for (const bodyId of files.listUnmarked()) {
      stagedIds.delete(bodyId);
      if (page.push(bodyId) === PAGE_SIZE) yield page.splice(0);
    }
  }
  yield [...page, ...stagedIds];
}

/** Yields at least one group. Each consists of whole directories. */
async function* listFileGroups(disk: Disk, directory: string, groupSize: number): AsyncGenerator<BodyIdSet, void> {
  const list = async (path: string): Promise<string[]> => (await readWithRetry(() => disk.list(path))) ?? [];
  const rootNames = await disk.list(getBodiesDirectory(directory));
  let files = new BodyIdSet();
  let count = 0;
  for await (const { bodyIds } of listBodyDirectories(list, directory, rootNames)) {
    if (count >= groupSize) {
      yield files;
      files = new BodyIdSet();
      count = 0;
    }
    files.addDirectory(bodyIds);
    count += bodyIds.length;
  }
  yield files;
}

/** Marks the referenced bodies in `files`, and removes them from `stagedIds`. */
async function markExplained(state: StoreState, files: BodyIdSet, stagedIds: Set<BodyId>): Promise<void> {
  for (const { bodyId, at } of state.staged.listPins())
    if (at === BODY_IN_FILE && files.mark(bodyId)) stagedIds.delete(bodyId);
  await state.index.walk(ALL_POSITIONS, null, (entry) => {
    if (state.index.discards.hides(entry)) return 'continue';
    // A record may have outlived the log record that says that its body is stored.
    const isMissing = entry.bodyAt === 0 && entry.size > 0;
    const bodyId = isMissing || entry.bodyAt === BODY_IN_FILE ? entry.bodyId : null;
    if (bodyId !== null && (files.mark(bodyId) || isMissing)) stagedIds.delete(bodyId);
    return 'continue';
  });
}
