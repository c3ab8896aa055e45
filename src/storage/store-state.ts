/**
 * The state of the store in memory, as a function of the log's records: registers, their names, watermarks, staged
 * bodies, node state. Live changes and recovery both come through `apply`, so a restart can't disagree with the run
 * before it. Nothing here waits.
 *
 * Source: protocol#registers, L10, R6, R7, R14.
 */
import { assertNever } from '../common/domain/assert.ts';
import type { BodyLimits } from '../common/domain/body-limits.ts';
import { equalBallots, maxBallot, ZERO_BALLOT, type Ballot } from '../common/domain/ballot.ts';
import type { MonotonicMs } from '../common/domain/instant.ts';
import type { BodyId } from '../common/domain/ids.ts';
import type { ObjectKey, RingArc } from '../common/domain/ring-position.ts';
import {
  BUCKET_COUNT,
  bucketOfAligned,
  bucketOfKey,
  bucketsOf,
  spansOf,
  wholeBucketsOf,
} from './index/bucket-table.ts';
import { WatermarkMap } from './index/watermark-map.ts';
import { addDigest, digestOf, DIGEST_WORDS, PAGE_BUCKETS, PAGE_COUNT } from './index/hash-tree.ts';
import { visitStretches } from './index/hash-stretches.ts';
import { namesOf, visitPlaces, type IndexEntry } from './index/entry-format.ts';
import { KeyIndex } from './index/key-index.ts';
import { keyOfName, objectKey } from '../common/domain/hasher.ts';
import type { Appended } from './log/write-ahead-log.ts';
import { BODY_IN_FILE } from './log/log-format.ts';
import type { LogRecord } from './log/log-record.ts';
import { NameIndex } from './index/name-index.ts';
import { NodeState } from './node-state.ts';
import type { NamedEntry, RegisterHead, RegisterStore, ScanEntry, TombstoneEntry } from './register-store.ts';
import { StagedBodies, type BodyLocation } from './bodies/staged-bodies.ts';

export interface StoreStateOptions {
  readonly keyBits: number;
  readonly stagedBodiesMax: number;
  readonly bodies: BodyLimits;
}

/** What `recordAt` of a head is. */
export interface RecordLocation {
  readonly position: number;
  readonly bytes: number;
}

/** Names that are looked at for each register that goes: a tenth of the names at most are of registers that went. */
const NAMES_SWEPT_PER_RELEASE = 10;
/** Names that one record has looked at, so that a release of millions holds up nobody. */
const NAMES_SWEPT_AT_ONCE = 2_000;

const NO_BODIES: readonly BodyId[] = [];

export class StoreState {
  readonly index = new KeyIndex();
  readonly watermarks = new WatermarkMap();
  readonly node = new NodeState();
  readonly names: NameIndex;
  readonly #staged: StagedBodies;
  /** Bodies in files that nothing names any more. */
  #unnamed = new Set<BodyId>();
  readonly #keyBits: number;
  /** Names still to be looked at, and blocks of names since the last register went: once each is enough. */
  #unswept = 0;
  #unsweptBlocks = 0;

  constructor(options: StoreStateOptions) {
    this.#keyBits = options.keyBits;
    this.names = new NameIndex({
      keyOf: (name) => keyOfName(name, options.keyBits),
      isLive: (key) => this.index.isAccepted(key),
    });
    this.#staged = new StagedBodies({
      countMax: options.stagedBodiesMax,
      timeToLiveMs: options.bodies.stagingTtlMs,
      onDrop: (bodyId, { at }) => {
        if (at === BODY_IN_FILE) this.#unnamed.add(bodyId);
      },
    });
  }

  /** `at`, `bodyBytes`: where the log has the record, and the size of the body behind it. */
  apply(record: LogRecord, at: Appended, bodyBytes: number, now: MonotonicMs): void {
    this.#change(record, at, bodyBytes, now);
    if (this.#unswept === 0) return;
    const names = Math.min(this.#unswept, NAMES_SWEPT_AT_ONCE);
    this.#unsweptBlocks -= this.names.sweep(names);
    this.#unswept = this.#unsweptBlocks > 0 ? this.#unswept - names : 0;
  }

  #change(record: LogRecord, at: Appended, bodyBytes: number, now: MonotonicMs): void {
    switch (record.kind) {
      case 'promise': {
        const promised = this.index.find(record.key)?.promised ?? ZERO_BALLOT;
        this.index.setPromised(record.key, maxBallot(promised, record.ballot));
        if (record.staged !== null) this.#staged.add(record.staged, { at: at.bodyAt, size: bodyBytes }, now);
        return;
      }
      case 'accept':
        this.#accept(record, at);
        return;
      case 'move-record':
        this.index.moveRecord(record.key, record.from, at.recordAt, at.recordBytes);
        return;
      case 'move-body':
        this.#moveBody(record, at.bodyAt);
        return;
      case 'stage':
        this.#staged.add(record.bodyId, { at: at.bodyAt, size: bodyBytes }, now);
        return;
      case 'watermark':
        for (const buckets of bucketsOf(record.arc, this.#keyBits)) this.watermarks.raise(buckets, record.watermark);
        return;
      case 'release':
        for (const key of record.keys) this.#release(key);
        return;
      case 'erase':
        for (const { key, ballot } of record.entries) {
          this.#release(key);
          const bucket = bucketOfKey(key);
          this.watermarks.raise({ first: bucket, last: bucket }, ballot);
        }
        return;
      case 'adopt-layout':
        this.#discard(record.discards, now);
        this.node.adoptLayout(record.layout);
        return;
      case 'slot':
        this.node.slot = record.slot;
        return;
      case 'caught':
        this.node.setCaught(record.epoch, record.arcEnds);
        return;
      case 'promised-founder':
        this.node.promisedFounder = record.founder;
        return;
      case 'remember':
        this.node.remember(record.peer, record.boot, record.position);
        return;
      case 'abandon-layout':
        this.node.abandonLayout(record.clusterId);
        return;
      case 'ceiling':
        this.node.ceiling = record.ballot;
        return;
      case 'body-file':
        this.#unnamed.delete(record.bodyId);
        if (this.index.find(record.key)?.bodyId === record.bodyId) this.index.setBodyAt(record.key, BODY_IN_FILE);
        else this.#staged.add(record.bodyId, { at: BODY_IN_FILE, size: record.size }, now);
        return;
      default:
        assertNever(record);
    }
  }

  /** The staged bodies as they are now, oldest first: references only. */
  stagedNow(): { readonly ids: readonly BodyId[]; readonly locations: readonly BodyLocation[] } {
    return this.#staged.now();
  }

  /** A staged body of a checkpoint. */
  loadStaged(bodyId: BodyId, location: BodyLocation, now: MonotonicMs): void {
    this.#staged.add(bodyId, location, now);
  }

  /** Where the body is, staged or named by the accepted record; null when it isn't held. */
  bodyLocation(key: ObjectKey, bodyId: BodyId, now: MonotonicMs): BodyLocation | null {
    const staged = this.#staged.get(bodyId, now);
    if (staged !== null) return staged;
    const entry = this.index.find(key);
    return entry !== null && entry.bodyId === bodyId && entry.bodyAt !== 0
      ? { at: entry.bodyAt, size: entry.size }
      : null;
  }

  /** Whether the body is at that position of the log, staged or, with `key`, named by the accepted record. */
  isBodyAt(key: ObjectKey | null, bodyId: BodyId, at: number): boolean {
    if (this.#staged.locationOf(bodyId)?.at === at) return true;
    const entry = key === null ? null : this.index.find(key);
    return entry !== null && entry.bodyId === bodyId && entry.bodyAt === at;
  }

  /** The body's bytes there are corrupt or missing: it is no longer held. `key` null: it was staged. */
  forgetBody(key: ObjectKey | null, bodyId: BodyId, at: number): void {
    if (this.#staged.locationOf(bodyId)?.at === at) this.#staged.delete(bodyId);
    const entry = key === null ? null : this.index.find(key);
    if (key !== null && entry?.bodyId === bodyId && entry.bodyAt === at) this.index.setBodyAt(key, 0);
  }

  /** The same for all bodies in the log at such positions. Returns how many of them accepted records name. */
  forgetBodiesAt(isLost: (at: number) => boolean): number {
    const lost: { readonly key: ObjectKey | null; readonly bodyId: BodyId; readonly at: number }[] = [];
    for (const [bodyId, { at }] of this.#staged.entries()) {
      if (at !== BODY_IN_FILE && isLost(at)) lost.push({ key: null, bodyId, at });
    }
    const stagedCount = lost.length;
    for (let bucket = this.index.nextBucket(0); bucket < BUCKET_COUNT; bucket = this.index.nextBucket(bucket + 1)) {
      const entries = this.index.entriesOf(bucket);
      visitPlaces(entries, (_recordAt, _recordBytes, bodyAt, _bodyBytes, entryAt) => {
        if (bodyAt > BODY_IN_FILE && isLost(bodyAt)) lost.push({ ...namesOf(bucket, entries, entryAt), at: bodyAt });
      });
    }
    for (const { key, bodyId, at } of lost) this.forgetBody(key, bodyId, at);
    return lost.length - stagedCount;
  }

  /** The register has another body by now, or none. */
  isReplaced(key: ObjectKey, bodyId: BodyId): boolean {
    return this.index.find(key)?.bodyId !== bodyId;
  }

  /** Bodies in files that lost their last name since the call before. */
  takeUnnamed(): readonly BodyId[] {
    if (this.#unnamed.size === 0) return NO_BODIES;
    const unnamed = [...this.#unnamed];
    this.#unnamed = new Set();
    return unnamed;
  }

  /** Staged bodies end after their time to live. */
  dropExpired(now: MonotonicMs): void {
    this.#staged.dropExpired(now);
  }

  /** Bodies in files: each with the key whose accepted record names it, or null when it is staged. */
  bodiesInFiles(): ReadonlyMap<BodyId, ObjectKey | null> {
    const bodies = new Map<BodyId, ObjectKey | null>();
    for (const [bodyId, { at }] of this.#staged.entries()) if (at === BODY_IN_FILE) bodies.set(bodyId, null);
    for (let bucket = this.index.nextBucket(0); bucket < BUCKET_COUNT; bucket = this.index.nextBucket(bucket + 1)) {
      const entries = this.index.entriesOf(bucket);
      visitPlaces(entries, (_recordAt, _recordBytes, bodyAt, _bodyBytes, at) => {
        if (bodyAt !== BODY_IN_FILE) return;
        const { key, bodyId } = namesOf(bucket, entries, at);
        bodies.set(bodyId, key);
      });
    }
    return bodies;
  }

  head(key: ObjectKey): RegisterHead | null {
    const entry = this.index.find(key);
    return entry === null ? null : headOf(entry);
  }

  /** Of the key's bucket. */
  watermark(key: ObjectKey): Ballot {
    return this.watermarks.get(bucketOfKey(key));
  }

  /** The highest of the buckets that the arc touches. */
  watermarkOf(arc: RingArc): Ballot {
    return bucketsOf(arc, this.#keyBits)
      .map((buckets) => this.watermarks.highestOf(buckets))
      .reduce(maxBallot);
  }

  scan(arc: RingArc, after: ObjectKey | null, limit: number): ReturnType<RegisterStore['scan']> {
    const entries: ScanEntry[] = [];
    const ended = this.walk(arc, after, (key, entry) => {
      if (entries.length === limit) return 'stop';
      entries.push({ key, ...headOf(entry) });
      return 'go-on';
    });
    return { entries, isLast: ended === 'end' };
  }

  scanNames(
    prefix: string,
    from: { readonly name: string; readonly isInclusive: boolean } | null,
    limit: number,
  ): ReturnType<RegisterStore['scanNames']> {
    const entries: NamedEntry[] = [];
    const ended = this.names.walk(prefix, from, ({ name, key }) => {
      const entry = this.index.find(key);
      if (entry === null || entry.kind === 'none') return 'go-on';
      if (entries.length === limit) return 'stop';
      const { accepted, version, kind, size } = entry;
      entries.push({ name, key, accepted, version, kind, size });
      return 'go-on';
    });
    return { entries, isLast: ended === 'end' };
  }

  scanTombstones(arc: RingArc, after: ObjectKey | null, looks: number): ReturnType<RegisterStore['scanTombstones']> {
    const entries: TombstoneEntry[] = [];
    let left = looks;
    let last: ObjectKey | null = null;
    const ended = this.walk(arc, after, (key, { kind, accepted, version }) => {
      if (left-- === 0) return 'stop';
      last = key;
      if (kind === 'tombstone') entries.push({ key, accepted, version });
      return 'go-on';
    });
    return { entries, next: ended === 'end' ? null : last };
  }

  /** Whether this is still what the key has accepted. */
  isAcceptedAt(key: ObjectKey, ballot: Ballot): boolean {
    return equalBallots(this.index.find(key)?.accepted ?? ZERO_BALLOT, ballot);
  }

  /** Whether the key has a tombstone, promised and accepted at this very ballot. */
  isTombstoneAt(key: ObjectKey, ballot: Ballot): boolean {
    const entry = this.index.find(key);
    return entry?.kind === 'tombstone' && equalBallots(entry.promised, ballot) && equalBallots(entry.accepted, ballot);
  }

  /** Keys of the arc after the cursor, clockwise, until `visit` says stop. */
  walk(
    arc: RingArc,
    after: ObjectKey | null,
    visit: (key: ObjectKey, entry: IndexEntry) => 'go-on' | 'stop',
  ): 'end' | 'stopped' {
    let spans = spansOf(arc, this.#keyBits);
    if (after !== null) {
      const position = parseInt(after.slice(0, 12), 16);
      const reached = spans.findIndex(({ first, last }) => position >= first && position <= last);
      spans = spans.slice(Math.max(0, reached));
    }
    for (const [index, span] of spans.entries()) {
      if (this.index.walk(span, index === 0 ? after : null, visit) === 'stopped') return 'stopped';
    }
    return 'end';
  }

  /**
   * Digests of what is accepted in the arcs (which don't overlap): of the pages, or, with `page`, of the buckets of
   * that page.
   */
  digests(arcs: readonly RingArc[], page: number | null): Uint32Array {
    const { tree } = this.index;
    const digests = new Uint32Array((page === null ? PAGE_COUNT : PAGE_BUCKETS) * DIGEST_WORDS);
    const childOf = (bucket: number): number => (page === null ? bucket >>> 8 : bucket & 255);
    visitStretches(
      arcs.flatMap((arc) => spansOf(arc, this.#keyBits)),
      page,
      {
        page:
          page === null
            ? (number) => {
                tree.addPage(number, digests, number);
              }
            : null,
        bucket: (number) => {
          tree.addBucket(number, digests, childOf(number));
        },
        part: (span) => {
          this.index.walk(span, null, (key, { kind, accepted }) => {
            if (kind !== 'none') addDigest(digestOf(key, accepted), 0, digests, childOf(bucketOfAligned(span.first)));
            return 'go-on';
          });
        },
      },
    );
    return digests;
  }

  /** Live objects in the arcs. */
  objectsIn(arcs: readonly RingArc[]): number {
    const { tree } = this.index;
    let objects = 0;
    visitStretches(
      arcs.flatMap((arc) => spansOf(arc, this.#keyBits)),
      null,
      {
        page: (number) => {
          objects += tree.objectsInPage(number);
        },
        bucket: (number) => {
          objects += tree.objectsInBucket(number);
        },
        part: (span) => {
          this.index.walk(span, null, (_key, { kind }) => {
            if (kind === 'object') objects++;
            return 'go-on';
          });
        },
      },
    );
    return objects;
  }

  #accept(record: LogRecord & { kind: 'accept' }, at: Appended): void {
    const { key, ballot: accepted, bodyAt, record: value } = record;
    const body = value.kind === 'object' ? value.body : null;
    const before = this.index.setAccepted(key, {
      accepted,
      version: value.version,
      kind: value.kind,
      recordAt: at.recordAt,
      recordBytes: at.recordBytes,
      bodyAt: body === null ? 0 : bodyAt,
      bodyId: body?.bodyId ?? null,
      size: body?.size ?? 0,
    });
    if (!before.wasAccepted) this.names.add(record.name, key, objectKey(record.name, this.#keyBits));
    if (before.fileBodyId !== null && before.fileBodyId !== body?.bodyId) this.#unnamed.add(before.fileBodyId);
    if (body !== null && bodyAt !== 0) this.#staged.delete(body.bodyId);
  }

  #moveBody({ key, bodyId, from }: LogRecord & { kind: 'move-body' }, to: number): void {
    if (this.#staged.locationOf(bodyId)?.at === from) this.#staged.move(bodyId, to);
    const entry = key === null ? null : this.index.find(key);
    if (key !== null && entry !== null && entry.bodyId === bodyId && entry.bodyAt === from)
      this.index.setBodyAt(key, to);
  }

  #release(key: ObjectKey): void {
    this.#sweepLater(1);
    const { fileBodyId } = this.index.remove(key);
    if (fileBodyId !== null) this.#unnamed.add(fileBodyId);
  }

  #sweepLater(registers: number): void {
    this.#unswept += NAMES_SWEPT_PER_RELEASE * registers;
    this.#unsweptBlocks = this.names.blocks;
  }

  /** Registers of the arcs go, their bodies stay as a cache, watermarks go only with their whole bucket. */
  #discard(arcs: readonly RingArc[], now: MonotonicMs): void {
    const discarded: ObjectKey[] = [];
    for (const arc of arcs) {
      this.walk(arc, null, (key, entry) => {
        discarded.push(key);
        if (entry.bodyId !== null && entry.bodyAt !== 0)
          this.#staged.add(entry.bodyId, { at: entry.bodyAt, size: entry.size }, now);
        return 'go-on';
      });
    }
    for (const key of discarded) this.index.remove(key);
    this.#sweepLater(discarded.length);
    for (const buckets of wholeBucketsOf(arcs, this.#keyBits)) this.watermarks.clear(buckets);
  }
}

function headOf(entry: IndexEntry): RegisterHead {
  const { promised, accepted, version, kind, bodyId, size, recordAt, recordBytes } = entry;
  const location: RecordLocation = { position: recordAt, bytes: recordBytes };
  return { promised, accepted, version, kind, bodyId, size, recordAt: location };
}
