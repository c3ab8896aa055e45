/** Loads the WebAssembly kernels that work on addresses in this thread's chunk pool. */
import { poolMemory } from '../domain/bodies/body-memory.ts';

export interface PoolKernel<Exports> {
  readonly exports: Exports;
  /** The whole pool. */
  readonly memory: Buffer;
}

/** TypeScript declares WebAssembly only in its DOM library. */
declare const WebAssembly: {
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (module: object, imports: object) => { readonly exports: unknown };
};

/** The limits of an imported memory start with these flags. Source: WebAssembly threads proposal, "Binary Format". */
const LIMITS_FLAGS = { private: 0x01, shared: 0x03 };
const MEMORY_IMPORT = 'pool\x06memory\x02';

/** Returns null if there is no pool, or if the processor lacks SIMD instructions. */
export function loadPoolKernel<Exports>(base64: string): PoolKernel<Exports> | null {
  if (poolMemory === null) return null;
  const bytes = Buffer.from(base64, 'base64');
  // The import must say whether the memory is shared, and that is the only difference between the threads' modules.
  const flags = poolMemory.buffer instanceof SharedArrayBuffer ? LIMITS_FLAGS.shared : LIMITS_FLAGS.private;
  bytes[bytes.indexOf(MEMORY_IMPORT) + MEMORY_IMPORT.length] = flags;
  try {
    const module = new WebAssembly.Module(bytes);
    const { exports } = new WebAssembly.Instance(module, { pool: { memory: poolMemory } });
    return { exports: exports as Exports, memory: Buffer.from(poolMemory.buffer) };
  } catch {
    return null;
  }
}
