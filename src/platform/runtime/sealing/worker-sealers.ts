/** The worker's end of thread-sealers.ts. The cells stay in the worker's pool, and only their addresses return. */
import { setImmediate } from 'node:timers/promises';
import { exportChunk, poolMemory, type ExportedChunk } from '../../../common/domain/bodies/body-memory.ts';
import type { PlaintextSummary, SealPlan, StoredSummary } from '../../../common/domain/bodies/seal-plan.ts';
import { ModelError } from '../../../common/domain/errors/model-error.ts';
import { getRunningChecksums } from '../../../common/encoding/checksum.ts';
import { BodySealer } from '../../../common/seal/body-sealer.ts';

export interface Input {
  readonly kind: 'input';
  /** Transferred to the worker, and back with the reply. */
  readonly buffer: ArrayBuffer;
  readonly length: number;
  readonly isEnd: boolean;
}

export type SealerRequest = { readonly sealerId: number } & (
  { readonly kind: 'open'; readonly plan: SealPlan } | Input | { readonly kind: 'abort' }
);

/** Every input gets one. */
export interface InputReply {
  readonly kind: 'sealed';
  readonly buffer: ArrayBuffer;
  readonly stripes: readonly (readonly { readonly chunk: ExportedChunk; readonly checksums: readonly number[] }[])[];
  readonly byteCount?: number;
  readonly stored?: StoredSummary;
  /** The sealer has rejected the body, and was aborted. */
  readonly error?: Pick<ModelError, 'code' | 'message'>;
}

export type SealerReply = { readonly sealerId: number } & (
  | InputReply
  | { readonly kind: 'finished'; readonly plaintext: PlaintextSummary }
  /** Precedes the first stripe. */
  | { readonly kind: 'pool'; readonly pool: ArrayBufferLike | null }
);

type Send = (reply: SealerReply, transferList: ArrayBuffer[]) => void;

const sealers = new Map<number, BodySealer>();
/** The latest request of each sealer that has any in progress. */
const tails = new Map<number, Promise<void>>();
let hasSentPool = false;

/** Keeps the requests of each sealer in order. An unexpected error is an unhandled rejection, which ends the thread. */
export function handleSealerRequest(request: SealerRequest, send: Send): void {
  const { sealerId } = request;
  if (!hasSentPool) send({ sealerId, kind: 'pool', pool: poolMemory?.buffer ?? null }, []);
  hasSentPool = true;
  const tail = (tails.get(sealerId) ?? Promise.resolve()).then(async () => {
    if (request.kind === 'open') sealers.set(sealerId, new BodySealer(request.plan));
    else if (request.kind === 'abort') abort(sealerId);
    else await seal(sealerId, request, send);
    if (tails.get(sealerId) === tail) tails.delete(sealerId);
  });
  tails.set(sealerId, tail);
}

function abort(sealerId: number): void {
  sealers.get(sealerId)?.abort();
  sealers.delete(sealerId);
}

async function seal(sealerId: number, { buffer, length, isEnd }: Input, send: Send): Promise<void> {
  const reply = { sealerId, kind: 'sealed', buffer, stripes: [] } as const;
  const sealer = sealers.get(sealerId);
  if (sealer === undefined) return send(reply, [buffer]);
  let stored: StoredSummary | undefined;
  try {
    // A body of very small aws-chunked chunks takes turns with the others.
    for (let offset = 0; (offset += sealer.push(Buffer.from(buffer, offset, length - offset))) < length;)
      await setImmediate();
    if (isEnd) stored = sealer.end();
  } catch (error) {
    if (!(error instanceof ModelError)) throw error;
    abort(sealerId);
    return send({ ...reply, error: { code: error.code, message: error.message } }, [buffer]);
  }
  const stripes = sealer
    .take()
    .map((stripe) => stripe.map((cell) => ({ checksums: getRunningChecksums(cell), chunk: exportChunk(cell) })));
  const unpooled = stripes.flat().flatMap(({ chunk }) => ('slot' in chunk ? [] : (chunk.buffer as ArrayBuffer)));
  send({ ...reply, stripes, byteCount: sealer.byteCount, ...(stored && { stored }) }, [buffer, ...unpooled]);
  if (!isEnd) return;
  sealers.delete(sealerId);
  // The input that has arrived meanwhile can share the MD5 kernel.
  await setImmediate();
  send({ sealerId, kind: 'finished', plaintext: sealer.finish() }, []);
}
