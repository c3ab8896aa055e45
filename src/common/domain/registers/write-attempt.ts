/**
 * The operation IDs of S3 writes from AWS SDKs. Nothing prevents a client or proxy from reusing an invocation ID, so
 * each attempt has an operation ID of its own, from which another attempt can tell whether it is the same write.
 * Its 32 digits are: invocation (8), fingerprint (12), the retry flag and the result (1), and random digits (11).
 * Source: protocol#sdk-retries.
 */
import { hash } from 'node:crypto';
import { ID_HEX_LENGTH, type OpId } from '../ids.ts';
import { getBallotWallMs } from './ballot.ts';
import type { OpResult } from './stored-object.ts';

export interface WriteAttempt {
  /** Identifies the user and the SDK call. It is never stored, so it also salts the fingerprint. */
  readonly invocation: string;
  /** A hex digest of everything that determines the write's effect. */
  readonly fingerprint: string;
  readonly isRetry: boolean;
  /** When the request reached this node, in Unix milliseconds. */
  readonly receivedMs: number;
  /** From 0 to 7: what the response needs besides the version. `getAttemptResult` returns it. */
  readonly result: number;
}

/** Matches every write of the invocation. It is only for lookups, and shorter than any real fingerprint. */
export const ANY_FINGERPRINT = '0'.repeat(12);

const INVOCATION_DIGITS = 8;
const WRITE_DIGITS = 20;
const RETRY_FLAG = 8;
/** Spares the first attempts on a hot key a round trip, unless they are slow enough for an SDK to time out. */
const SLOW_ATTEMPT_MS = 1_000;

/** @param randomHex - 32 random hex digits. */
export function createAttemptId({ invocation, fingerprint, isRetry, result }: WriteAttempt, randomHex: string): OpId {
  const write = (hash('sha256', invocation, 'hex').slice(0, INVOCATION_DIGITS) + fingerprint).slice(0, WRITE_DIGITS);
  const flags = (isRetry ? RETRY_FLAG : 0) + result;
  return (write + flags.toString(16) + randomHex).slice(0, ID_HEX_LENGTH) as OpId;
}

export function getAttemptResult(opId: OpId): number {
  return getFlags(opId) % RETRY_FLAG;
}

/** Returns the operation with which another attempt applied the same write, if the history has one. */
export function findOtherAttempt(ops: readonly OpResult[], opId: OpId, attempt: WriteAttempt): OpResult | undefined {
  // If the invocation ID was reused for another write since, the earlier call has ended and this is a later one.
  const invocation = opId.slice(0, INVOCATION_DIGITS);
  const latest = ops.findLast((op) => op.opId.startsWith(invocation));
  if (attempt.fingerprint === ANY_FINGERPRINT) return latest;
  if (latest?.opId.startsWith(opId.slice(0, WRITE_DIGITS)) !== true) return undefined;
  // A first attempt repeats nothing, but it can be so slow that its own retry commits while it runs.
  const isOvertaken = getFlags(latest.opId) >= RETRY_FLAG && getBallotWallMs(latest.version) > attempt.receivedMs;
  return attempt.isRetry || isOvertaken ? latest : undefined;
}

/** Whether another attempt may have applied the same write before the oldest of `ops`. */
export function mayPrecedeHistory([oldest]: readonly OpResult[], { isRetry, receivedMs }: WriteAttempt): boolean {
  return isRetry || (oldest !== undefined && getBallotWallMs(oldest.version) > receivedMs + SLOW_ATTEMPT_MS);
}

function getFlags(opId: OpId): number {
  return Number.parseInt(opId.charAt(WRITE_DIGITS), 16);
}
