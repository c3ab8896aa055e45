/**
 * A system record (bucket, user or keyring) together with its body, as nodes exchange it and keep it in their
 * non-voting copy. Records are grouped into slices by key, and a slice is the unit of comparison and of storage.
 */
import { hash } from 'node:crypto';
import { formatBallot } from '../domain/registers/ballot.ts';
import { MAX_INLINE_BODY_BYTES, MAX_NAME_BYTES } from '../domain/limits.ts';
import { parseHexDigits, type ObjectKey } from '../domain/cluster/ring-position.ts';
import type { ObjectRecord } from '../domain/registers/stored-object.ts';
import { ballot, hex, struct, text, u8, type Codec, type ValueOf } from './field-codecs.ts';
import { readRecord, writeRecord } from './record-encoding.ts';

export const SLICE_COUNT = 256;
/** Allows about four million system records. */
export const MAX_SLICE_RECORDS = 16_384;
/** The encoded size of a key and a ballot. */
export const SYSTEM_ENTRY_BYTES = 52;

const key = hex<ObjectKey>(20);
const record: Codec<ObjectRecord> = { write: writeRecord, read: readRecord };
const body: Codec<Buffer> = {
  write: (writer, bytes) => writer.bytes(bytes),
  read: (reader) => reader.bytes(MAX_INLINE_BODY_BYTES),
};

export const systemEntry = struct({ key, accepted: ballot });
export type SystemEntry = ValueOf<typeof systemEntry>;

/** The body of a tombstone is empty. */
export const systemRecord = struct({ key, accepted: ballot, name: text(MAX_NAME_BYTES), record, body });
export type SystemRecord = ValueOf<typeof systemRecord>;

export const sliceDigest = struct({ slice: u8, digest: hex(8) });
/** Empty slices have no digest. */
export type SliceDigest = ValueOf<typeof sliceDigest>;

/** Returns the first byte of the key's name hash. */
export function getSlice(objectKey: ObjectKey): number {
  return parseHexDigits(objectKey, 12, 14);
}

/** Equal digests imply equal keys and accepted ballots. The order of the entries does not matter. */
export function computeSliceDigest(entries: readonly SystemEntry[]): string {
  return hashLines(entries.map((entry) => entry.key + formatBallot(entry.accepted)));
}

export function combineSliceDigests(digests: readonly SliceDigest[]): string {
  return hashLines(digests.map(({ digest }) => digest));
}

function hashLines(lines: string[]): string {
  return hash('sha256', lines.sort().join('\n'), 'hex').slice(0, 16);
}
