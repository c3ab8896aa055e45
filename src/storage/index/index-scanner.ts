/** Reads the index by token range (range-walk.ts) and by name (name-walk.ts). */
import type { ObjectKey, TokenRange } from '../../common/domain/cluster/ring-position.ts';
import { toSpans, type InclusiveSpan } from './bucket-table.ts';
import { ALL_POSITIONS, SKIP_GAPS, type KeyIndex } from './key-index.ts';
import { scanNames, scanWork, walkNames } from './name-walk.ts';
import { computeDigests, countObjects, scan, scanTombstones } from './range-walk.ts';
import type { NamedPage, NameInterval, NameWalk, NameWalkResult, RegisterScanner } from '../io/store.ts';

export class IndexScanner implements RegisterScanner {
  readonly #index: KeyIndex;
  readonly #keyBits: number;

  constructor(index: KeyIndex, keyBits: number) {
    this.#index = index;
    this.#keyBits = keyBits;
  }

  scan(...[range, ...page]: Parameters<RegisterScanner['scan']>): ReturnType<RegisterScanner['scan']> {
    return scan(this.#index, this.toSpans([range]), ...page);
  }

  scanTombstones(
    range: TokenRange,
    after: ObjectKey | null,
    maxScanned: number,
  ): ReturnType<RegisterScanner['scanTombstones']> {
    return scanTombstones(this.#index, this.toSpans([range]), after, maxScanned);
  }

  scanNames(prefix: string, from: NameInterval['from'], limit: number): Promise<NamedPage> {
    return scanNames(this.#index, prefix, from, limit);
  }

  walkNames(walk: NameWalk): Promise<NameWalkResult> {
    return walkNames(this.#index, walk);
  }

  scanWork(afterName: string | null, limit: number): Promise<NamedPage> {
    return scanWork(this.#index, afterName, limit);
  }

  digests(ranges: readonly TokenRange[], page: number | null): Promise<Uint32Array> {
    return computeDigests(this.#index, this.toSpans(ranges), page);
  }

  countObjects(ranges: readonly TokenRange[]): Promise<number> {
    return countObjects(this.#index, this.toSpans(ranges));
  }

  /** Returns the next key after `after` (the first key if null), or null if there is none. */
  async findNextKey(after: ObjectKey | null): Promise<ObjectKey | null> {
    let next: ObjectKey | null = null;
    const visit = ({ key }: { readonly key: ObjectKey }): 'stop' => {
      next = key;
      return 'stop';
    };
    await this.#index.walk(ALL_POSITIONS, after, visit, SKIP_GAPS);
    return next;
  }

  toSpans(ranges: readonly TokenRange[]): readonly InclusiveSpan[] {
    return ranges.flatMap((range) => toSpans(range, this.#keyBits));
  }
}
