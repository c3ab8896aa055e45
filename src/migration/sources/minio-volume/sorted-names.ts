/** Sorts the names of a directory of any size in bounded memory, without temporary files. Does no I/O itself. */

/** Reports every name to `add`, in any order and any number of times. Names are byte strings without a NUL. */
export type NamePass = (add: (name: string) => void) => Promise<void>;

export interface SortLimits {
  /** At least 16 times the longest name. */
  readonly pageBytes: number;
  readonly maxPages: number;
}

/** 24 MiB, which hold about 400,000 names of 40 bytes. Sorting one page takes about a millisecond. */
const LIMITS: SortLimits = { pageBytes: 64 * 1024, maxPages: 384 };
const TERMINATOR = '\0';
/** A page that is fuller after the removal of its duplicates is split. */
const MAX_FILL = 0.75;

/**
 * Yields the distinct names in ascending order, in batches that are not empty. Each pass selects the smallest remaining
 * names that fit the limits, so a name that appears or vanishes meanwhile may be omitted, but none is repeated.
 */
export async function* sortNames(runPass: NamePass, limits = LIMITS): AsyncGenerator<readonly string[]> {
  const spareBuffers: Buffer[] = [];
  for (let start: string | null = ''; start !== null;) {
    const selection: Selection = new Selection(start, limits, spareBuffers);
    await runPass((name) => selection.add(name));
    yield* selection.drain();
    start = selection.end;
  }
}

/** Holds the names from `first` up to the `first` of the next page, unsorted and outside the heap. */
interface Page {
  readonly first: string;
  readonly buffer: Buffer;
  length: number;
}

class Selection {
  /** This name and all greater ones are left to the next pass. Null while all names fit. */
  end: string | null = null;
  readonly #start: string;
  readonly #limits: SortLimits;
  readonly #spareBuffers: Buffer[];
  readonly #pages: Page[];

  constructor(start: string, limits: SortLimits, spareBuffers: Buffer[]) {
    this.#start = start;
    this.#limits = limits;
    this.#spareBuffers = spareBuffers;
    this.#pages = [this.#createPage(start)];
  }

  add(name: string): void {
    if (name < this.#start || (this.end !== null && name >= this.end)) return;
    const index = this.#findPage(name);
    const page = this.#pages[index] as Page;
    if (page.length + name.length < page.buffer.length) return append(page, name);
    this.#makeRoom(page, index);
    this.add(name);
  }

  *drain(): Generator<readonly string[]> {
    for (const page of this.#pages) {
      const names = readSorted(page);
      this.#spareBuffers.push(page.buffer);
      if (names.length > 0) yield names;
    }
  }

  #findPage(name: string): number {
    let low = 0;
    for (let high = this.#pages.length; high - low > 1;) {
      const middle = (low + high) >> 1;
      if (name < (this.#pages[middle] as Page).first) high = middle;
      else low = middle;
    }
    return low;
  }

  #makeRoom(page: Page, index: number): void {
    const names = readSorted(page);
    const bytes = names.reduce((sum, name) => sum + name.length + 1, 0);
    const upper = bytes > page.buffer.length * MAX_FILL ? names.splice(names.length >> 1) : [];
    page.length = 0;
    append(page, names.join(TERMINATOR));
    if (upper[0] === undefined) return;
    // A substring would keep the text of the whole page alive.
    const next = this.#createPage(Buffer.from(upper[0], 'latin1').toString('latin1'));
    append(next, upper.join(TERMINATOR));
    this.#pages.splice(index + 1, 0, next);
    for (const dropped of this.#pages.splice(this.#limits.maxPages)) {
      this.end = dropped.first;
      this.#spareBuffers.push(dropped.buffer);
    }
  }

  #createPage(first: string): Page {
    return { first, buffer: this.#spareBuffers.pop() ?? Buffer.allocUnsafe(this.#limits.pageBytes), length: 0 };
  }
}

function append(page: Page, text: string): void {
  page.length += page.buffer.write(text, page.length, 'latin1');
  page.buffer[page.length++] = 0;
}

function readSorted({ buffer, length }: Page): string[] {
  const names = length === 0 ? [] : buffer.toString('latin1', 0, length - 1).split(TERMINATOR);
  return names.sort().filter((name, i) => name !== names[i - 1]);
}
