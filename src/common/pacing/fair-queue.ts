/** A queue that is FIFO for each client, and round-robin across clients. */
export class FairQueue<T> {
  /** The map's order is the round-robin order. No list is empty. */
  readonly #itemsByClient = new Map<string, T[]>();
  #length = 0;

  get length(): number {
    return this.#length;
  }

  push(client: string, item: T): void {
    const items = this.#itemsByClient.get(client);
    if (items === undefined) this.#itemsByClient.set(client, [item]);
    else items.push(item);
    this.#length++;
  }

  shift(): T | undefined {
    const [first] = this.#itemsByClient;
    if (first === undefined) return undefined;
    const [client, items] = first;
    this.#itemsByClient.delete(client);
    if (items.length > 1) this.#itemsByClient.set(client, items);
    this.#length--;
    return items.shift();
  }
}
