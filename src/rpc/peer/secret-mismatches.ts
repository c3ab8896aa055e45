import { MAX_MEMBERS } from '../../common/domain/limits.ts';

/** Leaves room for seeds and former members. */
const MAX_ADDRESSES = 2 * MAX_MEMBERS;

/** The peer addresses whose latest handshake failed because the cluster secrets differ. */
export class SecretMismatches {
  /** Least recently recorded first. */
  readonly #addresses = new Set<string>();

  get addresses(): readonly string[] {
    return [...this.#addresses];
  }

  /** Records the result of an attempt to connect. */
  record(address: string, isMismatch: boolean): void {
    this.#addresses.delete(address);
    if (isMismatch) this.#addresses.add(address);
    const [oldest] = this.#addresses;
    if (oldest !== undefined && this.#addresses.size > MAX_ADDRESSES) this.#addresses.delete(oldest);
  }
}
