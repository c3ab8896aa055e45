/**
 * A Paxos ballot, ordered by (epoch, hlc, nodeId). The epoch is the version of the cluster configuration. It is
 * compared first, so a ballot from a newer configuration is always higher, regardless of clock skew. The ballot of the
 * write that created a value is also the value's version. Re-proposing a value changes its accepted ballot but
 * not its version.
 *
 * `hlc` is a hybrid logical clock packed into a safe integer: milliseconds * 1024 + counter, valid until the year 2248.
 * Source: [CASPaxos] "Ballot numbers"; [HLC] "Hybrid Logical Clocks"; protocol R2.
 */
import type { Epoch, NodeId } from '../ids.ts';
import { isValidId } from '../ids.ts';

export interface Ballot {
  readonly epoch: Epoch;
  readonly hlc: number;
  readonly nodeId: NodeId;
}

/** Counter steps within one millisecond of the hybrid clock. */
export const HLC_STEPS_PER_MS = 1024;
export const FAR_AHEAD_MS = 24 * 3_600_000;

/** Sorts below every real ballot. */
export const ZERO_BALLOT: Ballot = { epoch: 0, hlc: 0, nodeId: '0'.repeat(32) as NodeId };

/** A reserved ID that sorts above every real node ID. */
const MAX_NODE_ID = 'f'.repeat(32) as NodeId;

/** Returns the highest ballot with this epoch and clock value. It is only a bound and is never proposed. */
export function toUpperBoundBallot({ epoch, hlc }: Pick<Ballot, 'epoch' | 'hlc'>): Ballot {
  return { epoch, hlc, nodeId: MAX_NODE_ID };
}

/** Returns a negative number if a < b, zero if they are equal, and a positive number if a > b. */
export function compareBallots(a: Ballot, b: Ballot): number {
  if (a.epoch !== b.epoch) return a.epoch - b.epoch;
  if (a.hlc !== b.hlc) return a.hlc - b.hlc;
  return a.nodeId < b.nodeId ? -1 : a.nodeId > b.nodeId ? 1 : 0;
}

export function equalBallots(a: Ballot, b: Ballot): boolean {
  return a.hlc === b.hlc && a.epoch === b.epoch && a.nodeId === b.nodeId;
}

export function maxBallot(a: Ballot, b: Ballot): Ballot {
  return compareBallots(a, b) >= 0 ? a : b;
}

export function isZeroBallot(a: Ballot): boolean {
  return equalBallots(a, ZERO_BALLOT);
}

/** Returns the Unix time in milliseconds encoded in the ballot. After a wrong clock, it can be years ahead. */
export function getBallotWallMs(a: Pick<Ballot, 'hlc'>): number {
  return Math.floor(a.hlc / HLC_STEPS_PER_MS);
}

/** Formats a ballot as hex `epoch-hlc-nodeId`, as used in `x-dht-version`. */
export function formatBallot(a: Ballot): string {
  return `${a.epoch.toString(16)}-${formatHlc(a.hlc)}-${a.nodeId}`;
}

/** Like `hlc.toString(16)`, which V8 computes by floating-point division for all but small integers. */
export function formatHlc(hlc: number): string {
  const high = Math.floor(hlc / 2 ** 28);
  const low = (hlc - high * 2 ** 28).toString(16);
  return high === 0 ? low : high.toString(16) + low.padStart(7, '0');
}

/** Parses the output of `formatBallot`. Returns null for invalid input. */
export function parseBallot(text: string): Ballot | null {
  const match = /^([0-9a-f]{1,12})-([0-9a-f]{1,14})-([0-9a-f]{32})$/.exec(text);
  if (match === null) return null;
  const epoch = parseInt(match[1] ?? '', 16);
  const hlc = parseInt(match[2] ?? '', 16);
  const nodeId = match[3] ?? '';
  if (!Number.isSafeInteger(epoch) || !Number.isSafeInteger(hlc) || !isValidId(nodeId)) return null;
  return { epoch, hlc, nodeId: nodeId as NodeId };
}

/** Whether the ballot is so far ahead of `nowMs` (Unix milliseconds) that waiting for its time is not an option. */
export function isFarAhead(a: Ballot, nowMs: number): boolean {
  return getBallotWallMs(a) - nowMs > FAR_AHEAD_MS;
}
