/** The encodings and checksums of MinIO's files, with limits for hostile input. */
import { hash } from 'node:crypto';
import { countJsonValues } from '../../../common/domain/http/json-values.ts';
import { MinioDamageError } from './minio-volume.ts';

export interface Codecs {
  /**
   * Decodes one MessagePack value. Strings other than map keys become bytes, and 64-bit integers bigints.
   *
   * @throws MinioDamageError
   */
  readonly decode: (bytes: Buffer) => unknown;
  /** The low 32 bits of xxHash64. */
  readonly hashMetadata: (bytes: Buffer) => number;
  /** HighwayHash-256 with MinIO's key. */
  readonly hashShard: (bytes: Buffer) => Uint8Array;
}

/** The start of a MessagePack value. */
export interface Token {
  /** The offset of the payload, or of a container's first element. */
  readonly start: number;
  /** The offset of the next token. */
  readonly end: number;
  /** The number of values in a container, counting a map's keys. */
  readonly children: number;
}

const SHARD_HASH_KEY = Buffer.from('4be734fa8e238acd263e83e6bb968552040f935da39f441497e09d1322de36a0', 'hex');
/** A version with 10,000 parts has five arrays of that length. */
const MAX_VALUES = 100_000;
const MAX_JSON_DEPTH = 16;
/** For the type bytes 0xc0 to 0xdf: the size of the length field, and of the fixed part of the payload. */
const LENGTH_BYTES = [0, 0, 0, 0, 1, 2, 4, 1, 2, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 4, 2, 4, 2, 4];
const FIXED_BYTES = [0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17, 0, 0, 0, 0, 0, 0, 0];

/** Imports the libraries on first use. Their WebAssembly builds run on every platform. */
export async function loadCodecs(): Promise<Codecs> {
  const [{ Decoder }, highway, xxhash] = await Promise.all([
    import('@msgpack/msgpack'),
    import('highwayhasher').then(({ WasmHighwayHash }) => WasmHighwayHash.loadModule()),
    import('xxhash-wasm').then(({ default: load }) => load()),
  ]);
  const decoder = new Decoder({ useBigInt64: true, rawStrings: true });
  return {
    decode: (bytes) => {
      checkLengths(bytes);
      try {
        return decoder.decode(bytes);
      } catch {
        throw createMalformedError();
      }
    },
    hashMetadata: (bytes) => Number(BigInt.asUintN(32, xxhash.h64Raw(bytes))),
    hashShard: (bytes) => highway.hash256(SHARD_HASH_KEY, bytes),
  };
}

/**
 * Locates a value without decoding it. The payload may lie beyond `bytes`.
 *
 * @throws MinioDamageError
 */
export function readToken(bytes: Buffer, offset: number): Token {
  const type = bytes[offset];
  if (type === undefined) throw createMalformedError();
  const next = offset + 1;
  if (type < 0x80 || type >= 0xe0) return { start: next, end: next, children: 0 };
  if (type < 0xa0) return { start: next, end: next, children: (type & 0x0f) * (type < 0x90 ? 2 : 1) };
  if (type < 0xc0) return { start: next, end: next + (type & 0x1f), children: 0 };
  const start = next + (LENGTH_BYTES[type - 0xc0] ?? 0);
  if (start > bytes.length) throw createMalformedError();
  const length = start === next ? 0 : bytes.readUIntBE(next, start - next);
  if (type >= 0xdc) return { start, end: start, children: length * (type >= 0xde ? 2 : 1) };
  return { start, end: start + length + (FIXED_BYTES[type - 0xc0] ?? 0), children: 0 };
}

/** The library allocates each array at its declared length, so nested arrays could exhaust the heap. */
function checkLengths(bytes: Buffer): void {
  for (let visited = 0, total = 1, offset = 0; visited < total; visited++) {
    const { end, children } = readToken(bytes, offset);
    offset = end;
    total += children;
    if (total > MAX_VALUES) throw createMalformedError();
  }
}

/** Returns undefined unless the text is JSON of a plausible size and depth. A parser's error would quote secrets. */
export function parseJson(bytes: Buffer): unknown {
  if (countJsonValues(bytes) > MAX_VALUES) return undefined;
  try {
    const json: unknown = JSON.parse(bytes.toString());
    return isShallow(json, MAX_JSON_DEPTH) ? json : undefined;
  } catch {
    return undefined;
  }
}

function isShallow(json: unknown, depth: number): boolean {
  if (typeof json !== 'object' || json === null) return true;
  return depth > 0 && Object.values(json).every((value) => isShallow(value, depth - 1));
}

export function computeJsonDigest(json: unknown): string {
  return hash('sha256', JSON.stringify(json), 'base64url');
}

/** Returns one character for each UTF-8 byte. Such strings sort in the order of an S3 listing. */
export function toByteString(text: string): string {
  return Buffer.from(text).toString('latin1');
}

export function fromByteString(bytes: string): string {
  return /[\x80-\xff]/.test(bytes) ? Buffer.from(bytes, 'latin1').toString() : bytes;
}

export function compareStrings(a: string, b: string): number {
  return Number(a > b) - Number(a < b);
}

export function createMalformedError(): MinioDamageError {
  return new MinioDamageError('malformed');
}
