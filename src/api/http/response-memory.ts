/**
 * Limits the memory used by responses that are being built or that the client has not read yet. Each connection can
 * have one such response, and a listing response can reach 6 MB.
 */
import { DhtError } from '../../common/domain/error-catalog.ts';

/**
 * Large enough for one client to download a fully buffered small object in every concurrent request that the default
 * limit allows.
 */
const MAX_TOTAL_BYTES = 128 * 2 ** 20;
/**
 * A client's reservations may total at most this factor times the remaining free memory, so one client cannot starve
 * the others.
 */
const SHARE_FACTOR = 3;

/** Shorter responses are not counted. The connection limit bounds their memory. */
export const SMALL_RESPONSE_BYTES = 16 * 1024;

export class ResponseMemory {
  readonly #bytesByClient = new Map<string, number>();
  #totalBytes = 0;

  /** @throws DhtError DHT_ERR_OVERLOADED if the client would exceed its share. Nothing is reserved then. */
  reserve(client: string, byteCount: number): void {
    const clientBytes = (this.#bytesByClient.get(client) ?? 0) + byteCount;
    if (clientBytes > SHARE_FACTOR * (MAX_TOTAL_BYTES - this.#totalBytes - byteCount))
      throw new DhtError('DHT_ERR_OVERLOADED', 'Too many large responses are in flight for this client.');
    this.#bytesByClient.set(client, clientBytes);
    this.#totalBytes += byteCount;
  }

  release(client: string, byteCount: number): void {
    const clientBytes = (this.#bytesByClient.get(client) ?? 0) - byteCount;
    if (clientBytes > 0) this.#bytesByClient.set(client, clientBytes);
    else this.#bytesByClient.delete(client);
    this.#totalBytes -= byteCount;
  }
}
