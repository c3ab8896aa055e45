/** Reads whatever is left of a table set that cannot be opened, or has gaps. Writes nothing. */
import { BlockReader, measureBlock } from './block-format.ts';
import { Catalog } from './catalog.ts';
import { KeyBuffer } from './key-buffer.ts';
import { decodeSavedManifest, listFileNumbers } from './manifest-copies.ts';
import { findTableManifest } from './manifest-reader.ts';
import { joinPayloads } from './page-format.ts';
import { BATCH_PAGES, getCopyNames, parseFileNumber, TableDirectory } from './table-directory.ts';
import type { Row, Table, TableSetDeps, TableSetOptions } from './table-types.ts';
import { TwinDirectories } from './twin-directories.ts';

export interface SurvivingFile {
  /** The payloads of the pages, with zeros for the lost ones. */
  readonly content: Buffer;
  /**
   * Yields the rows and removal markers of the intact blocks. Only the manifest tells data from fences, or one table
   * from another, so the caller must recognize its rows.
   */
  listRows(): Generator<Row, void>;
}

export class TableRemains {
  /** Empty if both manifests are lost. */
  readonly tables: readonly Table[];
  /** Ascending. Includes obsolete and uncommitted files. */
  readonly fileNumbers: readonly number[];
  readonly #catalog: Catalog;

  /** @param saved - An earlier manifest, to whose files the result is then limited. */
  static async open(deps: TableSetDeps, options: TableSetOptions, saved?: Buffer): Promise<TableRemains> {
    const folders = new TwinDirectories(deps.disk, options.directory);
    const outcome = await findTableManifest(deps.disk, folders, options);
    const manifest = saved && decodeSavedManifest(saved, options.salt);
    const newest = outcome.kind === 'found' ? outcome : null;
    const found = manifest ? ({ kind: 'found', manifest, areCopiesEqual: true, damagedCopies: [] } as const) : newest;
    const blockBytes = found?.manifest.pageBytes ?? options.blockBytes;
    const catalog = new Catalog(new TableDirectory(deps, { ...options, blockBytes }, folders), found);
    const numbers = saved ? listFileNumbers(saved, options.salt) : [...folders.listNames()].map(parseFileNumber);
    return new TableRemains(catalog, new Set(numbers));
  }

  private constructor(catalog: Catalog, numbers: ReadonlySet<number>) {
    this.#catalog = catalog;
    this.tables = catalog.state === null ? [] : catalog.tables;
    this.fileNumbers = [...numbers].filter((number) => number !== 0).sort((a, b) => a - b);
  }

  /** Combines both copies. The length is unknown, so the file ends with the first batch that has no intact page. */
  async read(number: number, maxPages = Infinity): Promise<SurvivingFile> {
    const { twins, directory } = this.#catalog;
    const { blockBytes } = directory.options;
    const file = { number, pageCount: maxPages, filterPage: 0 };
    const payloads = [];
    const lostPages = new Set<number>();
    for (let page = 0, pageCount = Math.min(BATCH_PAGES, maxPages); page < maxPages; page += pageCount) {
      const extent = await twins.readBoth(file, page, pageCount, getCopyNames(number));
      if (extent.lostPages.length === pageCount) break;
      for (const lost of extent.lostPages) {
        lostPages.add(lost);
        extent.bytes.fill(0, (lost - page) * blockBytes, (lost - page + 1) * blockBytes);
      }
      payloads.push(joinPayloads(extent.bytes, blockBytes));
    }
    const content = Buffer.concat(payloads);
    return { content, listRows: () => listRows(content, directory.createCodec(number).payloadBytes, lostPages) };
  }

  close(): Promise<void> {
    return this.#catalog.directory.handles.evictAll();
  }
}

function* listRows(content: Buffer, payloadBytes: number, lostPages: ReadonlySet<number>): Generator<Row, void> {
  const block = new BlockReader();
  for (let page = 0; page * payloadBytes < content.length;) {
    const start = page * payloadBytes;
    const pageCount = Math.ceil(measureBlock(content, start) / payloadBytes);
    const isIntact = pageCount > 0 && Array.from({ length: pageCount }).every((_, i) => !lostPages.has(page + i));
    page += isIntact ? pageCount : 1;
    for (let hasRow = isIntact && block.seek(content, start, new KeyBuffer()); hasRow; hasRow = block.next()) {
      const { key, bytes, valueAt, valueBytes } = block;
      yield { key: key.bytes, keyBytes: key.length, bytes, valueAt, valueBytes };
    }
  }
}
