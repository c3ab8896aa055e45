import { MAX_MEMBERS } from '../../common/domain/limits.ts';
import type { Channel } from '../protocol/message.ts';

/** Leaves room for seeds and former members. */
const MAX_ADDRESSES = 2 * MAX_MEMBERS;

/**
 * The channels whose latest dial failed, by peer address. Pings use an established connection, and so do not show that
 * no new one can be opened. Only the health report reads this; failure detection must not. Source: protocol#health.
 */
export class FailedDials {
  /** In order of first failure. */
  readonly #channels = new Map<string, Set<Channel>>();

  get isEmpty(): boolean {
    return this.#channels.size === 0;
  }

  listChannels(address: string): readonly Channel[] {
    return [...(this.#channels.get(address) ?? [])];
  }

  add(address: string, channel: Channel): void {
    this.#channels.set(address, (this.#channels.get(address) ?? new Set<Channel>()).add(channel));
    const [oldest] = this.#channels.keys();
    if (oldest !== undefined && this.#channels.size > MAX_ADDRESSES) this.#channels.delete(oldest);
  }

  delete(address: string, channel: Channel): void {
    const channels = this.#channels.get(address);
    channels?.delete(channel);
    if (channels?.size === 0) this.#channels.delete(address);
  }
}
