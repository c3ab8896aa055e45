/** What a trace records about one request, beyond its audit entry. */
import type { AuditListener, AuditSummary } from './audit-log.ts';

const GENERIC_DENIAL = /^Access Denied\.?$/i;

export class RequestTrace implements AuditListener {
  /** Names and values, alternating. */
  responseHeaders: readonly string[] = [];
  /** Undefined until the request has an outcome. */
  firstByteMs: number | undefined;
  readonly #measureMs: () => number;
  /** Of the latest denial by the authorizer, which may have been a mere probe. */
  #latestCause: string | undefined;
  #denialCause: string | undefined;

  /** @param measureMs - Returns the time since the request arrived. */
  constructor(measureMs: () => number) {
    this.#measureMs = measureMs;
  }

  /** The `onDenial` of an AccessQuery. The cause counts only if the request or one of its items is then denied. */
  readonly recordCause = (cause: string): void => {
    this.#latestCause = cause;
  };

  onDecision(isAllowed: boolean): void {
    if (!isAllowed) this.#denialCause = this.#latestCause;
    this.#latestCause = undefined;
  }

  onRejectedItem(): void {
    this.#denialCause ??= this.#latestCause;
  }

  onFinish(): void {
    this.firstByteMs = this.#measureMs();
  }

  /**
   * Returns why the request or part of its batch was denied, or why the server failed. The messages of other errors are
   * omitted, because they can quote any part of the request.
   */
  explain({ result, isDenied, isRevoked, rejectedCount }: AuditSummary): string | undefined {
    const { status = null, detail } = result ?? {};
    if (isRevoked) return 'Access was revoked during the request.';
    if (isDenied && this.#denialCause === undefined) return detail ?? 'The credentials are invalid.';
    if (isDenied) return `${detail?.replace(GENERIC_DENIAL, '') ?? ''} ${this.#denialCause ?? ''}`.trimStart();
    if (status !== null && status >= 500) return detail;
    if (rejectedCount === 0) return undefined;
    return `Rejected objects in the batch: ${rejectedCount}. ${this.#denialCause ?? ''}`.trimEnd();
  }
}
