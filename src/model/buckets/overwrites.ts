/**
 * The space that one node's writes in flight will free in a bucket, by destroying the versions that they replace.
 * Measuring it costs a read, so it is unknown until some write does not fit without it.
 */
import type { StorageAmount } from './bucket.ts';
import { addAmounts, combineAmounts, NO_STORAGE } from './usage.ts';

/** The version that a write will destroy, if its key has one. */
export interface ReplacedVersion {
  readonly name: string;
  readonly measure: () => Promise<StorageAmount>;
}

export interface Write {
  readonly reserved: StorageAmount;
  /** Null before the commit begins. Resolves once the write is settled. */
  readonly commit: Promise<void> | null;
}

/** Together, the writes to one key destroy one stored version. */
class KeyWrites {
  readonly writes = new Set<Write>();
  /** Null if unknown. */
  replaced: StorageAmount | null = null;
  readonly #measure: ReplacedVersion['measure'];
  #measurement: Promise<void> | null = null;
  #changeCount = 0;

  constructor(measure: ReplacedVersion['measure']) {
    this.#measure = measure;
  }

  get reserved(): StorageAmount {
    return this.writes.values().reduce((sum, { reserved }) => addAmounts(sum, reserved), NO_STORAGE);
  }

  invalidate(): void {
    this.replaced = null;
    this.#changeCount++;
  }

  measure(): Promise<void> {
    return (this.#measurement ??= this.#measureBetweenCommits().finally(() => (this.#measurement = null)));
  }

  /** A read during a commit may find the new version, which must not pass for the replaced one. */
  async #measureBetweenCommits(): Promise<void> {
    while (this.replaced === null && this.writes.size > 0) {
      const changeCount = this.#changeCount;
      const amount = await this.#measure();
      const commits = [...this.writes].flatMap(({ commit }) => commit ?? []);
      if (commits.length > 0) await Promise.all(commits);
      else if (changeCount === this.#changeCount) this.replaced = amount;
    }
  }
}

export class Overwrites {
  readonly #keys = new Map<string, KeyWrites>();
  #surveyCount = 0;

  /** Whether a write is waiting in `measureAll`. New ones must measure their key, or they could take its space. */
  get isSurveying(): boolean {
    return this.#surveyCount > 0;
  }

  add({ name, measure }: ReplacedVersion, write: Write): void {
    this.#keys.getOrInsertComputed(name, () => new KeyWrites(measure)).writes.add(write);
  }

  delete(name: string, write: Write): void {
    const writes = this.#keys.get(name)?.writes;
    if (writes?.delete(write) === true && writes.size === 0) this.#keys.delete(name);
  }

  /** Call when the key has changed. */
  invalidate(name: string): void {
    this.#keys.get(name)?.invalidate();
  }

  async measure(name: string): Promise<void> {
    await this.#keys.get(name)?.measure();
  }

  async measureAll(): Promise<void> {
    this.#surveyCount++;
    const keys = this.#keys.values().filter(({ reserved }) => reserved.metadataBytes > 0);
    await Promise.all(keys.map((key) => key.measure())).finally(() => this.#surveyCount--);
  }

  /** Returns the space that a write to `name` can count on. The others may fail, so they only offset their own. */
  sumCredits(name: string | undefined): StorageAmount {
    return this.#keys.entries().reduce((sum, [other, { replaced, reserved }]) => {
      if (replaced === null) return sum;
      return addAmounts(sum, other === name ? replaced : combineAmounts(Math.min, replaced, reserved));
    }, NO_STORAGE);
  }
}
