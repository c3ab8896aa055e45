/**
 * Slots for requests that are not authorized yet. Anyone can take them, and keep them by withholding a body, so they
 * are preemptible: a client that gets no slot takes the oldest one of a client that holds more than twice as many, or
 * else replaces its own oldest request that is waiting for a body. A new client is therefore never rejected.
 *
 * Cost: acquiring a free slot is O(1). Preemption is linear in the number of clients.
 */
import { FairShares } from '../../../common/pacing/fair-shares.ts';
import { getGroupKey, type Client } from './client.ts';

export interface PendingRequest {
  /** Must not change while the request holds its slot. */
  readonly client: Client;
  isWaitingForBody(): boolean;
  /** Called after the slot has been taken away. */
  preempt(): void;
}

export class PendingSlots {
  readonly #shares = new FairShares(0);
  /** Oldest first. No list is empty. */
  readonly #requestsByClient = new Map<string, PendingRequest[]>();

  get usedCount(): number {
    return this.#shares.used;
  }

  /** Returns false if no slot is available to the request's client. */
  acquire(request: PendingRequest, capacity: number): boolean {
    const { key, groups } = request.client;
    this.#shares.setCapacity(capacity);
    if (!this.#shares.canAcquire(key, groups)) {
      const victim = this.#findVictim(request.client);
      if (victim === undefined) return false;
      this.release(victim);
      victim.preempt();
    }
    this.#shares.acquire(key, groups);
    const requests = this.#requestsByClient.get(key);
    if (requests === undefined) this.#requestsByClient.set(key, [request]);
    else requests.push(request);
    return true;
  }

  /** The request must hold a slot. */
  release(request: PendingRequest): void {
    const { key, groups } = request.client;
    this.#shares.release(key, groups);
    const requests = this.#requestsByClient.get(key) ?? [];
    if (requests.length === 1) this.#requestsByClient.delete(key);
    else requests.splice(requests.indexOf(request), 1);
  }

  #findVictim(client: Client): PendingRequest | undefined {
    const own = this.#requestsByClient.get(client.key) ?? [];
    const ownGroup = getGroupKey(client);
    let victim: PendingRequest | undefined;
    let maxCharge = 0;
    for (const requests of this.#requestsByClient.values()) {
      const oldest = requests[0] as PendingRequest;
      const otherGroup = getGroupKey(oldest.client);
      // Against a client outside their group, visitors count as one.
      const otherCount = otherGroup === ownGroup ? requests.length : this.#shares.getUsedBy(otherGroup);
      const ownCount = otherGroup === ownGroup ? own.length : this.#shares.getUsedBy(ownGroup);
      const charge = this.#shares.getCharge(oldest.client.key, oldest.client.groups);
      if (otherCount > 2 * ownCount && charge > maxCharge) [victim, maxCharge] = [oldest, charge];
    }
    return victim ?? own.find((request) => request.isWaitingForBody());
  }
}
