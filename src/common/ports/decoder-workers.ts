/** Chooses the thread that recomputes a missing shard. Without this port, callers do it in place. */
import type { ShardSpec } from '../domain/bodies/erasure-code.ts';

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
