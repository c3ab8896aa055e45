/**
 * Finds the records that reference given bodies. The index has no mapping from body IDs to keys, so a body without a
 * key costs a whole pass. Concurrent searches share that pass, and later ones reuse its result.
 *
 * A version can move to a key that a walk has already passed, so a search also visits every reference that appears
 * while it runs. It rejects if an entry cannot be read, because its callers delete what it does not find.
 */
import { LRUCache } from 'lru-cache';
import { getLinkPrefix, type BodyId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import {
  getKeyPosition,
  MAX_KEY_BITS,
  type ObjectKey,
  type Position,
} from '../../common/domain/cluster/ring-position.ts';
import { Coalescer } from '../../common/pacing/coalescer.ts';
import type { InclusiveSpan } from '../index/bucket-table.ts';
import { getBodyTag } from '../index/entry-format.ts';
import { ALL_POSITIONS, SKIP_GAPS, type EntryView, type EntryVisitor, type KeyIndex } from '../index/key-index.ts';
import type { UnreferencedBody, Store } from '../io/store.ts';

export interface BodyReference {
  readonly bodyId: BodyId;
  readonly key: ObjectKey;
}

interface Search {
  readonly positions: Set<Position>;
  /** The tags of the bodies whose ring positions are unknown. */
  readonly keylessTags: ReadonlySet<number>;
  /** The references to check next. */
  readonly candidates: BodyReference[];
  readonly mayMatch: (entry: Pick<EntryView, 'key' | 'bodyTag'>) => boolean;
  /** Called while the key is held and its record references the body. Returns true to end the search. */
  readonly visit: (reference: BodyReference) => boolean;
}

/** Once `pass` has resolved, every record whose body has the tag is at one of the positions. */
interface TagLocation {
  readonly positions: Position[];
  readonly pass: Promise<void>;
}

/** One ring position has all versions and parts of an object. */
const PAGE_ENTRIES = 4096;
/** About 120 bytes each. Forgetting a tag only costs another pass. */
const MAX_LOCATED_TAGS = 65_536;

/**
 * Whether this node stores the body, and the layout has enough members to hold its k shards. After a forced recovery
 * it may not, although each member has its own. A body that fails this test needs the remains of its other links.
 */
export function isFullyStored(
  store: Pick<Store, 'bodies' | 'registers'>,
  layout: Layout | null,
  { key, bodyId }: BodyReference,
): boolean {
  return (
    store.bodies.hasBody(key, bodyId) &&
    (store.registers.getSummary(key)?.dataShards ?? 1) <= (layout?.members.length ?? Infinity)
  );
}

/**
 * Walks a span of the index, and yields after each page, so that the caller can act on what it has collected.
 *
 * @param onGap - Without it, the walk rejects at a gap.
 */
export async function* walkPages(
  index: KeyIndex,
  span: InclusiveSpan,
  pageEntries: number,
  visit: (entry: EntryView) => void,
  onGap?: () => void,
): AsyncGenerator<void, void, void> {
  const options = { bypassesCache: span === ALL_POSITIONS, ...(onGap && { onGap }) };
  let after: ObjectKey | null = null;
  for (let isLast = false; !isLast; yield) {
    let count = 0;
    const visitPage: EntryVisitor = (entry) => {
      visit(entry);
      if (++count < pageEntries) return 'continue';
      after = entry.key;
      return 'stop';
    };
    const result = await index.walk(span, after, visitPage, options);
    if (count === 0) return;
    isLast = result === 'end';
  }
}

export class BodyReferences {
  readonly #index: KeyIndex;
  readonly #searches = new Set<Search>();
  readonly #locations = new LRUCache<number, TagLocation>({ maxSize: MAX_LOCATED_TAGS, sizeCalculation: () => 1 });
  /** The tags that the next pass locates. */
  #queued = new Map<number, Position[]>();
  readonly #passes = new Coalescer(() => this.#locateQueued());

  constructor(index: KeyIndex) {
    this.#index = index;
  }

  /** Must be called whenever a record starts to reference a body. */
  onReference(key: ObjectKey, bodyId: BodyId): void {
    if (this.#searches.size === 0 && this.#locations.size === 0) return;
    const bodyTag = getBodyTag(bodyId);
    const location = this.#locations.peek(bodyTag);
    if (location !== undefined) addPosition(location.positions, key);
    for (const search of this.#searches) if (search.mayMatch({ key, bodyTag })) search.candidates.push({ bodyId, key });
  }

  /** Whether `test`, which runs under a hold, accepts the body of any version of the key's object. */
  hasVersion(key: ObjectKey, test: (body: BodyReference) => boolean): Promise<boolean> {
    const position = getPosition(key);
    return this.#search({
      positions: new Set([position]),
      keylessTags: new Set(),
      candidates: [],
      mayMatch: (entry) => getPosition(entry.key) === position,
      visit: test,
    });
  }

  /**
   * Returns the reference to each body, and for each link prefix at most one to a link that `links` accepts, or to all.
   *
   * @param links - Runs while the link's key is held.
   */
  async find(
    bodies: readonly UnreferencedBody[],
    links?: 'all' | ((link: BodyReference) => boolean),
  ): Promise<readonly BodyReference[]> {
    const bodyIds = new Set(bodies.map(({ bodyId }) => bodyId));
    const tags = new Set(bodyIds.values().map(getBodyTag));
    const prefixes = new Set(links && bodyIds.values().map(getLinkPrefix));
    const keyed = bodies.flatMap(({ bodyId, key }) => (key === null ? [] : { bodyId, key }));
    const found = new Map<string, BodyReference>();
    await this.#search({
      positions: new Set(links && keyed.map(({ key }) => getPosition(key))),
      keylessTags: new Set(bodies.flatMap(({ bodyId, key }) => (key === null ? getBodyTag(bodyId) : []))),
      candidates: keyed,
      mayMatch: ({ bodyTag }) => tags.has(bodyTag),
      visit: (reference) => {
        const prefix = getLinkPrefix(reference.bodyId);
        if (!bodyIds.has(reference.bodyId)) {
          if (!prefixes.has(prefix) || (links !== 'all' && links?.(reference) !== true)) return false;
          if (links !== 'all') prefixes.delete(prefix);
        }
        found.set(reference.key + reference.bodyId, reference);
        return false;
      },
    });
    return [...found.values()];
  }

  /** Skips the gaps of the index, so a body that it does not find may still be referenced. */
  async findReadable(bodyIds: Pick<ReadonlySet<BodyId>, 'has'>): Promise<readonly BodyReference[]> {
    const found: BodyReference[] = [];
    const visit: EntryVisitor = (entry) => {
      const { bodyId } = entry;
      if (bodyId !== null && bodyIds.has(bodyId)) found.push({ bodyId, key: entry.key });
      return 'continue';
    };
    await this.#index.walk(ALL_POSITIONS, null, visit, { ...SKIP_GAPS, bypassesCache: true });
    return found;
  }

  /** Returns whether `visit` has ended the search. */
  async #search(search: Search): Promise<boolean> {
    const collect = (entry: EntryView): void => {
      const bodyId = search.mayMatch(entry) ? entry.bodyId : null;
      if (bodyId !== null) search.candidates.push({ bodyId, key: entry.key });
    };
    this.#searches.add(search);
    try {
      for (const position of await this.#locate(search.keylessTags)) search.positions.add(position);
      for (const position of search.positions) {
        for await (const _ of walkPages(this.#index, { first: position, last: position }, PAGE_ENTRIES, collect))
          if (await this.#visitCandidates(search)) return true;
      }
      while (search.candidates.length > 0) if (await this.#visitCandidates(search)) return true;
      return false;
    } finally {
      this.#searches.delete(search);
    }
  }

  async #visitCandidates({ candidates, visit }: Search): Promise<boolean> {
    for (const reference of candidates.splice(0)) {
      const { key, bodyId } = reference;
      if (await this.#index.hold(key, () => this.#index.find(key)?.bodyId === bodyId && visit(reference))) return true;
    }
    return false;
  }

  async #locate(tags: ReadonlySet<number>): Promise<Position[]> {
    const locations = Array.from(tags, (tag) => this.#locations.get(tag) ?? this.#enqueue(tag));
    await Promise.all(new Set(locations.map(({ pass }) => pass)));
    return locations.flatMap(({ positions }) => positions);
  }

  #enqueue(tag: number): TagLocation {
    const location = { positions: this.#queued.get(tag) ?? [], pass: this.#passes.run() };
    this.#queued.set(tag, location.positions);
    this.#locations.set(tag, location);
    return location;
  }

  async #locateQueued(): Promise<void> {
    const queued = this.#queued;
    this.#queued = new Map();
    const visit = (entry: EntryView): 'continue' => {
      const positions = queued.get(entry.bodyTag);
      if (positions !== undefined && entry.bodyId !== null) addPosition(positions, entry.key);
      return 'continue';
    };
    await this.#index.walk(ALL_POSITIONS, null, visit).catch((error: unknown) => {
      for (const tag of queued.keys()) this.#locations.delete(tag);
      throw error;
    });
  }
}

function getPosition(key: ObjectKey): Position {
  return getKeyPosition(key, MAX_KEY_BITS);
}

function addPosition(positions: Position[], key: ObjectKey): void {
  const position = getPosition(key);
  if (!positions.includes(position)) positions.push(position);
}
