/** Chooses the thread for the per-byte work of uploads and rebuilds. Without these ports, callers do it in place. */
import type { ShardSpec } from '../domain/bodies/erasure-code.ts';
import type { PlaintextSummary, SealedStripe, SealPlan, StoredSummary } from '../domain/bodies/seal-plan.ts';

/**
 * A `BodySealer`, which may run on another thread. Calls must not overlap, except for `abort`. They can also fail with
 * DHT_ERR_INTERNAL if that thread has failed, and may report the error of an earlier call.
 */
export interface Sealer {
  /** The plaintext bytes so far. It lags on another thread, which takes only bodies of a declared size. */
  readonly byteCount: number;
  push(bytes: Buffer): number | Promise<number>;
  take(): SealedStripe[];
  end(): StoredSummary | Promise<StoredSummary>;
  finish(): PlaintextSummary | Promise<PlaintextSummary>;
  abort(): void;
}

export interface Sealers {
  open(plan: SealPlan): Sealer;
}

/** A `ShardDecoder` in a worker. Calls must not overlap. */
export interface DecoderStream {
  /** @throws DhtError DHT_ERR_INTERNAL if the worker failed or the stream was closed. */
  decode(stripe: readonly { readonly index: number; readonly bytes: Buffer }[], output: Buffer): Promise<boolean>;
  /** Frees the stream's state in the worker. Must be called. */
  close(): void;
}

export interface DecoderWorkers {
  /** Returns null if the caller should decode in place. */
  openDecoder(spec: ShardSpec): DecoderStream | null;
}
