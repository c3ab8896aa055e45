/**
 * Parses the headers that declare a checksum and rejects contradictory combinations.
 *
 * @see S3 User Guide, "Checking object integrity"
 */
import {
  CHECKSUM_ALGORITHMS,
  isChecksum,
  type Checksum,
  type ChecksumAlgorithm,
  type ChecksumType,
  type ChecksumValue,
} from '../../model/records/checksums.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import type { XmlNode } from './xml.ts';

/** A request, or the fields of a POST form. */
export interface HeaderSource {
  readonly header: (name: string) => string | null;
}

export interface ExpectedChecksum {
  readonly algorithm: ChecksumAlgorithm;
  /** Base64. Null if the value is in a trailer or only the algorithm was named. */
  readonly value: string | null;
  /** Whether x-amz-trailer declares the checksum. */
  readonly isTrailing: boolean;
}

const PREFIX = 'x-amz-checksum-';
/** Defined by S3 but not implemented. They are recognized so that they can be rejected instead of ignored. */
const UNSUPPORTED_ALGORITHMS = ['XXHASH64', 'XXHASH3', 'XXHASH128'];
const CHECKSUM_HEADERS = [...CHECKSUM_ALGORITHMS, ...UNSUPPORTED_ALGORITHMS].map((name) => ({
  name,
  header: toChecksumHeaderName(name),
}));
/** AWS SDKs send the first; POST forms and minio-go send the second. */
const ALGORITHM_HEADERS = ['x-amz-sdk-checksum-algorithm', 'x-amz-checksum-algorithm'];

export function toChecksumHeaderName(algorithm: string): string {
  return PREFIX + algorithm.toLowerCase();
}

/**
 * Parses an algorithm name, ignoring case.
 *
 * @throws S3Error InvalidArgument for the XXHASH algorithms, InvalidRequest for an unknown name.
 */
export function requireAlgorithm(name: string): ChecksumAlgorithm {
  const upperCaseName = name.toUpperCase();
  const supportedAlgorithm = CHECKSUM_ALGORITHMS.find((algorithm) => algorithm === upperCaseName);
  if (supportedAlgorithm !== undefined) return supportedAlgorithm;
  throw new S3Error(
    UNSUPPORTED_ALGORITHMS.includes(upperCaseName) ? 'InvalidArgument' : 'InvalidRequest',
    `Unsupported checksum algorithm "${name}". Use one of ${CHECKSUM_ALGORITHMS.join(', ')}.`,
  );
}

/** Like `requireAlgorithm`, but returns null for a missing or empty header. */
export function parseAlgorithm(name: string | null): ChecksumAlgorithm | null {
  return name === null || name === '' ? null : requireAlgorithm(name);
}

/** Returns x-amz-checksum-type, or null if absent. @throws S3Error InvalidRequest */
export function parseChecksumType(request: HeaderSource): ChecksumType | null {
  const type = request.header('x-amz-checksum-type')?.toUpperCase() ?? '';
  if (type === '') return null;
  if (type === 'COMPOSITE' || type === 'FULL_OBJECT') return type;
  throw new S3Error('InvalidRequest', 'x-amz-checksum-type must be COMPOSITE or FULL_OBJECT.');
}

/** Returns the single x-amz-checksum-ALGORITHM header with its value unvalidated, or null if there is none. */
export function parseChecksumHeader(request: HeaderSource): ChecksumValue | null {
  const checksums: ChecksumValue[] = [];
  for (const { name, header } of CHECKSUM_HEADERS) {
    const value = request.header(header);
    if (value !== null) checksums.push({ algorithm: requireAlgorithm(name), value });
  }
  if (checksums.length > 1) throw createMultipleChecksumsError();
  return checksums[0] ?? null;
}

/** Returns the checksum that x-amz-trailer declares, or null if there is none. */
export function parseChecksumTrailer(request: HeaderSource): ExpectedChecksum | null {
  const name = request.header('x-amz-trailer')?.toLowerCase() ?? '';
  if (name === '') return null;
  if (name.includes(',')) throw createMultipleChecksumsError();
  if (!name.startsWith(PREFIX)) throw new S3Error('InvalidRequest', 'x-amz-trailer must name a checksum header.');
  return { algorithm: requireAlgorithm(name.slice(PREFIX.length)), value: null, isTrailing: true };
}

/**
 * Returns the checksum to compute over the request body, or null for none.
 *
 * @param uploadAlgorithm - For a part, the algorithm of its multipart upload.
 * @throws S3Error BadDigest, InvalidArgument, InvalidRequest
 */
export function parseExpectedChecksum(
  request: HeaderSource,
  uploadAlgorithm: ChecksumAlgorithm | null,
): ExpectedChecksum | null {
  const header = parseChecksumHeader(request);
  const trailer = parseChecksumTrailer(request);
  if (header !== null && trailer !== null && header.algorithm !== trailer.algorithm)
    throw createMultipleChecksumsError();
  const declaredAlgorithms = ALGORITHM_HEADERS.flatMap((name) => parseAlgorithm(request.header(name)) ?? []);
  const algorithm = header?.algorithm ?? trailer?.algorithm ?? declaredAlgorithms[0] ?? uploadAlgorithm;
  if (algorithm === null) return null;
  const conflicting = declaredAlgorithms.find((name) => name !== algorithm);
  if (conflicting !== undefined)
    throw new S3Error('BadDigest', `The request names the algorithm ${conflicting} but has a ${algorithm} checksum.`);
  if (uploadAlgorithm !== null && algorithm !== uploadAlgorithm)
    throw new S3Error('InvalidRequest', `The multipart upload uses ${uploadAlgorithm} checksums, not ${algorithm}.`);
  if (header !== null && !isChecksum(algorithm, header.value))
    throw new S3Error('BadDigest', `Value for ${toChecksumHeaderName(algorithm)} header is invalid.`);
  return { algorithm, value: header?.value ?? null, isTrailing: trailer !== null };
}

function createMultipleChecksumsError(): S3Error {
  return new S3Error('InvalidRequest', 'Expecting a single x-amz-checksum- header or trailer.');
}

export function buildChecksumHeaders(checksum: Checksum | null): string[] {
  if (checksum === null) return [];
  return [toChecksumHeaderName(checksum.algorithm), checksum.value, 'x-amz-checksum-type', checksum.type];
}

export function buildChecksumNodes(checksum: Checksum | null): readonly XmlNode[] {
  if (checksum === null) return [];
  return [
    [`Checksum${checksum.algorithm}`, checksum.value],
    ['ChecksumType', checksum.type],
  ];
}
