/** Decodes one version of an xl.meta, and presents its metadata as MinIO's S3 API does. */
import { z } from 'zod';
import { compareStrings, computeJsonDigest, createMalformedError, fromByteString, type Codecs } from './codecs.ts';
import { catchDamage, describeDamage, IMPORT_ADVICE } from './damage.ts';
import type { MinioPart, MinioVersion, VolumeProblem } from './minio-volume.ts';

export type VersionAttributes = Omit<MinioVersion, 'read'>;

/** Equal on all drives that agree about the version. */
export interface StoredVersion {
  readonly attributes: VersionAttributes;
  readonly modifiedNs: bigint;
  /** A free version, or a deleted one that awaits replication. MinIO lists neither. */
  readonly isHidden: boolean;
  /** Null for a delete marker, or if the version cannot be decoded. */
  readonly layout: ShardLayout | null;
  /** Of the attributes and the time. */
  readonly digest: string;
}

export interface ShardLayout {
  readonly dataDirectory: string;
  readonly dataShards: number;
  readonly blockBytes: number;
  /** For each drive of the set, the number of its shard, starting at 1. */
  readonly distribution: readonly number[];
  /** Equal on drives whose shards belong together, even if one missed a change of tags. */
  readonly digest: string;
}

/** A version as one drive has it. */
export interface VersionCopy {
  readonly version: StoredVersion;
  readonly shardNumber: number;
  readonly isInline: boolean;
}

type Fields = ReadonlyMap<string, string>;

const [OBJECT, DELETE_MARKER] = [1, 2] as const;
const [REED_SOLOMON, HIGHWAY_HASH] = [1, 1];
const BLOCK_SIZES = [2 ** 20, 10 * 2 ** 20];
const MAX_PART_NUMBER = 10_000;
const MAX_PART_BYTES = 5 * 2 ** 40;
/** Far above MinIO's limit on a request's headers. */
const MAX_FIELD_BYTES = 2 ** 20;
const NULL_ID = '00000000-0000-0000-0000-000000000000';
const INTERNAL = 'x-minio-internal-';
const HEADER_NAME =
  /^(?:x-amz-(?:meta|website)-[\w!#$%&'*+.^`|~-]*|content-(?:type|encoding|disposition|language)|cache-control)$/;
const WITHHELD_HEADER = /^x-amz-meta-x-amz-unencrypted-content-(?:length|md5)$/;
/** The flag and the size in bytes of each algorithm. */
const CHECKSUMS = { sha256: [2, 32], sha1: [4, 20], crc32: [8, 4], crc32c: [16, 4], crc64nvme: [256, 8] } as const;
const [MULTIPART_FLAG, FULL_OBJECT_FLAG] = [64, 512];

export const bytesSchema = z
  .custom<Uint8Array>((value) => ArrayBuffer.isView(value))
  .transform(({ buffer, byteOffset, byteLength }) => Buffer.from(buffer, byteOffset, byteLength));
const uuid = bytesSchema
  .refine(({ length }) => length === 16)
  .transform((bytes) => bytes.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'));
const isInteger = (value: unknown): boolean => Number.isInteger(value) || typeof value === 'bigint';
const integer = z.custom<number | bigint>(isInteger);
/** A float could exceed the range of a Date. */
const time = integer.transform(BigInt).refine((ns) => ns === BigInt.asIntN(64, ns));
const count = integer.transform(Number);
/** Unlike z.array, yields one issue however many elements are invalid. */
const counts = z
  .custom<readonly unknown[]>((values) => Array.isArray(values) && values.every(isInteger))
  .nullish()
  .transform((values) => values?.map(Number) ?? []);
const fields = z.record(z.string(), bytesSchema.nullable()).nullish().transform(toFields);
const headerSchema = z.tuple([uuid, time], z.unknown());
const objectSchema = z.object({
  ID: uuid,
  MTime: time,
  DDir: uuid,
  EcAlgo: count,
  EcM: count,
  EcN: count,
  EcBSize: count,
  EcIndex: count,
  EcDist: counts,
  CSumAlgo: count,
  PartNums: counts,
  PartSizes: counts,
  Size: count,
  MetaSys: fields,
  MetaUsr: fields,
});
const versionSchema = z.discriminatedUnion('Type', [
  z.object({ Type: z.literal(OBJECT), V2Obj: objectSchema }),
  z.object({ Type: z.literal(DELETE_MARKER), DelObj: z.object({ ID: uuid, MTime: time, MetaSys: fields }) }),
]);
type StoredObject = z.infer<typeof objectSchema>;

/** @throws MinioDamageError if even the version's ID is unknown. */
export function decodeVersion({ decode }: Codecs, header: Buffer, body: Buffer): VersionCopy {
  const [id, modifiedNs] = headerSchema.safeParse(decode(header)).data ?? [];
  if (id === undefined || modifiedNs === undefined) throw createMalformedError();
  try {
    const stored = body.length > MAX_FIELD_BYTES ? undefined : versionSchema.safeParse(decode(body)).data;
    if (stored?.Type === OBJECT && stored.V2Obj.ID === id) return describeObject(stored.V2Obj);
    if (stored?.Type === DELETE_MARKER && stored.DelObj.ID === id) {
      const { MTime, MetaSys } = stored.DelObj;
      return createCopy({ ...createAttributes(id, MTime), isDeleteMarker: true }, MTime, isHidden(MetaSys));
    }
  } catch (error) {
    catchDamage(error);
  }
  const problem = describeDamage('its metadata is malformed or has a legacy format', IMPORT_ADVICE);
  return createDamagedCopy(id, modifiedNs, problem);
}

export function createDamagedCopy(id: string, modifiedNs: bigint, problem: VolumeProblem): VersionCopy {
  return createCopy({ ...createAttributes(id, modifiedNs), problem }, modifiedNs, false);
}

function createCopy(attributes: VersionAttributes, modifiedNs: bigint, isHidden: boolean): VersionCopy {
  const digest = computeJsonDigest([
    { ...attributes, problem: attributes.problem?.kind },
    String(modifiedNs),
    isHidden,
  ]);
  return { version: { attributes, modifiedNs, isHidden, layout: null, digest }, shardNumber: 0, isInline: false };
}

function createAttributes(id: string, modifiedNs: bigint): VersionAttributes {
  return {
    versionId: id === NULL_ID ? 'null' : id,
    isDeleteMarker: false,
    modifiedMs: Number(modifiedNs / 1_000_000n),
    etag: '',
    size: 0,
    parts: [],
    headers: {},
    tags: [],
    retention: null,
    legalHold: null,
    storageClass: 'STANDARD',
    checksums: {},
    problem: null,
  };
}

function describeObject(object: StoredObject): VersionCopy {
  const { MetaUsr: user, MetaSys: system, MTime: modifiedNs } = object;
  const parts = listParts(object);
  const attributes = {
    ...createAttributes(object.ID, modifiedNs),
    ...describeMetadata(user),
    size: object.Size,
    parts,
    checksums: parseChecksums(Buffer.from(system.get(`${INTERNAL}crc`) ?? '', 'latin1')),
    problem: findProblem(object),
  };
  const { DDir: dataDirectory, EcM: dataShards, EcBSize: blockBytes, EcDist: distribution } = object;
  const geometry = { dataDirectory, dataShards, blockBytes, distribution };
  const layout = { ...geometry, digest: computeJsonDigest([geometry, parts, String(modifiedNs), attributes.etag]) };
  return {
    version: { ...createCopy(attributes, modifiedNs, isHidden(system)).version, layout },
    shardNumber: object.EcIndex,
    isInline: system.has(`${INTERNAL}inline-data`),
  };
}

/** @throws MinioDamageError if the lock is malformed. */
export function describeMetadata(
  user: Fields,
): Pick<MinioVersion, 'etag' | 'headers' | 'tags' | 'retention' | 'legalHold' | 'storageClass'> {
  return {
    etag: user.get('etag') ?? user.get('md5sum') ?? '',
    headers: pickHeaders(user),
    tags: parseTags(user.get('x-amz-tagging') ?? ''),
    ...parseLock(user),
    storageClass: user.get('x-amz-storage-class') ?? 'STANDARD',
  };
}

/** Lowercases the names. Of two spellings, MinIO uses the lowercase one, which sorts last. */
export function toFields(record: Readonly<Record<string, Buffer | null>> | null | undefined): Fields {
  const entries = Object.entries(record ?? {}).sort(([a], [b]) => compareStrings(a, b));
  return new Map(entries.map(([name, value]) => [name.toLowerCase(), value?.toString('latin1') ?? '']));
}

function isHidden(system: Fields): boolean {
  return system.has(`${INTERNAL}free-version`) || (system.get(`${INTERNAL}purgestatus`) ?? '') !== '';
}

function listParts({ PartNums: numbers, PartSizes: sizes, Size: total }: StoredObject): readonly MinioPart[] {
  let offset = 0;
  const parts = numbers.map((number, i) => {
    const size = sizes[i] ?? -1;
    if (number <= (numbers[i - 1] ?? 0) || number > MAX_PART_NUMBER || size < 0 || size > MAX_PART_BYTES)
      throw createMalformedError();
    offset += size;
    return { number, offset: offset - size, size };
  });
  if (offset !== total || !Number.isSafeInteger(total)) throw createMalformedError();
  return parts;
}

function findProblem(object: StoredObject): VolumeProblem | null {
  const { MetaSys: system, EcM: dataShards, EcN: parityShards, EcDist: distribution } = object;
  if (system.get(`${INTERNAL}transition-status`) === 'complete')
    return { kind: 'tiered', reason: `its data is in a remote tier; ${IMPORT_ADVICE}` };
  const transformation = findTransformation([...system.keys(), ...object.MetaUsr.keys()]);
  if (transformation !== null) return transformation;
  if (object.EcAlgo !== REED_SOLOMON || object.CSumAlgo !== HIGHWAY_HASH || !BLOCK_SIZES.includes(object.EcBSize))
    return describeDamage('its erasure code or checksum algorithm is unknown', IMPORT_ADVICE);
  const isPermutation = distribution.toSorted((a, b) => a - b).every((number, i) => number === i + 1);
  if (dataShards < 1 || parityShards < 0 || distribution.length !== dataShards + parityShards || !isPermutation)
    throw createMalformedError();
  return null;
}

/** Returns why the stored bytes are not the object's, given the lowercase names of its metadata. */
export function findTransformation(names: readonly string[]): VolumeProblem | null {
  if (names.some((name) => /^x-minio-internal-(?:server-side-encryption|encrypted)/.test(name)))
    return { kind: 'encrypted', reason: `it is encrypted; ${IMPORT_ADVICE}` };
  const isCompressed = names.includes(`${INTERNAL}compression`);
  return isCompressed ? { kind: 'compressed', reason: `it is compressed; ${IMPORT_ADVICE}` } : null;
}

function pickHeaders(user: Fields): MinioVersion['headers'] {
  const headers = [...user]
    .filter(([name]) => HEADER_NAME.test(name) && !WITHHELD_HEADER.test(name))
    .map(([name, value]) => [name, value.replace(/[\r\n]/g, ' ').replace(/^[ \t]+|(?<![ \t])[ \t]+$/g, '')] as const)
    .filter(([name, value]) => value !== '' || name.startsWith('x-amz-meta-'));
  // MinIO returns only a valid date, and in HTTP's format.
  const expires = user.get('expires') ?? '';
  const expiresMs = /\d\d:\d\d:\d\d(?:\.\d+)?(?:Z| GMT| UTC)$/.test(expires) ? Date.parse(expires) : NaN;
  if (!Number.isNaN(expiresMs)) headers.push(['expires', new Date(expiresMs).toUTCString()]);
  return Object.fromEntries(headers.sort(([a], [b]) => compareStrings(a, b)));
}

function parseTags(query: string): MinioVersion['tags'] {
  // The "&" keeps a leading "?" in the first name.
  return [...new URLSearchParams(`&${fromByteString(query)}`)].sort(([a], [b]) => compareStrings(a, b));
}

/** A lock that cannot be understood must not count as none. */
function parseLock(user: Fields): Pick<MinioVersion, 'retention' | 'legalHold'> {
  const mode = user.get('x-amz-object-lock-mode')?.toUpperCase() ?? '';
  const untilMs = Date.parse(user.get('x-amz-object-lock-retain-until-date') ?? '');
  const hold = user.get('x-amz-object-lock-legal-hold')?.toUpperCase() ?? '';
  if (hold !== '' && hold !== 'ON' && hold !== 'OFF') throw createMalformedError();
  const legalHold = hold === '' ? null : hold;
  if (mode === '') return { retention: null, legalHold };
  if ((mode !== 'GOVERNANCE' && mode !== 'COMPLIANCE') || Number.isNaN(untilMs)) throw createMalformedError();
  return { retention: { mode, untilMs }, legalHold };
}

/** The field holds flags, the checksum, and for a multipart upload the number of parts. */
function parseChecksums(bytes: Buffer): MinioVersion['checksums'] {
  const [flags, start] = readVarint(bytes, 0);
  const [name, [, size] = [0, 0]] = Object.entries(CHECKSUMS).find(([, [flag]]) => (flags & flag) !== 0) ?? [];
  if (name === undefined || start + size > bytes.length) return {};
  const isComposite = (flags & (MULTIPART_FLAG | FULL_OBJECT_FLAG)) === MULTIPART_FLAG;
  const suffix = isComposite ? `-${readVarint(bytes, start + size)[0]}` : '';
  return { [`x-amz-checksum-${name}`]: bytes.toString('base64', start, start + size) + suffix };
}

/** Neither flags nor a number of parts take more than two bytes. */
function readVarint(bytes: Buffer, offset: number): readonly [value: number, end: number] {
  const [low = 0, high = 0] = bytes.subarray(offset);
  return low < 0x80 ? [low, offset + 1] : [(low & 0x7f) | (high << 7), offset + 2];
}
