/** Chooses the thread for the per-byte work of uploads and rebuilds. Without these ports, callers do it in place. */
import type { ShardSpec } from '../domain/bodies/erasure-code.ts';
import type { Sealing, SealPlan } from '../domain/bodies/seal-plan.ts';
import type { BodySource } from '../domain/registers/object-operation.ts';

export interface Sealers {
  /** Returns null if the caller should seal in place. */
  openSealing(source: BodySource, plan: SealPlan): Sealing | null;
}

/** A `ShardDecoder` in a worker. Calls must not overlap. */
export interface DecoderStream {
  /** @throws DhtError DHT_ERR_INTERNAL if the stream was closed. */
  decode(stripe: readonly { readonly index: number; readonly bytes: Buffer }[], output: Buffer): Promise<boolean>;
  /** Frees the stream's state in the worker. Must be called. */
  close(): void;
}

export interface DecoderWorkers {
  /** Returns null if the caller should decode in place. */
  openDecoder(spec: ShardSpec): DecoderStream | null;
}
