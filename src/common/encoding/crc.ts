/**
 * S3 CRC checksums. CRC64NVME runs in WebAssembly, as does CRC32C without the native binary. For all three, the
 * checksums of parts can be combined into the checksum of the whole object.
 * Source: [CRC catalogue] "CRC-32/ISCSI", "CRC-64/NVME".
 */
import { KERNEL_BASE64 } from './crc-kernel.ts';
import { crc32, nativeCrc32c } from './crc32.ts';

export type CrcAlgorithm = 'CRC32' | 'CRC32C' | 'CRC64NVME';

/** Polynomials with their bits in reflected order. */
const POLYNOMIALS: Readonly<Record<CrcAlgorithm, bigint>> = {
  CRC32: 0xedb88320n,
  CRC32C: 0x82f63b78n,
  CRC64NVME: 0x9a6c9329ac4bc9b5n,
};
const STEP_BYTES = 16;
/** The input is copied into the kernel's memory in blocks, which fill the half of it that the tables leave. */
const BLOCK_BYTES = 32 * 1024;

/** See crc-kernel.wat. It keeps no state between calls, so all checksums of one algorithm share it. */
interface Kernel {
  readonly update: (register: bigint, address: number, length: number) => bigint;
  readonly input: Uint8Array;
}

interface Tables {
  /** `STEP_BYTES` tables of 256 entries. */
  readonly entries: BigUint64Array;
  /** Null if it cannot be loaded. */
  readonly kernel: Kernel | null;
}

/** TypeScript declares WebAssembly only in its DOM library. */
declare const WebAssembly: {
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (module: object) => {
    readonly exports: Pick<Kernel, 'update'> & { readonly memory: { readonly buffer: ArrayBuffer } };
  };
};

const tableCache: Partial<Record<CrcAlgorithm, Tables>> = {};

/** A running checksum. */
export interface Crc {
  update(bytes: Uint8Array): void;
  /** Returns 4 or 8 big-endian bytes. May be called again after further updates. */
  digest(): Buffer;
}

export function createCrc(algorithm: CrcAlgorithm): Crc {
  if (algorithm === 'CRC32') return new NativeCrc(crc32);
  return algorithm === 'CRC32C' && nativeCrc32c !== null ? new NativeCrc(nativeCrc32c) : new TableCrc(algorithm);
}

class NativeCrc implements Crc {
  readonly #compute: typeof crc32;
  #sum = 0;

  constructor(compute: typeof crc32) {
    this.#compute = compute;
  }

  update(bytes: Uint8Array): void {
    this.#sum = this.#compute(bytes, this.#sum);
  }

  digest(): Buffer {
    return toBytes(BigInt(this.#sum), 4);
  }
}

class TableCrc implements Crc {
  readonly #tables: Tables;
  readonly #byteCount: number;
  /** All ones: the initial value of the register, and the mask that inverts the result. */
  readonly #mask: bigint;
  #register: bigint;

  constructor(algorithm: CrcAlgorithm) {
    this.#tables = tableCache[algorithm] ??= createTables(POLYNOMIALS[algorithm]);
    this.#byteCount = getByteCount(algorithm);
    this.#mask = BigInt.asUintN(8 * this.#byteCount, -1n);
    this.#register = this.#mask;
  }

  update(bytes: Uint8Array): void {
    const { entries, kernel } = this.#tables;
    const kernelEnd = kernel === null ? 0 : bytes.length - (bytes.length % STEP_BYTES);
    if (kernel !== null) this.#register = runKernel(kernel, this.#register, bytes.subarray(0, kernelEnd));
    for (const byte of bytes.subarray(kernelEnd)) this.#register = appendByte(entries, this.#register, byte);
  }

  digest(): Buffer {
    return toBytes(this.#register ^ this.#mask, this.#byteCount);
  }
}

function appendByte(entries: BigUint64Array, register: bigint, byte: number): bigint {
  return (register >> 8n) ^ (entries[Number(register & 0xffn) ^ byte] as bigint);
}

function runKernel({ update, input }: Kernel, initial: bigint, bytes: Uint8Array): bigint {
  let register = initial;
  for (let offset = 0; offset < bytes.length; offset += BLOCK_BYTES) {
    const block = bytes.subarray(offset, offset + BLOCK_BYTES);
    input.set(block);
    register = update(register, input.byteOffset, block.length);
  }
  // WebAssembly returns a signed integer.
  return BigInt.asUintN(64, register);
}

function createTables(polynomial: bigint): Tables {
  const entries = new BigUint64Array(256 * STEP_BYTES);
  for (let i = 0; i < 256; i++) {
    let entry = BigInt(i);
    for (let bit = 0; bit < 8; bit++) entry = (entry & 1n) === 1n ? (entry >> 1n) ^ polynomial : entry >> 1n;
    entries[i] = entry;
  }
  // Each table extends the previous one by a zero byte.
  for (let i = 256; i < entries.length; i++) entries[i] = appendByte(entries, entries[i - 256] as bigint, 0);
  return { entries, kernel: loadKernel(entries) };
}

function loadKernel(entries: BigUint64Array): Kernel | null {
  try {
    const module = new WebAssembly.Module(Buffer.from(KERNEL_BASE64, 'base64'));
    const { update, memory } = new WebAssembly.Instance(module).exports;
    const view = new DataView(memory.buffer);
    for (const [i, entry] of entries.entries()) view.setBigUint64(8 * i, entry, true);
    return { update, input: new Uint8Array(memory.buffer, entries.byteLength, BLOCK_BYTES) };
  } catch {
    // WebAssembly is disabled, or its memory could not be allocated.
    return null;
  }
}

function getByteCount(algorithm: CrcAlgorithm): number {
  return algorithm === 'CRC64NVME' ? 8 : 4;
}

/**
 * A GF(2) polynomial as two 32-bit words; the most significant bit is the coefficient of x^0. BigInt arithmetic would
 * take seconds for 10,000 parts.
 */
type Gf2Polynomial = readonly [high: number, low: number];

/** Returns the checksum of the concatenated parts. `length` is in bytes. */
export function combineCrcs(
  algorithm: CrcAlgorithm,
  parts: readonly { readonly sum: Buffer; readonly length: number }[],
): Buffer {
  const byteCount = getByteCount(algorithm);
  const polynomial = toGf2Polynomial(toBytes(POLYNOMIALS[algorithm], byteCount));
  // Element i is x^(8 * 2^i). Multiplying a CRC by it is equivalent to appending 2^i zero bytes.
  const factors: Gf2Polynomial[] = [];
  let combined: Gf2Polynomial = [0, 0];
  for (const { sum, length } of parts) {
    let factor: Gf2Polynomial = [1 << 23, 0];
    for (let i = 0, rest = length; rest > 0; i++, rest = Math.floor(rest / 2)) {
      factor = factors[i] ??= i === 0 ? factor : multiply(factor, factor, polynomial);
      if (rest % 2 === 1) combined = multiply(combined, factor, polynomial);
    }
    const [high, low] = toGf2Polynomial(sum);
    combined = [combined[0] ^ high, combined[1] ^ low];
  }
  const bytes = Buffer.alloc(8);
  bytes.writeInt32BE(combined[0], 0);
  bytes.writeInt32BE(combined[1], 4);
  return bytes.subarray(0, byteCount);
}

/** A 32-bit value takes the high half, so that x^0 is the same bit for both widths. */
function toGf2Polynomial(bytes: Buffer): Gf2Polynomial {
  const padded = Buffer.concat([bytes], 8);
  return [padded.readInt32BE(0), padded.readInt32BE(4)];
}

/** Returns a * b modulo `polynomial`. A polynomial whose low half is zero is treated as 32 bits wide. */
function multiply(a: Gf2Polynomial, b: Gf2Polynomial, polynomial: Gf2Polynomial): Gf2Polynomial {
  const is64Bit = polynomial[1] !== 0;
  let [high, low] = b;
  let productHigh = 0;
  let productLow = 0;
  for (let bit = 0; bit < (is64Bit ? 64 : 32); bit++) {
    const mask = ((bit < 32 ? a[0] : a[1]) << (bit & 31)) >> 31;
    productHigh ^= high & mask;
    productLow ^= low & mask;
    const overflow = -((is64Bit ? low : high) & 1);
    if (is64Bit) low = ((low >>> 1) | (high << 31)) ^ (polynomial[1] & overflow);
    high = (high >>> 1) ^ (polynomial[0] & overflow);
  }
  return [productHigh, productLow];
}

function toBytes(value: bigint, length: number): Buffer {
  return Buffer.from(value.toString(16).padStart(2 * length, '0'), 'hex');
}
