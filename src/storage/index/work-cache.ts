/**
 * Mirrors the rows of the registers that have work, while they are few. Each finished task leaves a removal marker
 * among those rows until a merge drops it, so a scan of the table costs as much as all recent tasks together.
 */
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { NamedEntry, NamedPage } from '../io/store.ts';

/** A sweep of more registers costs more than skipping the markers. */
export const MAX_CACHED_WORK = 4096;

export class WorkCache {
  readonly #entries = new Map<string, NamedEntry>();
  /** Null after a name was added or removed. */
  #sortedNames: readonly string[] | null = null;
  #changeCount = 0;

  /** Every entry is current, so the cache is complete if this equals the number of registers with work. */
  get size(): number {
    return this.#entries.size;
  }

  put(entry: NamedEntry): void {
    this.#changeCount++;
    this.#add(entry);
  }

  remove(name: string): void {
    this.#changeCount++;
    if (this.#entries.delete(name)) this.#sortedNames = null;
  }

  /** Adds the entries of a page from the table, unless a concurrent change may have outdated them. */
  async fillFrom(scan: () => Promise<NamedPage>): Promise<NamedPage> {
    const changeCount = this.#changeCount;
    const page = await scan();
    if (changeCount === this.#changeCount) for (const entry of page.entries) this.#add(entry);
    return page;
  }

  readPage(afterName: string | null, limit: number): NamedPage {
    this.#sortedNames ??= [...this.#entries.keys()].sort(compareNames);
    const names = this.#sortedNames.filter((name) => afterName === null || compareNames(name, afterName) > 0);
    const entries = names.slice(0, limit).flatMap((name) => this.#entries.get(name) ?? []);
    return { entries, isLast: names.length <= limit };
  }

  #add(entry: NamedEntry): void {
    if (!this.#entries.has(entry.name)) {
      if (this.#entries.size >= MAX_CACHED_WORK) return;
      this.#sortedNames = null;
    }
    this.#entries.set(entry.name, entry);
  }
}
