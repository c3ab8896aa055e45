/** Scrubs files and replaces damaged copies. A new file, unlike a write in place, also leaves bad sectors behind. */
import type { Catalog } from './catalog.ts';
import { type AppendBytes, writeCopies } from './file-writer.ts';
import type { PagedFile } from './run.ts';
import { BATCH_PAGES, getCopyNames } from './table-directory.ts';
import { REPLACEMENT_SUFFIX } from './twin-directories.ts';

/** Reads both copies, which marks the damaged ones. Returns false if a page is lost. */
export async function scrubFile(
  { directory, twins }: Catalog,
  file: PagedFile,
  throttle: () => Promise<void>,
): Promise<boolean> {
  const names = getCopyNames(file.number);
  // An open descriptor would hide that its file has been deleted or replaced.
  for (const name of names) await directory.handles.evict(directory.getPath(name));
  twins.unrepairableFiles.delete(file);
  let isComplete = true;
  for (let page = 0; page < file.pageCount && !twins.isDeleted(file); page += BATCH_PAGES) {
    await throttle();
    const { lostPages } = await twins.readBoth(file, page, Math.min(BATCH_PAGES, file.pageCount - page), names);
    if (lostPages.length > 0) isComplete = false;
  }
  return isComplete || twins.isDeleted(file);
}

export async function repairCopy(catalog: Catalog, file: PagedFile, name: string): Promise<void> {
  const { directory, twins } = catalog;
  const replacement = [name + REPLACEMENT_SUFFIX];
  await directory.remove(replacement);
  try {
    const pageCount = await writeCopies(directory, replacement, (append) => copyPages(catalog, file, name, append));
    if (pageCount === null) {
      twins.unrepairableFiles.add(file);
      return;
    }
    await catalog.queue.run(async () => {
      if ((pageCount === 0 && !directory.folders.isMisplaced(name)) || twins.isDeleted(file)) return;
      await directory.verifyOwnership();
      await directory.replace(name);
      await directory.sync();
      if (pageCount === 0) return;
      directory.counters.repairedBlocks += pageCount;
      directory.deps.log.info('Repaired an index file from its twin', { file: name, blocks: pageCount });
    });
    twins.damagedCopies.delete(name);
  } finally {
    await directory.remove(replacement);
  }
}

/** Returns the number of recovered pages, or null if the copy must not be replaced. */
async function copyPages(
  { twins }: Catalog,
  file: PagedFile,
  name: string,
  append: AppendBytes,
): Promise<number | null> {
  const names = [name, ...getCopyNames(file.number).filter((other) => other !== name)];
  let recoveredPages = 0;
  for (let page = 0; page < file.pageCount; page += BATCH_PAGES) {
    const extent = await twins.readBoth(file, page, Math.min(BATCH_PAGES, file.pageCount - page), names);
    // An unreadable page may be the only intact one.
    if (extent.mayRecover === true) return null;
    recoveredPages += extent.recovered[0] as number;
    await append(extent.bytes);
  }
  return recoveredPages;
}
