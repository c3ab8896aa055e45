/**
 * Carries out a `ReadPlan` up to the point where the response can start. If too few replicas have the body, the object
 * was probably replaced after its record was read, and the caller must read the record again.
 *
 * Source: docs/internals/protocol/registers.md#reading-the-body, R8.
 */
import { freeBody } from '../../../common/domain/bodies/body-memory.ts';
import { assertNever } from '../../../common/domain/errors/assert.ts';
import type { BodyReader, ByteRange } from '../../../common/domain/registers/object-operation.ts';
import { requestHedged } from './hedged-request.ts';
import { planRead, type ReadPlan } from './read-plan.ts';
import { createFragments, type Fragments, type FragmentsTask, type ProbeResult } from './body-fragments.ts';
import { getReadInputs, type BodyContext } from '../body-context.ts';

type BodyOpener = (range: ByteRange) => BodyReader;

export interface LocatedBody {
  readonly open: BodyOpener;
  /** Set for a body of up to `inlineBytesMax`. */
  readonly body: Buffer | null;
  readonly isDamaged?: boolean;
}

type Plan<Kind> = Extract<ReadPlan, { readonly kind: Kind }>;

/** How long a prefetched range holds its read-ahead budget if the caller never opens it, as after a failed check. */
const PREFETCH_TTL_MS = 1000;

/**
 * Returns null if fewer than k fragments were found.
 *
 * @param range - See `planRead`.
 */
export async function locateBody(
  context: BodyContext,
  task: FragmentsTask,
  range: ByteRange | null,
  timeoutMs: number,
): Promise<LocatedBody | null> {
  const { body } = task;
  const plan = planRead(body, range, getReadInputs(context));
  const fragments = createFragments(context, task);
  switch (plan.kind) {
    case 'fetch': {
      const located = await fetchRange(context, fragments, body.size, plan, timeoutMs);
      // Callers rely on getting a small inline body as one buffer.
      if (located !== null || (body.where === 'inline' && body.size <= context.options.bodies.inlineBytesMax))
        return located;
      // A stream allows a slow link more time, and can combine the intact cells of damaged fragments.
      return await startStream(context, fragments, { kind: 'stream', range: null, skipsProbes: false }, timeoutMs);
    }
    case 'stream':
      return await startStream(context, fragments, plan, timeoutMs);
    default:
      return assertNever(plan);
  }
}

/** For a small body that is in memory. */
export function toLocatedBody(body: Buffer): LocatedBody {
  return { body, open: ({ offset, length }) => readOnce(body.subarray(offset, offset + length)) };
}

async function fetchRange(
  context: BodyContext,
  fragments: Fragments,
  size: number,
  { range, budgetBytes }: Plan<'fetch'>,
  timeoutMs: number,
): Promise<LocatedBody | null> {
  const release = context.largeBodies.readAheadBudget.reserve(budgetBytes);
  const bytes = await fragments.fetch(range, timeoutMs);
  if (bytes === null) {
    release();
    return null;
  }
  if (size <= context.options.bodies.inlineBytesMax) return toLocatedBody(bytes);
  const take = ({ offset, length }: ByteRange): BodyReader | null => {
    const start = offset - range.offset;
    if (start < 0 || start + length > bytes.length) return null;
    return { ...readOnce(bytes.subarray(start, start + length), release), free: freeBody };
  };
  return { body: null, open: offer(context, fragments, take, budgetBytes === 0 ? null : release) };
}

async function startStream(
  context: BodyContext,
  fragments: Fragments,
  { range, skipsProbes }: Plan<'stream'>,
  timeoutMs: number,
): Promise<LocatedBody | null> {
  const probe = (): Promise<ProbeResult> => fragments.probe(timeoutMs);
  const probed = skipsProbes ? null : probe();
  // The reader starts before the probes have succeeded, if that saves a round trip.
  const reader = range !== null && (skipsProbes || fragments.needsRoundTrip) ? fragments.open(range) : null;
  const prefetched = reader?.prefetch(skipsProbes);
  const awaitRange = async (): Promise<ProbeResult | null> => ((await prefetched) === true ? 'intact' : null);
  const result = await (probed ??
    requestHedged(context.timers, [awaitRange, probe], fragments.hedgeDelayMs, (run) => run()));
  if (result === 'intact' && reader !== null && !fragments.hasFailedOver) {
    const take = ({ offset, length }: ByteRange): BodyReader | null =>
      offset === range?.offset && length === range.length ? reader : null;
    return { body: null, open: offer(context, fragments, take, () => reader.cancel()) };
  }
  reader?.cancel();
  if (result === 'missing') return null;
  return { body: null, open: (opened) => fragments.open(opened), isDamaged: result === 'damaged' };
}

/**
 * Returns an opener whose first call may take what has been prefetched. Any other call starts a stream.
 *
 * @param release - Returns the budget of a prefetch that is not taken in time. Without it, there is no time limit.
 */
function offer(
  { timers }: BodyContext,
  fragments: Fragments,
  take: (range: ByteRange) => BodyReader | null,
  release: (() => void) | null,
): BodyOpener {
  let offered: typeof take | null = take;
  const withdraw = (): void => {
    if (offered !== null) release?.();
    offered = null;
  };
  const timer = release && timers.after(PREFETCH_TTL_MS, withdraw);
  return (range) => {
    timer?.cancel();
    const reader = offered?.(range) ?? null;
    if (reader === null) withdraw();
    offered = null;
    return reader ?? fragments.open(range);
  };
}

function readOnce(bytes: Buffer, onEnd?: () => void): BodyReader {
  let rest = bytes.length === 0 ? null : bytes;
  return {
    next: () => {
      const chunk = rest;
      rest = null;
      if (chunk === null) onEnd?.();
      return Promise.resolve(chunk);
    },
    cancel: () => {
      rest = null;
      onEnd?.();
    },
  };
}
