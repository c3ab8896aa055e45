/**
 * Closes requests whose access is revoked while they are in flight. Otherwise a client could start an upload, send the
 * body slowly for days, and complete the write long after losing access.
 *
 * @see docs/guides/authorization.md
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Clock } from '../../common/ports/clock.ts';
import { getAudit } from './audit-log.ts';
import { RequestLocal } from './request-local.ts';

/** Resolves to false if the access has been revoked. */
type AccessCheck = () => Promise<boolean>;

export const RECHECK_INTERVAL_MS = 2_000;
/**
 * The request is closed after this many consecutive rechecks fail with an error. This tolerates a brief outage, but
 * stops a client from retaining revoked access by overloading the cluster.
 */
const MAX_FAILED_RECHECKS = 15;

const checksByRequest = new RequestLocal<Map<string, AccessCheck>>();

/** Periodically reruns the request's access checks while `isInFlight` returns true. Call it before authentication. */
export function closeOnRevocation(
  clock: Clock,
  req: IncomingMessage,
  res: ServerResponse,
  isInFlight = (): boolean => !req.complete,
): void {
  if (res.closed) return;
  const checks = new Map<string, AccessCheck>();
  checksByRequest.set(req, checks);
  // A small body has usually arrived already, and then needs no timer.
  if (!isInFlight()) return;
  let failures = 0;
  const recheck = async (): Promise<void> => {
    if (!isInFlight()) return;
    const results = await Promise.all([...checks.values()].map((check) => check().catch(() => null)));
    if (res.closed || !isInFlight()) return;
    failures = results.includes(null) ? failures + 1 : 0;
    if (results.includes(false)) getAudit(req)?.recordRevocation();
    if (results.includes(false) || failures >= MAX_FAILED_RECHECKS) req.socket.destroy();
    else timer = clock.after(RECHECK_INTERVAL_MS, () => void recheck());
  };
  let timer = clock.after(RECHECK_INTERVAL_MS, () => void recheck());
  res.once('close', () => timer.cancel());
}

/**
 * Keeps the request's access checks available to `recheckRequestAccess` while `handle` runs. They are dropped
 * afterward, because they reference bucket settings that a slow reader would otherwise pin in memory.
 *
 * @param handle - Must include authentication.
 */
export async function runWithRevocationChecks(req: IncomingMessage, handle: () => Promise<void>): Promise<void> {
  if (checksByRequest.get(req) === undefined) checksByRequest.set(req, new Map());
  try {
    await handle();
  } finally {
    checksByRequest.set(req, undefined);
  }
}

/**
 * Reruns the request's access checks once, and closes the connection if access has been revoked.
 *
 * @returns False if access has been revoked. Rejects if a check fails with an error.
 */
export async function recheckRequestAccess(req: IncomingMessage): Promise<boolean> {
  const results = await Promise.all([...(checksByRequest.get(req)?.values() ?? [])].map((check) => check()));
  if (!results.includes(false)) return true;
  getAudit(req)?.recordRevocation();
  req.socket.destroy();
  return false;
}

/** Registers a named access check. Has no effect before `closeOnRevocation` or `runWithRevocationChecks`. */
export function registerAccessCheck(req: IncomingMessage, name: string, check: AccessCheck): void {
  checksByRequest.get(req)?.set(name, check);
}
