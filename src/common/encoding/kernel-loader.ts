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

/** Returns null if there is no pool, or if the processor lacks SIMD instructions. */
export function loadPoolKernel<Exports>(base64: string): PoolKernel<Exports> | null {
  if (poolMemory === null) return null;
  try {
    const module = new WebAssembly.Module(Buffer.from(base64, 'base64'));
    const { exports } = new WebAssembly.Instance(module, { pool: { memory: poolMemory } });
    return { exports: exports as Exports, memory: Buffer.from(poolMemory.buffer) };
  } catch {
    return null;
  }
}
