/** One request's share of the memory budget, and upper bounds on the memory that each kind of work needs. */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { SKIP_PAGE_SIZE } from '../../../common/domain/limits.ts';
import type { Client } from './client.ts';
import { Reservation, type MemoryBudget, type MemoryHolder } from './memory-budget.ts';
import type { Principal } from '../../../iam/access/principal.ts';

/** Smaller amounts are not counted. The connection limit bounds their sum. */
export const UNCOUNTED_BYTES = 16 * 1024;
/** A batch delete, or the completion or abort of a multipart upload, apart from its document. */
export const BULK_WRITE_BYTES = 4 * 2 ** 20;
/** A listing entry typically takes 2 KiB. This is the size of one with the longest key and the most metadata. */
const LISTING_ENTRY_BYTES = 25 * 1024;
/** A listing of buckets reads 32 at a time, and the settings of each can take hundreds of KiB. */
export const BUCKET_LISTING_BYTES = 24 * 2 ** 20;
/** However small a declaration or a configuration file is, its aliases or its compressed payload can expand. */
export const CONFIGURATION_BYTES = 64 * 2 ** 20;
/** Covers the bytes, their text and the parsed tree, or a response that escapes each byte with up to six. */
const BYTES_PER_DOCUMENT_BYTE = 8;
const BYTES_PER_POLICY_CHARACTER = 185;

/** @param entryCount - The most entries that the listing keeps in memory. */
export function estimateListingBytes(entryCount: number): number {
  return Math.max(entryCount, SKIP_PAGE_SIZE) * LISTING_ENTRY_BYTES;
}

/** @param length - The size of an XML, JSON or form document, in bytes. */
export function estimateDocumentBytes(length: number): number {
  return length * BYTES_PER_DOCUMENT_BYTE;
}

/**
 * What DeleteObjects needs besides its document. The response echoes up to 13 MiB of escaped keys and version IDs, and
 * exists twice while it is serialized. The document's own estimate covers the rest.
 *
 * @param length - The size of the document, in bytes.
 */
export function estimateBatchDeleteBytes(length: number): number {
  return BULK_WRITE_BYTES + Math.min(10 * length, 16 * 2 ** 20);
}

/**
 * What a bucket configuration needs besides its document. Its schema allows tens of thousands of empty elements, such
 * as the tags of lifecycle rules, whose tree is 16 times as large as their text.
 *
 * @param length - The size of the document, in bytes.
 */
export function estimateXmlTreeBytes(length: number): number {
  return 16 * length;
}

/** What the principal's inline policies and a bucket policy take while a request retains them parsed. */
export function estimatePolicyBytes(principal: Principal, bucketPolicy: string | null = null): number {
  const limits = (principal.kind === 'user' && principal.sessionPolicies) || [];
  const texts = [bucketPolicy, ...limits.map(({ sources }) => sources?.[0])].filter((text) => typeof text === 'string');
  return BYTES_PER_POLICY_CHARACTER * texts.reduce((sum, { length }) => sum + length, 0);
}

interface BudgetedRequest extends MemoryHolder {
  readonly client: Client;
  readonly accessChecks: { recheckIfDue(): Promise<void> };
  readonly metrics: { recordRejection(reason: 'overload'): void } | undefined;
  waitUntilDequeued(ready: Promise<void>): Promise<boolean>;
}

export class RequestMemory {
  readonly #budget: MemoryBudget;
  readonly #request: BudgetedRequest;
  #reservation: Reservation;

  /** The memory is charged to the caller that the request has at this point, so authenticate first if possible. */
  constructor(budget: MemoryBudget, request: BudgetedRequest) {
    this.#budget = budget;
    this.#request = request;
    this.#reservation = new Reservation(request, request.client);
  }

  /**
   * Raises the request's reservation to a total of `bytes`. Call it before the work that needs the memory. The first
   * reservation waits its turn. A later one succeeds or fails immediately, so reserve everything at once if possible.
   *
   * @throws DhtError DHT_ERR_OVERLOADED if the memory is not available or the client has disconnected,
   *   DHT_ERR_FORBIDDEN if its access was revoked meanwhile.
   */
  async reserve(bytes: number): Promise<void> {
    const request = this.#request;
    const reservation = this.#reservation;
    if (bytes <= Math.max(reservation.bytes, UNCOUNTED_BYTES)) return;
    if (!request.isClientWaiting()) throw createDisconnectError();
    if (reservation.bytes > 0) {
      if (!this.#budget.hasHeapFor(reservation, bytes)) throw this.#reject();
      return this.#resizeOrReject(bytes);
    }
    const whenDecided = this.#budget.acquire(reservation, bytes);
    if (whenDecided !== null && !(await request.waitUntilDequeued(whenDecided))) {
      this.release();
      throw createDisconnectError();
    }
    if (reservation.bytes === 0) throw this.#reject();
    await request.accessChecks.recheckIfDue();
  }

  /**
   * Replaces the reservation by one of `bytes` for the request's current client. It does not wait, so it suits data
   * that is already in memory.
   *
   * @throws DhtError DHT_ERR_OVERLOADED
   */
  recharge(bytes: number): void {
    this.release();
    this.#reservation = new Reservation(this.#request, this.#request.client);
    if (bytes > UNCOUNTED_BYTES) this.#resizeOrReject(bytes);
  }

  /**
   * Replaces the reservation by the size of the complete response, which stays in memory until the client reads it.
   *
   * @param mayReject - False if the response must be sent even if that exceeds the budget, as after a committed write.
   * @throws DhtError DHT_ERR_OVERLOADED
   */
  holdResponse(length: number, mayReject: boolean): void {
    const bytes = length > UNCOUNTED_BYTES ? length : 0;
    if (mayReject) this.#resizeOrReject(bytes);
    else this.#budget.resize(this.#reservation, bytes);
  }

  /**
   * Lowers the reservation to what a streamed response keeps until it ends. Call it before the response begins.
   *
   * @throws DhtError DHT_ERR_OVERLOADED if such responses would leave too little for other requests.
   */
  holdStream(bytes: number): void {
    this.holdResponse(bytes, false);
    if (!this.#budget.startStream(this.#reservation))
      throw this.#reject('Too many large archives are being downloaded. Retry later, or select fewer objects.');
  }

  release(): void {
    this.#budget.resize(this.#reservation, 0);
  }

  #resizeOrReject(bytes: number): void {
    if (!this.#budget.canResize(this.#reservation, bytes)) throw this.#reject();
    this.#budget.resize(this.#reservation, bytes);
  }

  #reject(message = 'Too many large requests or unread responses are in flight.'): DhtError {
    this.#request.metrics?.recordRejection('overload');
    return new DhtError('DHT_ERR_OVERLOADED', message);
  }
}

function createDisconnectError(): DhtError {
  return new DhtError('DHT_ERR_OVERLOADED', 'The client has disconnected.');
}
