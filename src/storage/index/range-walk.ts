/** Reads the registers of token ranges. See the methods of the same names in `RegisterStore`. */
import { getKeyPosition, MAX_KEY_BITS, type ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type {
  GapHandling,
  KeyBallot,
  RegisterSummary,
  ScanEntry,
  TombstoneEntry,
  RegisterScanner,
  BodyRepairStore,
} from '../io/store.ts';
import type { ScanOptions } from '../tables/table-set.ts';
import { positionToBucket, type InclusiveSpan } from './bucket-table.ts';
import type { IndexEntry } from './entry-format.ts';
import { visitIntervals } from './hash-intervals.ts';
import { addDigest, BUCKETS_PER_PAGE, computeRegisterDigest, DIGEST_WORDS, PAGE_COUNT } from './hash-tree.ts';
import { ALL_POSITIONS, SKIP_GAPS, type EntryView, type EntryVisitor, type KeyIndex } from './key-index.ts';

/** The concrete type of `RegisterSummary.recordLocation`. */
export interface RecordLocation {
  readonly position: number;
  readonly bytes: number;
}

type Spans = readonly InclusiveSpan[];

export async function scan(
  index: KeyIndex,
  spans: Spans,
  after: ObjectKey | null,
  limit: number,
  gaps: GapHandling = 'reject',
): ReturnType<RegisterScanner['scan']> {
  const entries: ScanEntry[] = [];
  const result = await walkSpans(index, spans, { after, ...(gaps === 'skip' ? SKIP_GAPS : {}) }, (entry) => {
    if (entries.length === limit) return 'stop';
    entries.push({ key: entry.key, ...toRegisterSummary(entry.decode()) });
    return 'continue';
  });
  return { entries, isLast: result === 'end' };
}

export async function scanTombstones(
  index: KeyIndex,
  spans: Spans,
  after: ObjectKey | null,
  maxScanned: number,
): ReturnType<RegisterScanner['scanTombstones']> {
  const entries: TombstoneEntry[] = [];
  const promises: KeyBallot[] = [];
  const next = await walkPage(index, spans, { after, maxScanned }, (entry) => {
    if (entry.kind === 'object') return;
    const { kind, promised, accepted, version } = entry.decode();
    if (kind === 'tombstone') entries.push({ key: entry.key, accepted, version });
    else promises.push({ key: entry.key, ballot: promised });
  });
  return { entries, promises, next };
}

export async function scanSuspectBodies(
  index: KeyIndex,
  after: ObjectKey | null,
  maxScanned: number,
  isSuspect: (key: ObjectKey, entry: IndexEntry) => boolean,
): ReturnType<BodyRepairStore['scanSuspectBodies']> {
  const keys: ObjectKey[] = [];
  const next = await walkPage(index, [ALL_POSITIONS], { after, maxScanned }, (entry) => {
    if (entry.kind === 'object' && isSuspect(entry.key, entry.decode())) keys.push(entry.key);
  });
  return { keys, next };
}

/** For background scans, which must not evict what requests use. Returns the next cursor, or null at the end. */
async function walkPage(
  index: KeyIndex,
  spans: Spans,
  { after, maxScanned }: { readonly after: ObjectKey | null; readonly maxScanned: number },
  visit: (entry: EntryView) => void,
): Promise<ObjectKey | null> {
  let remaining = maxScanned;
  let last: ObjectKey | null = null;
  const result = await walkSpans(index, spans, { after, ...SKIP_GAPS, bypassesCache: true }, (entry) => {
    if (remaining-- === 0) return 'stop';
    if (remaining === 0) last = entry.key;
    visit(entry);
    return 'continue';
  });
  return result === 'end' ? null : last;
}

/** Visits the keys after the cursor, clockwise. Skips discarded entries. */
async function walkSpans(
  index: KeyIndex,
  spans: Spans,
  { after, ...options }: ScanOptions & { readonly after: ObjectKey | null },
  visit: EntryVisitor,
): Promise<'end' | 'stopped'> {
  const position = after === null ? -1 : getKeyPosition(after, MAX_KEY_BITS);
  const firstIndex = spans.findIndex(({ first, last }) => position >= first && position <= last);
  for (const [i, span] of spans.slice(Math.max(0, firstIndex)).entries()) {
    const isHidden = index.discards.createFilter(span);
    const visitUnlessHidden: EntryVisitor = (entry) => (isHidden(entry) ? 'continue' : visit(entry));
    const result = await index.walk(span, i === 0 ? after : null, visitUnlessHidden, options);
    if (result === 'stopped') return result;
  }
  return 'end';
}

export async function computeDigests(index: KeyIndex, spans: Spans, page: number | null): Promise<Uint32Array> {
  const { tree, discards } = index;
  if (spans.some((span) => discards.overlaps(span)))
    throw new DhtError('DHT_ERR_NOT_READY', 'the hash tree still includes discarded registers');
  const digests = new Uint32Array((page === null ? PAGE_COUNT : BUCKETS_PER_PAGE) * DIGEST_WORDS);
  const toChildIndex = (bucket: number): number => (page === null ? bucket >>> 8 : bucket & 255);
  const partials: InclusiveSpan[] = [];
  visitIntervals(spans, page, {
    visitPage: page === null ? (number) => tree.addPage(number, digests, number) : null,
    visitBucket: (bucket) => tree.addBucket(bucket, digests, toChildIndex(bucket)),
    visitPartialBucket: (span) => partials.push(span),
  });
  for (const span of partials) {
    const bucket = positionToBucket(span.first);
    if (tree.isBucketEmpty(bucket)) continue;
    const digest = (index.partialBuckets.get(span).digest ??= await readDigest(index, span));
    addDigest(digest, 0, digests, toChildIndex(bucket));
  }
  return digests;
}

async function readDigest(index: KeyIndex, span: InclusiveSpan): Promise<Uint32Array> {
  const digest = new Uint32Array(DIGEST_WORDS);
  await index.walk(span, null, (entry) => {
    if (entry.kind !== 'none') addDigest(computeRegisterDigest(entry.key, entry.decode().accepted), 0, digest, 0);
    return 'continue';
  });
  return digest;
}

export async function countObjects(index: KeyIndex, spans: Spans): Promise<number> {
  const { tree } = index;
  const partials: { readonly span: InclusiveSpan; readonly sign: number }[] = [];
  let objects = 0;
  visitIntervals(spans, null, {
    visitPage: (page) => (objects += tree.countPageObjects(page)),
    visitBucket: (bucket) => (objects += tree.countBucketObjects(bucket)),
    visitPartialBucket: (span, sign) => partials.push({ span, sign }),
  });
  for (const { span, sign } of partials) {
    if (tree.countBucketObjects(positionToBucket(span.first)) === 0) continue;
    const count = (index.partialBuckets.get(span).objects ??= await readObjectCount(index, span));
    objects += sign * count;
  }
  return objects;
}

async function readObjectCount(index: KeyIndex, span: InclusiveSpan): Promise<number> {
  let objects = 0;
  await index.walk(span, null, ({ kind, isHidden }) => {
    if (kind === 'object' && !isHidden) objects++;
    return 'continue';
  });
  return objects;
}

export function toRegisterSummary(entry: IndexEntry): RegisterSummary {
  const { promised, accepted, version, kind, bodyId, size, hasWork, isHidden, recordAt, recordBytes } = entry;
  const location: RecordLocation = { position: recordAt, bytes: recordBytes };
  const dataShards = entry.shard?.dataShards ?? 1;
  return { promised, accepted, version, kind, bodyId, size, dataShards, hasWork, isHidden, recordLocation: location };
}
