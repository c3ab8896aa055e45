/**
 * The manifest lists the runs of each table, newest first, and the state file. Its pages hold:
 *
 *   magic u32 | version u32 | body bytes u32 | body | CRC32 of the body u32
 *
 * The CRC keeps the pages of two generations from being combined. Later versions must keep this framing.
 */
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { crc32 } from '../../common/encoding/crc32.ts';
import { SKETCH_BYTES } from './key-sketch.ts';
import { joinPayloads, PageCodec } from './page-format.ts';
import type { KeyInterval, PagedFile, Run, RunFile } from './run.ts';

const MAGIC = 0x44485454;
const VERSION = 1;
const FILE_NUMBER = 0;
/** Small, so that damage to both copies rarely hits the same page. */
const MANIFEST_PAGE_BYTES = 128;
const UNLIMITED = 0xffffffff;

export interface StateFileInfo extends PagedFile {
  readonly stateBytes: number;
}

export interface TableManifest {
  readonly generation: number;
  readonly pageBytes: number;
  readonly nextFileNumber: number;
  readonly state: StateFileInfo;
  readonly tables: readonly (readonly Run[])[];
}

export type DecodedManifest =
  | { readonly kind: 'decoded'; readonly manifest: TableManifest }
  | { readonly kind: 'unsupported-version'; readonly version: number };

export function encodeTableManifest(manifest: TableManifest, salt: Buffer, version = VERSION): Buffer {
  const body = encodeBody(manifest);
  const writer = new BinaryWriter();
  for (const field of [MAGIC, version, body.length]) writer.u32(field);
  writer.raw(body);
  writer.u32(crc32(body));
  const codec = new PageCodec(salt, FILE_NUMBER, MANIFEST_PAGE_BYTES);
  const pages = Buffer.alloc(codec.countPages(writer.length) * MANIFEST_PAGE_BYTES);
  codec.encode(writer.finish(), 0, pages);
  return pages;
}

/** Decodes `copy`, and takes its bad pages from `twin`. Returns null if that yields no valid manifest. */
export function decodeTableManifest(copy: Buffer, twin: Buffer, salt: Buffer): DecodedManifest | null {
  const pageCount = Math.floor(Math.max(copy.length, twin.length) / MANIFEST_PAGE_BYTES);
  const { bytes, lostPages } = new PageCodec(salt, FILE_NUMBER, MANIFEST_PAGE_BYTES).combine(
    [copy, twin],
    0,
    pageCount,
  );
  const intactPages = bytes.subarray(0, (lostPages[0] ?? pageCount) * MANIFEST_PAGE_BYTES);
  const reader = new BinaryReader(joinPayloads(intactPages, MANIFEST_PAGE_BYTES));
  try {
    if (reader.u32() !== MAGIC) return null;
    const version = reader.u32();
    if (version !== VERSION) return { kind: 'unsupported-version', version };
    const body = reader.raw(reader.u32());
    return reader.u32() === crc32(body) ? { kind: 'decoded', manifest: readBody(new BinaryReader(body)) } : null;
  } catch (error) {
    if (error instanceof DecodeError) return null;
    throw error;
  }
}

function encodeBody({ generation, pageBytes, nextFileNumber, state, tables }: TableManifest): Buffer {
  const writer = new BinaryWriter();
  writer.u64(generation);
  for (const field of [pageBytes, nextFileNumber, state.number, state.pageCount, state.stateBytes]) writer.u32(field);
  writer.list(tables, (_, runs) => writer.list(runs, writeRun));
  return writer.finish();
}

function readBody(reader: BinaryReader): TableManifest {
  return {
    generation: reader.u64(),
    pageBytes: reader.u32(),
    nextFileNumber: reader.u32(),
    state: { number: reader.u32(), pageCount: reader.u32(), filterPage: 0, stateBytes: reader.u32() },
    tables: reader.list(UNLIMITED, 1, () => reader.list(UNLIMITED, 1, readRun)),
  };
}

function writeRun(writer: BinaryWriter, run: Run): void {
  writer.list(run.files, writeFile);
  writer.list(run.gaps, writeInterval);
  writer.bytes(run.start);
  writer.u32(run.mergeInputs);
  writer.u64(run.rowCount);
  writer.u64(run.markerCount);
  writer.raw(run.sketch);
}

function readRun(reader: BinaryReader): Run {
  return {
    files: reader.list(UNLIMITED, 1, readFile),
    gaps: reader.list(UNLIMITED, 1, readInterval),
    start: reader.bytes(UNLIMITED),
    mergeInputs: reader.u32(),
    rowCount: reader.u64(),
    markerCount: reader.u64(),
    sketch: reader.raw(SKETCH_BYTES),
  };
}

function writeFile(writer: BinaryWriter, file: RunFile): void {
  for (const field of [file.number, file.pageCount, file.filterPage, file.fencePage, file.rootPage]) writer.u32(field);
  writer.u8(file.fenceLevels);
  writeInterval(writer, file);
}

function readFile(reader: BinaryReader): RunFile {
  return {
    number: reader.u32(),
    pageCount: reader.u32(),
    filterPage: reader.u32(),
    fencePage: reader.u32(),
    rootPage: reader.u32(),
    fenceLevels: reader.u8(),
    ...readInterval(reader),
  };
}

function writeInterval(writer: BinaryWriter, { start, end }: KeyInterval): void {
  writer.bytes(start);
  writer.bytes(end);
}

function readInterval(reader: BinaryReader): KeyInterval {
  return { start: reader.bytes(UNLIMITED), end: reader.bytes(UNLIMITED) };
}
