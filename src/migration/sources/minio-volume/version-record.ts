/** The fields of one version of an xl.meta, under MinIO's names. */
import { compareStrings, createMalformedError } from './codecs.ts';
import { PackReader } from './message-pack.ts';

/** Byte strings by lowercase name. */
export type Fields = ReadonlyMap<string, string>;

/** A missing field is empty or zero, as in Go. IDs are 16 bytes, as a byte string. */
export interface VersionRecord {
  Type: number;
  ID: string;
  MTime: bigint;
  DDir: string;
  EcAlgo: number;
  EcM: number;
  EcN: number;
  EcBSize: number;
  EcIndex: number;
  EcDist: readonly number[];
  CSumAlgo: number;
  PartNums: readonly number[];
  PartSizes: readonly number[];
  Size: number;
  MetaSys: Fields;
  MetaUsr: Fields;
}

export const [OBJECT, DELETE_MARKER] = [1, 2] as const;
const UUID_BYTES = 16;
const NO_FIELDS: Fields = new Map();

/** @throws MinioDamageError */
export function readRecord(body: Buffer): VersionRecord {
  const reader = new PackReader(body);
  // oxfmt-ignore
  const record: VersionRecord = {
    Type: 0, ID: '', MTime: 0n, DDir: '', EcAlgo: 0, EcM: 0, EcN: 0, EcBSize: 0, EcIndex: 0, EcDist: [], CSumAlgo: 0,
    PartNums: [], PartSizes: [], Size: 0, MetaSys: NO_FIELDS, MetaUsr: NO_FIELDS,
  };
  for (let count = reader.readMapSize(); count > 0; count--) {
    const name = reader.readText();
    if (name === 'Type') record.Type = reader.readInteger();
    else if (name !== 'V2Obj' && name !== 'DelObj') reader.skip();
    else for (let fields = reader.readMapSize(); fields > 0; fields--) readField(reader, record);
  }
  if (!reader.isAtEnd) throw createMalformedError();
  return record;
}

function readField(reader: PackReader, record: VersionRecord): unknown {
  const name = reader.readText();
  switch (name) {
    case 'ID':
      return (record.ID = reader.readText());
    case 'DDir':
      return (record.DDir = reader.readText());
    case 'EcAlgo':
      return (record.EcAlgo = reader.readInteger());
    case 'EcM':
      return (record.EcM = reader.readInteger());
    case 'EcN':
      return (record.EcN = reader.readInteger());
    case 'EcBSize':
      return (record.EcBSize = reader.readInteger());
    case 'EcIndex':
      return (record.EcIndex = reader.readInteger());
    case 'EcDist':
      return (record.EcDist = reader.readIntegers());
    case 'CSumAlgo':
      return (record.CSumAlgo = reader.readInteger());
    case 'PartNums':
      return (record.PartNums = reader.readIntegers());
    case 'PartSizes':
      return (record.PartSizes = reader.readIntegers());
    case 'Size':
      return (record.Size = reader.readInteger());
    case 'MTime':
      return (record.MTime = reader.readBigInteger());
    case 'MetaSys':
      return (record.MetaSys = readFields(reader));
    case 'MetaUsr':
      return (record.MetaUsr = readFields(reader));
    default:
      return reader.skip();
  }
}

function readFields(reader: PackReader): Fields {
  const entries: [string, string][] = [];
  for (let count = reader.readMapSize(); count > 0; count--) entries.push([reader.readText(), reader.readText()]);
  return toFields(entries);
}

/** Lowercases the names. Of two spellings, MinIO uses the lowercase one, which sorts last. */
export function toFields(entries: (readonly [name: string, value: string])[]): Fields {
  const fields = new Map<string, string>();
  for (const [name, value] of entries.sort((a, b) => compareStrings(a[0], b[0]))) fields.set(name.toLowerCase(), value);
  return fields;
}

/** Whether two drives have the same version. Their bytes differ in `EcIndex`, and in the order of the maps. */
export function isSameRecord(a: VersionRecord, b: VersionRecord): boolean {
  return (
    a.Type === b.Type &&
    a.ID === b.ID &&
    a.MTime === b.MTime &&
    a.DDir === b.DDir &&
    a.EcAlgo === b.EcAlgo &&
    a.EcM === b.EcM &&
    a.EcN === b.EcN &&
    a.EcBSize === b.EcBSize &&
    a.CSumAlgo === b.CSumAlgo &&
    a.Size === b.Size &&
    isSameList(a.EcDist, b.EcDist) &&
    isSameList(a.PartNums, b.PartNums) &&
    isSameList(a.PartSizes, b.PartSizes) &&
    hasSameFields(a.MetaSys, b.MetaSys) &&
    hasSameFields(a.MetaUsr, b.MetaUsr)
  );
}

function isSameList(a: readonly number[], b: readonly number[]): boolean {
  return a.length === b.length && a.every((value, i) => value === b[i]);
}

function hasSameFields(a: Fields, b: Fields): boolean {
  for (const [name, value] of a) if (b.get(name) !== value) return false;
  return a.size === b.size;
}

/** @throws MinioDamageError */
export function formatUuid(bytes: string): string {
  if (bytes.length !== UUID_BYTES) throw createMalformedError();
  const hex = Buffer.from(bytes, 'latin1').toString('hex');
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-${hex.slice(12, 16)}-${hex.slice(16, 20)}-${hex.slice(20)}`;
}
