/**
 * Closes requests whose access is revoked while they are in flight. Otherwise a client could start an upload, send the
 * body slowly for days, and complete the write long after losing access.
 *
 * @see docs/guides/authorization.md
 */
import type { HttpRequest, HttpResponse } from '../../../common/ports/http-exchange.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { RequestAudit } from '../telemetry/audit-log.ts';
import { createRevocationError } from '../bodies/body-collector.ts';

/** Resolves to false if the access has been revoked. */
type AccessCheck = () => Promise<boolean>;

export const RECHECK_INTERVAL_MS = 2_000;
/**
 * The request is closed after this many consecutive rechecks fail with an error. This tolerates a brief outage, but
 * stops a client from retaining revoked access by overloading the cluster.
 */
const MAX_FAILED_RECHECKS = 15;

interface CheckedRequest {
  readonly req: HttpRequest;
  readonly res: HttpResponse;
  readonly clock: Clock;
  readonly audit: RequestAudit | undefined;
}

/** The checks that authenticated and authorized one request. */
export class AccessChecks {
  readonly #request: CheckedRequest;
  readonly #checks = new Map<string, AccessCheck>();
  #checkedAt: MonotonicMs;
  #hasAccess: Promise<boolean> | null = null;

  constructor(request: CheckedRequest, receivedAt: MonotonicMs) {
    this.#request = request;
    this.#checkedAt = receivedAt;
  }

  /** Replaces any check of the same name. */
  register(name: string, check: AccessCheck): void {
    this.#checks.set(name, check);
  }

  /** Drops the checks, which reference policies and bucket settings. */
  clear(): void {
    this.#checks.clear();
  }

  /** Periodically reruns the checks while `isInFlight` returns true, by default until the body has arrived. */
  closeOnRevocation(isInFlight = (): boolean => !this.#request.req.complete): void {
    const { req, res, clock } = this.#request;
    // A small body has usually arrived already, and then needs no timer.
    if (res.closed || !isInFlight()) return;
    let failures = 0;
    const recheck = async (): Promise<void> => {
      if (!isInFlight()) return;
      const results = await Promise.all([...this.#checks.values()].map((check) => check().catch(() => null)));
      if (res.closed || !isInFlight()) return;
      failures = results.includes(null) ? failures + 1 : 0;
      if (results.includes(false)) this.#rejectBody();
      else if (failures >= MAX_FAILED_RECHECKS) req.socket.destroy();
      else timer = clock.after(RECHECK_INTERVAL_MS, () => void recheck());
    };
    let timer = clock.after(RECHECK_INTERVAL_MS, () => void recheck());
    res.once('close', () => timer.cancel());
  }

  /** Fails the body's reader, so that the handler responds before the connection closes. Without one, disconnects. */
  #rejectBody(): void {
    const { req, res, clock, audit } = this.#request;
    audit?.recordRevocation();
    res.shouldKeepAlive = false;
    if (req.complete || res.headersSent || !req.emit('revoked')) return void req.socket.destroy();
    const timer = clock.after(RECHECK_INTERVAL_MS, () => req.socket.destroy());
    res.once('close', () => timer.cancel());
  }

  /**
   * Reruns the checks once, and closes the connection if access has been revoked.
   *
   * @returns False if access has been revoked. Rejects if a check fails with an error.
   */
  async recheck(): Promise<boolean> {
    const results = await Promise.all([...this.#checks.values()].map((check) => check()));
    if (!results.includes(false)) return true;
    this.#request.audit?.recordRevocation();
    this.#request.req.socket.destroy();
    return false;
  }

  /**
   * Rechecks access, at most every two seconds, because a request can stay queued or running for minutes.
   *
   * @throws DhtError DHT_ERR_FORBIDDEN if access has been revoked, or the error of a failed lookup.
   */
  async recheckIfDue(): Promise<void> {
    const now = this.#request.clock.monotonicNow();
    if (elapsedMs(this.#checkedAt, now) >= RECHECK_INTERVAL_MS) {
      this.#checkedAt = now;
      this.#hasAccess = this.#hasAccess?.then((hasAccess) => hasAccess && this.recheck()) ?? this.recheck();
    }
    if ((await this.#hasAccess) === false) throw createRevocationError();
  }
}
