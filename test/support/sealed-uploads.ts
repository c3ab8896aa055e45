/** Generates uploads, and computes what sealing must make of them with OpenSSL and the reference shard code. */
import { createCipheriv, hash } from 'node:crypto';
import { blake3 } from '@noble/hashes/blake3.js';
import { freeBody } from '../../src/common/domain/bodies/body-memory.ts';
import { DIGEST_ALGORITHMS, type DigestAlgorithm } from '../../src/common/domain/bodies/digests.ts';
import type { PlaintextSummary, SealedStripe, Sealing, SealPlan } from '../../src/common/domain/bodies/seal-plan.ts';
import { CHUNK_BYTES } from '../../src/common/domain/limits.ts';
import { checksum } from '../../src/common/encoding/checksum.ts';
import { crc32 } from '../../src/common/encoding/crc32.ts';
import type { BodySealer } from '../../src/common/seal/body-sealer.ts';
import { fc } from './property-testing.ts';
import { computeReferenceShard } from './reference-shards.ts';
import { encodeSignedChunks } from './signed-chunks.ts';

export interface Upload {
  readonly plan: SealPlan;
  readonly plaintext: Buffer;
  /** What the client sends. */
  readonly input: Buffer;
  /** The lengths of the pushes, which repeat. */
  readonly pushLengths: readonly number[];
}

/** Digests stand for the shards, which keeps a failure readable. */
export interface SealOutcome {
  readonly shards: readonly string[];
  readonly stored: unknown;
  readonly size: number;
  readonly digests: unknown;
  readonly trailers: unknown;
}

export const SIGNING = { key: Buffer.alloc(32, 3), timestamp: '20130524T000000Z', scope: 'scope', signature: 'seed' };
const GCM_CHUNK_BYTES = 65_536;
/** With their bits in reflected order. */
const CRC_POLYNOMIALS = { CRC32: 0xedb88320n, CRC32C: 0x82f63b78n, CRC64NVME: 0x9a6c9329ac4bc9b5n };

/** Returns the same bytes for the same seed. */
export function generateData(length: number, seed = 0): Buffer {
  return createCipheriv('aes-128-ctr', Buffer.alloc(16, seed), Buffer.alloc(16)).update(Buffer.alloc(length));
}

export function createUpload(plaintext: Buffer, options: Partial<SealPlan> = {}, pushLengths = [70_001]): Upload {
  const plan: SealPlan = {
    ...{ size: plaintext.length, awsChunked: null, algorithms: ['MD5'], key: null, storedAlgorithm: 'SHA256' },
    ...{ dataShards: 1, parityIndexes: [], cellBytes: CHUNK_BYTES, needsChecksums: true },
    ...options,
  };
  if (plan.awsChunked === null) return { plan, plaintext, input: plaintext, pushLengths };
  const chunks = split(plaintext, pushLengths.at(-1) ?? 1);
  const unsigned = [
    ...chunks.flatMap((chunk) => [`${chunk.length.toString(16)}\r\n`, chunk, '\r\n']),
    '0\r\na:b\r\n\r\n',
  ];
  const input =
    plan.awsChunked.signing === null
      ? Buffer.concat(unsigned.map((part) => Buffer.from(part)))
      : encodeSignedChunks(plan.awsChunked.signing, chunks, 'a:b');
  return { plan, plaintext, input, pushLengths };
}

/** Sizes cluster around the boundaries of MD5 blocks, cells, stripes and encrypted chunks. */
export function arbitraryUpload(cellBytes: number, maxCells: number): fc.Arbitrary<Upload> {
  const nearBoundary = fc
    .tuple(fc.nat(maxCells), fc.constantFrom(-65, -64, -17, -16, -9, -8, -1, 0, 0, 1, 55, 56, 64))
    .map(([cells, offset]) => Math.max(0, cells * cellBytes + offset));
  const pushLength = fc.integer({ min: Math.ceil(cellBytes / 50), max: 3 * cellBytes });
  return fc
    .record({
      size: fc.oneof(nearBoundary, fc.nat(maxCells * cellBytes)),
      seed: fc.nat(255),
      isSizeDeclared: fc.boolean(),
      pushLengths: fc.array(pushLength, { minLength: 1, maxLength: 4 }),
      awsChunked: fc.constantFrom(null, { signing: null }, { signing: SIGNING }),
      // The reference CRCs are slow.
      others: fc.subarray(DIGEST_ALGORITHMS.filter((name) => cellBytes < CHUNK_BYTES || name.startsWith('SHA'))),
      key: fc.constantFrom(null, null, Buffer.alloc(32, 7)),
      storedAlgorithm: fc.constantFrom('SHA256' as const, 'BLAKE3' as const),
      dataShards: fc.constantFrom(1, 1, 2, 3, 6, 14),
      parityOffsets: fc.subarray([0, 1]),
    })
    .map(({ size, seed, isSizeDeclared, pushLengths, others, parityOffsets, ...plan }) => {
      const parityIndexes = plan.dataShards === 1 ? [] : parityOffsets.map((offset) => plan.dataShards + offset);
      const algorithms = ['MD5' as const, ...others];
      const options = { ...plan, size: isSizeDeclared ? size : null, algorithms, parityIndexes, cellBytes };
      return createUpload(generateData(size, seed), options, pushLengths);
    });
}

export function computeExpectedOutcome({ plan, plaintext }: Upload): SealOutcome {
  const { key, algorithms, storedAlgorithm, dataShards, parityIndexes, cellBytes } = plan;
  const stored = key === null ? plaintext : encrypt(key, plaintext);
  const prefix = storedAlgorithm === 'BLAKE3' ? 'blake3:' : '';
  const names = key === null && storedAlgorithm !== null ? [...algorithms, storedAlgorithm] : algorithms;
  return {
    shards: [...Array(dataShards).keys(), ...parityIndexes].map((index) =>
      hash('sha1', computeReferenceShard(stored, dataShards, index, cellBytes)),
    ),
    stored: { size: stored.length, digest: storedAlgorithm && prefix + computeDigest(storedAlgorithm, stored) },
    size: plaintext.length,
    digests: Object.fromEntries(names.map((name) => [name, computeDigest(name, plaintext)])),
    trailers: plan.awsChunked === null ? [] : [['a', 'b']],
  };
}

/** Collects the shards of an upload, and frees its cells at once. */
class ShardCollector {
  readonly #shards: Buffer[][];

  constructor({ dataShards, parityIndexes }: SealPlan) {
    this.#shards = Array.from({ length: dataShards + parityIndexes.length }, () => []);
  }

  add(stripes: readonly SealedStripe[]): void {
    for (const [index, cell] of stripes.flatMap((stripe) => [...stripe.entries()])) {
      if (checksum(cell) !== crc32(cell)) throw new Error('A cell has a wrong cached checksum.');
      this.#shards[index]?.push(Buffer.from(cell));
      freeBody(cell);
    }
  }

  finish(stored: unknown, { size, digests, trailers }: PlaintextSummary): SealOutcome {
    const shards = this.#shards.map((cells) => hash('sha1', Buffer.concat(cells)));
    return { shards, stored, size, digests, trailers: [...trailers] };
  }
}

/**
 * Seals an upload, and yields after each step so that the caller can interleave or abandon uploads. Reuses the memory
 * of its input.
 */
export function* sealInSteps(sealer: BodySealer, { plan, input, pushLengths }: Upload): Generator<void, SealOutcome> {
  const collector = new ShardCollector(plan);
  for (let offset = 0, i = 0; offset < input.length; i++) {
    const bytes = Buffer.from(input.subarray(offset, offset + (pushLengths[i % pushLengths.length] ?? 1)));
    offset += sealer.push(bytes);
    bytes.fill(0);
    collector.add(sealer.take());
    yield;
  }
  const stored = sealer.end();
  collector.add(sealer.take());
  return collector.finish(stored, sealer.finish());
}

export function seal(sealer: BodySealer, upload: Upload): SealOutcome {
  const steps = sealInSteps(sealer, upload);
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

export async function finishSealing(sealing: Sealing, plan: SealPlan): Promise<SealOutcome> {
  const collector = new ShardCollector(plan);
  for (;;) {
    const { stripes, end } = await sealing.advance();
    collector.add(stripes);
    if (end !== null) return collector.finish(end.stored, await end.plaintext);
  }
}

function split(bytes: Buffer, length: number): Buffer[] {
  return Array.from({ length: Math.ceil(bytes.length / length) }, (_, i) =>
    bytes.subarray(i * length, (i + 1) * length),
  );
}

function encrypt(key: Uint8Array, plaintext: Buffer): Buffer {
  const chunks = plaintext.length === 0 ? [plaintext] : split(plaintext, GCM_CHUNK_BYTES);
  return Buffer.concat(
    chunks.flatMap((chunk, index) => {
      const nonce = `${index.toString(16).padStart(22, '0')}0${Number(index === chunks.length - 1)}`;
      const cipher = createCipheriv('aes-256-gcm', key, Buffer.from(nonce, 'hex'));
      return [cipher.update(chunk), cipher.final(), cipher.getAuthTag()];
    }),
  );
}

function computeDigest(algorithm: DigestAlgorithm, bytes: Buffer): string {
  if (algorithm === 'BLAKE3') return Buffer.from(blake3(bytes)).toString('hex');
  if (algorithm !== 'CRC32' && algorithm !== 'CRC32C' && algorithm !== 'CRC64NVME') return hash(algorithm, bytes);
  const bits = algorithm === 'CRC64NVME' ? 64 : 32;
  const mask = BigInt.asUintN(bits, -1n);
  let register = mask;
  for (const byte of bytes) {
    register ^= BigInt(byte);
    for (let bit = 0; bit < 8; bit++) register = (register >> 1n) ^ ((register & 1n) * CRC_POLYNOMIALS[algorithm]);
  }
  return (register ^ mask).toString(16).padStart(bits / 4, '0');
}
