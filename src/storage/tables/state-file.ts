/** The owner's opaque state, which is committed together with a flush. */
import type { NewFile } from './catalog.ts';
import { writeCopies } from './file-writer.ts';
import type { StateFileInfo } from './manifest-format.ts';
import { joinPayloads } from './page-format.ts';
import { sumBy } from './run.ts';
import { BATCH_PAGES, getCopyNames, type TableDirectory } from './table-directory.ts';
import type { OpenFailure } from './table-types.ts';
import type { TwinReader } from './twin-reader.ts';

/** Regroups chunks into batches of equal size, apart from the last, which is always yielded. */
function* splitIntoBatches(chunks: readonly Buffer[], batchBytes: number): Generator<Buffer> {
  let parts: Buffer[] = [];
  let room = batchBytes;
  for (let chunk of chunks) {
    while (chunk.length > room) {
      yield Buffer.concat([...parts, chunk.subarray(0, room)]);
      chunk = chunk.subarray(room);
      parts = [];
      room = batchBytes;
    }
    parts.push(chunk);
    room -= chunk.length;
  }
  yield Buffer.concat(parts);
}

export async function writeTableState(
  directory: TableDirectory,
  { number, pages }: NewFile,
  chunks: readonly Buffer[],
): Promise<StateFileInfo> {
  await writeCopies(directory, getCopyNames(number), async (append) => {
    for (const batch of splitIntoBatches(chunks, BATCH_PAGES * pages.codec.payloadBytes)) {
      pages.append(batch);
      await append(pages.take().bytes);
    }
  });
  return { number, pageCount: pages.pageCount, filterPage: 0, stateBytes: sumBy(chunks, ({ length }) => length) };
}

export async function readTableState(
  directory: TableDirectory,
  twins: TwinReader,
  file: StateFileInfo,
): Promise<Buffer | OpenFailure> {
  const { blockBytes } = directory.options;
  const state = Buffer.alloc(file.stateBytes);
  for (let page = 0, at = 0; page < file.pageCount; page += BATCH_PAGES) {
    const { bytes, lostPages } = await twins.read(file, page, Math.min(BATCH_PAGES, file.pageCount - page));
    if (lostPages[0] !== undefined) {
      const path = directory.getPath(getCopyNames(file.number)[0]);
      const detail = 'both copies of the index state are damaged or missing';
      return { kind: 'corrupt', file: path, offset: lostPages[0] * blockBytes, detail };
    }
    at += joinPayloads(bytes, blockBytes).copy(state, at);
  }
  return state;
}
