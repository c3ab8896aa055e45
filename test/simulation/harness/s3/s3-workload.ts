/**
 * Clients of S3: each speaks to a random entry of the ring, one operation at a time, with few keys, so that they meet.
 * Buckets without versions, with them, and with versions that are suspended half-way; and one that is deleted and made
 * again all the time. What clients may conclude is recorded for version-model.ts.
 */
import { createHash } from 'node:crypto';
import { decide, type Permit } from '../../../../src/model/access/decision.ts';
import { owner } from '../../../../src/model/access/principal.ts';
import {
  BUCKET_PREFIX,
  PARTS_PREFIX,
  PART_PREFIX,
  UPLOAD_PREFIX,
} from '../../../../src/model/documents/reserved-names.ts';
import { DhtError } from '../../../../src/common/domain/error-catalogue.ts';
import type { OpId } from '../../../../src/common/domain/ids.ts';
import type { WriteCondition } from '../../../../src/common/domain/object-operation.ts';
import type { LiveRecord } from '../../../../src/common/domain/stored-object.ts';
import { attributeOf, attributesMeta, tagsOf, tagsText } from '../../../../src/model/objects/attributes.ts';
import { listVersions, type ListedVersion, type VersionsRequest } from '../../../../src/model/objects/listing.ts';
import type { ObjectStore } from '../../../../src/model/objects/object-store.ts';
import type { ReadOutcome } from '../../../../src/model/objects/objects.ts';
import { collect, sourceOf } from '../../../../src/model/objects/parts.ts';
import { S3Error } from '../../../../src/model/objects/s3-error.ts';
import { isMarker, NULL_VERSION } from '../../../../src/model/objects/versions.ts';
import type { HistoryEntry } from '../checkers/linearizability.ts';
import { bodyOf } from '../client-body.ts';
import type { SimClock } from '../sim-clock.ts';
import { chance, pick, type SimRandom } from '../sim-random.ts';
import {
  NULL_TAG,
  type S3Condition,
  type S3Op,
  type S3Result,
  type SeenVersion,
  type Versioning,
} from './version-model.ts';

/** A node's object store as a client reaches it. */
export interface S3Entry {
  readonly name: string;
  readonly store: ObjectStore;
  /** Resolves when the node dies: the client's connection breaks. */
  readonly died: Promise<void>;
}

export interface S3WorkloadDeps {
  readonly clock: SimClock;
  readonly random: SimRandom;
  /** Empty: there is none now. */
  readonly entries: () => readonly S3Entry[];
  readonly note: (who: string, text: string) => void;
  readonly fail: (violation: string) => void;
}

export interface S3WorkloadOptions {
  readonly clients: number;
  readonly operationsPerClient: number;
  readonly thinkMsMax: number;
  readonly bodyBytes: readonly number[];
}

export type S3Entries = readonly HistoryEntry<S3Op, S3Result>[];

interface Key {
  readonly bucket: string;
  readonly key: string;
}

/** broken: no answer, or one that says nothing. */
type Attempt<T> =
  | { readonly kind: 'answer'; readonly value: T }
  | { readonly kind: 'broken' }
  | { readonly kind: 'error'; code: string };

const MOVING = 'moving';
const PAUSED = 'paused';
const KEYS: readonly Key[] = ['plain', 'kept', PAUSED, MOVING].map((bucket) => ({ bucket, key: 'a' }));
const TAG = 'op';
const USER = 'somebody';
/** Virtual milliseconds after which every node knows a bucket's new settings. */
const SETTINGS_MS = 6_000;

export class S3Workload {
  readonly counts = new Map<string, number>();
  readonly #deps: S3WorkloadDeps;
  readonly #options: S3WorkloadOptions;
  readonly #history: (HistoryEntry<S3Op, S3Result> | null)[] = [];
  #moment = 0;
  #tags = 0;
  /** Ids of versions by their tags. */
  readonly #ids = new Map<string, string>();
  readonly #versioning = new Map<string, Versioning>([
    ['plain', 'off'],
    ['kept', 'enabled'],
    [PAUSED, 'enabled'],
    [MOVING, 'off'],
  ]);

  constructor(deps: S3WorkloadDeps, options: S3WorkloadOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  history(): S3Entries {
    return this.#history.filter((entry) => entry !== null);
  }

  /** Makes the buckets; resolves when they are there. */
  async prepare(): Promise<void> {
    if (chance(this.#deps.random, 0.5)) this.#versioning.set(MOVING, 'enabled');
    for (const [bucket, versioning] of this.#versioning)
      await this.#insist(async ({ buckets }) => {
        if ((await buckets.find(bucket)) === null) await buckets.create(bucket, { owner: USER, versioning }, false);
      });
  }

  async run(): Promise<void> {
    await this.#runClients('first');
    await this.#insist(({ buckets }) => buckets.update(PAUSED, () => ({ versioning: 'suspended' })));
    this.#versioning.set(PAUSED, 'suspended');
    await this.#deps.clock.sleep(SETTINGS_MS);
    await this.#runClients('second');
  }

  /** Everything that can be seen when nobody else does anything; every version has to have its own bytes. */
  async look(): Promise<void> {
    for (const place of KEYS) {
      const number = this.#invoke('checker', place, { kind: 'look' });
      const seen = await this.#insist((store) => this.#lookAt(store, place));
      this.#returned(number, { kind: 'seen', ...seen });
    }
  }

  /** Ends the uploads that clients left. */
  async abortUploads(): Promise<void> {
    for (const { bucket } of KEYS)
      await this.#insist(async ({ uploads }) => {
        for await (const upload of uploads.all(bucket, '', '')) await uploads.discard(upload);
      });
  }

  /** Registers that no object, version or upload needs. */
  async leftovers(): Promise<readonly string[]> {
    return await this.#insist(async (store) => {
      const used = new Set<string>();
      for (const { bucket } of KEYS)
        for (const { record } of await versionsOf(store, bucket, 100)) {
          const id = attributeOf(record, 'parts');
          const list = id === null ? null : await store.parts.read(id);
          if (id === null || list === null) continue;
          used.add(PARTS_PREFIX + id);
          for (const { number, unique } of list.parts)
            used.add(`${PART_PREFIX}${id}/${String(number).padStart(5, '0')}/${unique}`);
        }
      const found: string[] = [];
      for (const prefix of [PARTS_PREFIX, PART_PREFIX, UPLOAD_PREFIX])
        found.push(...(await store.documents.names(prefix)).map((name) => prefix + name));
      return found.filter((name) => !used.has(name)).map((name) => JSON.stringify(name));
    });
  }

  async #runClients(turn: string): Promise<void> {
    const { clients, operationsPerClient, thinkMsMax } = this.#options;
    await Promise.all(
      Array.from({ length: clients }, async (_, client) => {
        for (let i = 0; i < operationsPerClient; i++) {
          const random = this.#deps.random.fork(`${turn} turn, client ${client}, operation ${i}`);
          await this.#deps.clock.sleep(random.float() * thinkMsMax);
          await this.#operation(`client ${client}`, pick(random, KEYS), random);
        }
      }),
    );
  }

  async #operation(who: string, place: Key, random: SimRandom): Promise<void> {
    const draw = random.float();
    if (place.bucket === MOVING && draw < 0.4) return await this.#moveBucket(who, place, random);
    if (draw < 0.2) return await this.#get(who, place, random);
    if (draw < 0.55) return await this.#put(who, place, random);
    if (draw < 0.7) return await this.#upload(who, place, random);
    if (draw < 0.8) return await this.#delete(who, place, random);
    if (draw < 0.9) return await this.#deleteVersion(who, place, random);
    return await this.#label(who, place, random);
  }

  async #moveBucket(who: string, place: Key, random: SimRandom): Promise<void> {
    const kind = chance(random, 0.5) ? 'create-bucket' : 'delete-bucket';
    const number = this.#invoke(who, place, { kind });
    const versioning = this.#versioning.get(MOVING) ?? 'off';
    const attempt = await this.#attempt(random, ({ buckets }) =>
      kind === 'create-bucket'
        ? buckets.create(MOVING, { owner: USER, versioning }, chance(random, 0.5))
        : buckets.delete(MOVING),
    );
    if (attempt.kind === 'answer') this.#returned(number, { kind: 'done' });
    else if (attempt.kind === 'error' && REFUSALS.has(attempt.code)) this.#returned(number, { kind: 'refused' });
    this.#count(kind, attempt);
  }

  async #get(who: string, place: Key, random: SimRandom): Promise<void> {
    const tag = chance(random, 0.4) ? this.#knownVersion(place, random) : null;
    const number = this.#invoke(who, place, { kind: 'get', tag });
    const attempt = await this.#attempt(random, ({ objects }) =>
      objects.get(permit(place), { consistency: 'linearizable', wantBody: true }, this.#idOf(tag)),
    );
    this.#count('get', attempt);
    if (attempt.kind !== 'answer' || attempt.value.kind === 'unavailable') return this.#drop(number);
    const { value } = attempt;
    if (value.kind === 'absent') return this.#returned(number, { kind: 'value', tag: null, label: null });
    this.#returned(number, { kind: 'value', tag: tagOf(value.record), label: labelOf(value.record) });
    const body = await Promise.race([this.#bytesOf(value).catch(() => null), this.#deps.clock.sleep(5_000)]);
    if (body instanceof Buffer) this.#checkBody(place, value.record, body);
  }

  async #put(who: string, place: Key, random: SimRandom): Promise<void> {
    const tag = this.#newTag();
    const versioning = this.#versioning.get(place.bucket) ?? 'off';
    const condition = this.#drawCondition(place, random);
    const number = this.#invoke(who, place, { kind: 'put', tag, versioning, condition });
    const body = bodyOf(tag, pick(random, this.#options.bodyBytes));
    const isStreamed = body.length > 100 || chance(random, 0.4);
    const identity = { opId: random.hex(16) as OpId, firstSentMs: this.#deps.clock.wallNow() };
    const fields = {
      contentType: '',
      meta: [[TAG, tag]] as const,
      condition: writeConditionOf(condition),
      ...(mayRepeat(place) && chance(random, 0.5) ? identity : { opId: null }),
    };
    let isUncertain = false;
    for (let i = 0; i < 3; i++) {
      const attempt = await this.#attempt(random, async ({ buckets, objects }) => {
        if ((await buckets.find(place.bucket)) === null) return null;
        return isStreamed
          ? await objects.putStream(permit(place), {
              ...fields,
              source: sourceOf(Buffer.from(body)),
              expectedSize: null,
              verify: () => null,
            })
          : await objects.put(permit(place), { ...fields, body: Buffer.from(body) });
      });
      this.#count('put', attempt);
      if (attempt.kind === 'answer') {
        const outcome = attempt.value;
        if (outcome?.kind === 'stored') {
          if (outcome.versionId !== undefined) this.#ids.set(tag, outcome.versionId);
          return this.#returned(number, { kind: 'done' });
        }
        if (outcome?.kind === 'precondition-failed')
          return isUncertain ? undefined : this.#returned(number, { kind: 'refused' });
        // It may have been there until it was taken back.
        if (outcome?.kind === 'not-applied' && outcome.code === 'DHT_ERR_NOT_FOUND')
          return void this.#invoke(who, place, { kind: 'delete-version', tag });
        if (outcome === null || outcome.kind === 'not-applied') return isUncertain ? undefined : this.#drop(number);
      }
      isUncertain = true;
      if (fields.opId === null) return;
      await this.#deps.clock.sleep(random.float() * 200);
    }
  }

  /** Up to two completes through different entries, and perhaps an abort, all at once. */
  async #upload(who: string, place: Key, random: SimRandom): Promise<void> {
    const tag = this.#newTag();
    const { bucket, key } = place;
    const begun = await this.#attempt(random, async ({ uploads, buckets }) => {
      if ((await buckets.find(bucket)) === null) return null;
      const upload = await uploads.begin({
        ...{ bucket, key, owner: USER, contentType: '', meta: [[TAG, tag]] },
        ...{ storageClass: null, checksum: null },
      });
      // Only one of them is chosen.
      for (const number of [1, 2]) {
        const body = bodyOf(number === 1 ? tag : 'unused', pick(random, this.#options.bodyBytes));
        const outcome = await uploads.putPart(upload, number, {
          contentType: '',
          meta: [],
          source: sourceOf(body),
          expectedSize: null,
          verify: () => null,
          metaOfBody: () => attributesMeta({ etag: createHash('md5').update(body).digest('hex') }),
        });
        if (outcome.kind !== 'stored') return null;
      }
      return upload;
    });
    this.#count('upload', begun);
    if (begun.kind !== 'answer' || begun.value === null) return;
    const { id } = begun.value;
    const versioning = this.#versioning.get(bucket) ?? 'off';
    const condition = this.#drawCondition(place, random);
    const number = this.#invoke(who, place, { kind: 'put', tag, versioning, condition });
    const wanted = [{ number: 1, etag: null, checksum: null }];
    const write = { condition: writeConditionOf(condition), isMatchWanted: false, checksum: null };
    const isAborted = chance(random, 0.3);
    const [abort, ...completes] = await Promise.all([
      isAborted ? this.#later(random, ({ uploads }) => uploads.abort(permit(place), id)) : null,
      ...Array.from({ length: mayRepeat(place) ? 1 + random.below(2) : 1 }, () =>
        this.#later(random, ({ uploads }) => uploads.complete(permit(place), id, wanted, write)),
      ),
    ]);
    for (const complete of completes) this.#count('complete', complete);
    if (abort !== null) this.#count('abort', abort);
    const done = completes.flatMap((complete) => (complete.kind === 'answer' ? [complete.value] : []));
    if (abort?.kind === 'answer') {
      if (done.length > 0) this.#deps.fail(`upload ${tag} of ${bucket}/${key} was completed and aborted`);
      return this.#drop(number);
    }
    const ids = new Set(done.map(({ versionId }) => versionId));
    if (ids.size > 1) this.#deps.fail(`upload ${tag} of ${bucket}/${key} became the versions ${[...ids].join()}`);
    const [versionId] = ids;
    if (typeof versionId === 'string') this.#ids.set(tag, versionId);
    if (done.length > 0) return this.#returned(number, { kind: 'done' });
    if (completes.every((complete) => complete.kind === 'error' && complete.code === 'PreconditionFailed'))
      this.#returned(number, { kind: 'refused' });
    else if (bucket === MOVING) this.#invoke(who, place, { kind: 'delete-version', tag });
  }

  async #delete(who: string, place: Key, random: SimRandom): Promise<void> {
    const tag = this.#newTag();
    const versioning = this.#versioning.get(place.bucket) ?? 'off';
    const known = this.#knownTag(place, random);
    const condition: S3Condition =
      known !== null && chance(random, 0.3) ? { kind: 'tag', tag: known } : { kind: 'none' };
    const number = this.#invoke(who, place, { kind: 'delete', tag, versioning, condition });
    const attempt = await this.#attempt(random, async ({ objects, buckets }) => {
      if ((await buckets.find(place.bucket)) === null) return null;
      return await objects.delete(permit(place), { condition: writeConditionOf(condition), opId: null });
    });
    this.#count('delete', attempt);
    if (attempt.kind !== 'answer') return;
    const outcome = attempt.value;
    if (outcome?.kind === 'deleted') {
      if (outcome.marker !== undefined && outcome.marker !== NULL_VERSION) this.#ids.set(tag, outcome.marker);
      this.#returned(number, { kind: 'done' });
    } else if (outcome?.kind === 'precondition-failed') this.#returned(number, { kind: 'refused' });
    else if (outcome?.kind === 'not-applied' && outcome.code === 'DHT_ERR_NOT_FOUND')
      this.#invoke(who, place, { kind: 'delete-version', tag });
    else if (outcome === null || outcome.kind === 'not-applied') this.#drop(number);
  }

  async #deleteVersion(who: string, place: Key, random: SimRandom): Promise<void> {
    const tag = this.#knownVersion(place, random);
    const id = this.#idOf(tag);
    if (tag === null || id === null) return;
    const number = this.#invoke(who, place, { kind: 'delete-version', tag });
    const attempt = await this.#attempt(random, ({ objects }) => objects.deleteVersion(permit(place), id, () => true));
    this.#count('delete version', attempt);
    if (attempt.kind === 'answer') this.#returned(number, { kind: 'done' });
  }

  async #label(who: string, place: Key, random: SimRandom): Promise<void> {
    const tag = chance(random, 0.5) ? this.#knownVersion(place, random) : null;
    const label = `label ${this.#newTag()}`;
    const number = this.#invoke(who, place, { kind: 'label', tag, label });
    const attempt = await this.#attempt(random, ({ objects }) =>
      objects.amend(permit(place), this.#idOf(tag), () => ({ tags: tagsText([['label', label]]) })),
    );
    this.#count('label', attempt);
    if (attempt.kind === 'answer') this.#returned(number, { kind: attempt.value === null ? 'refused' : 'done' });
  }

  async #lookAt(
    store: ObjectStore,
    place: Key,
  ): Promise<{ readonly hasBucket: boolean; readonly versions: readonly SeenVersion[] }> {
    const { bucket, key } = place;
    const listed = await versionsOf(store, bucket, 1 + this.#deps.random.below(3));
    const want = { consistency: 'linearizable', wantBody: true } as const;
    for (const { versionId, record, isLatest } of listed) {
      const found = await store.objects.get(permit(place), want, isLatest ? null : versionId);
      if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
      if (isMarker(record)) continue;
      if (found.kind === 'absent') this.#deps.fail(`version ${tagOf(record)} of ${bucket}/${key} is listed only`);
      else this.#checkBody(place, found.record, await this.#bytesOf(found));
    }
    return {
      hasBucket: (await store.documents.read(BUCKET_PREFIX + bucket)) !== null,
      versions: listed.map(({ record, versionId }) => ({
        tag: isMarker(record) ? this.#markerTag(versionId) : tagOf(record),
        isMarker: isMarker(record),
        label: labelOf(record),
      })),
    };
  }

  /** Null: nobody was told of it. */
  #markerTag(versionId: string): string | null {
    if (versionId === NULL_VERSION) return null;
    return [...this.#ids].find(([, id]) => id === versionId)?.[0] ?? null;
  }

  #bytesOf({ body, open, size }: Extract<ReadOutcome, { kind: 'found' }>): Promise<Buffer> {
    return body === null ? collect(open({ offset: 0, length: size })) : Promise.resolve(body);
  }

  #checkBody({ bucket, key }: Key, record: LiveRecord, body: Buffer): void {
    const tag = tagOf(record);
    if (!body.equals(bodyOf(tag, body.length)) || !this.#options.bodyBytes.includes(body.length))
      this.#deps.fail(`${bucket}/${key} was read with other bytes than ${tag} wrote`);
  }

  #drawCondition(place: Key, random: SimRandom): S3Condition {
    if (chance(random, 0.6)) return { kind: 'none' };
    const tag = this.#knownTag(place, random);
    return tag === null || chance(random, 0.5) ? { kind: 'absent' } : { kind: 'tag', tag };
  }

  /** One of the last writes of the key that were acknowledged; null: none. */
  #knownTag(place: Key, random: SimRandom): string | null {
    const tags = this.#knownTags(place);
    return tags.length === 0 ? null : pick(random, tags.slice(-3));
  }

  /** The same of those that have an id, or the one that has none. */
  #knownVersion(place: Key, random: SimRandom): string | null {
    if (chance(random, 0.2)) return NULL_TAG;
    const tags = this.#knownTags(place).filter((tag) => this.#ids.has(tag));
    return tags.length === 0 ? null : pick(random, tags.slice(-3));
  }

  #knownTags({ bucket }: Key): readonly string[] {
    return this.#history.flatMap((entry) =>
      entry?.key === bucket && (entry.op.kind === 'put' || entry.op.kind === 'delete') && entry.result?.kind === 'done'
        ? [entry.op.tag]
        : [],
    );
  }

  #idOf(tag: string | null): string | null {
    if (tag === NULL_TAG) return NULL_VERSION;
    return tag === null ? null : (this.#ids.get(tag) ?? null);
  }

  #newTag(): string {
    return `t${++this.#tags}`;
  }

  async #later<T>(random: SimRandom, run: (store: ObjectStore) => Promise<T>): Promise<Attempt<T>> {
    await this.#deps.clock.sleep(random.float() * 50);
    return await this.#attempt(random, run);
  }

  async #attempt<T>(random: SimRandom, run: (store: ObjectStore) => Promise<T>): Promise<Attempt<T>> {
    const entries = this.#deps.entries();
    if (entries.length === 0) return { kind: 'broken' };
    const entry = pick(random, entries);
    return await Promise.race([
      run(entry.store).then(
        (value) => ({ kind: 'answer', value }) as const,
        (error: unknown) => {
          if (error instanceof S3Error || error instanceof DhtError)
            return { kind: 'error', code: error.code } as const;
          throw error;
        },
      ),
      entry.died.then(() => ({ kind: 'broken' }) as const),
    ]);
  }

  /** Until it succeeds. */
  async #insist<T>(run: (store: ObjectStore) => Promise<T>): Promise<T> {
    const { clock, random } = this.#deps;
    let last = '';
    for (let i = 0; i < 100; i++) {
      const attempt = await this.#attempt(random, run);
      if (attempt.kind === 'answer') return attempt.value;
      last = attempt.kind === 'error' ? attempt.code : attempt.kind;
      await clock.sleep(1_000);
    }
    throw new Error(`it fails again and again: ${last}`);
  }

  #invoke(who: string, { bucket }: Key, op: S3Op): number {
    this.#deps.note(who, `${bucket}: ${JSON.stringify(op)}`);
    return (
      this.#history.push({ client: who, key: bucket, op, invokeAt: this.#moment++, returnAt: null, result: null }) - 1
    );
  }

  #returned(number: number, result: S3Result): void {
    const entry = this.#history[number];
    if (!entry) return;
    this.#deps.note(entry.client, `${entry.key}: ${JSON.stringify(entry.op)} -> ${JSON.stringify(result)}`);
    this.#history[number] = { ...entry, returnAt: this.#moment++, result };
  }

  /** It certainly had no effect and saw nothing. */
  #drop(number: number): void {
    this.#history[number] = null;
  }

  #count(what: string, attempt: Attempt<unknown>): void {
    const value = attempt.kind === 'answer' ? (attempt.value as { readonly kind?: string } | null | undefined) : null;
    const end = attempt.kind === 'error' ? attempt.code : (value?.kind ?? attempt.kind);
    const name = `s3 ${what} ${end}`;
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }
}

const REFUSALS: ReadonlySet<string> = new Set([
  'BucketAlreadyExists',
  'BucketAlreadyOwnedByYou',
  'BucketNotEmpty',
  'NoSuchBucket',
]);

/**
 * Of two tries of one write the first may find the bucket gone and take the object back, while the second finds the
 * next bucket of that name. Nothing guards against that.
 */
function mayRepeat({ bucket }: Key): boolean {
  return bucket !== MOVING;
}

function permit({ bucket, key }: Key): Permit {
  const request = { principal: owner(USER), action: 's3:PutObject', bucket, key, settings: null } as const;
  const decision = decide({ ...request, valuesOf: () => [] });
  if (decision.kind !== 'granted') throw new Error('an owner may do everything');
  return decision.permit;
}

function tagOf({ meta }: LiveRecord): string {
  return meta.find(([name]) => name === TAG)?.[1] ?? 'nobody';
}

function labelOf(record: LiveRecord): string | null {
  return tagsOf(record)[0]?.[1] ?? null;
}

function writeConditionOf(condition: S3Condition): WriteCondition {
  if (condition.kind !== 'tag') return condition;
  const { tag } = condition;
  return {
    kind: 'judged',
    id: tag,
    holds: (current) => current?.kind === 'object' && !isMarker(current) && tagOf(current) === tag,
  };
}

async function versionsOf(store: ObjectStore, bucket: string, limit: number): Promise<readonly ListedVersion[]> {
  const versions: ListedVersion[] = [];
  let after: VersionsRequest['after'] = null;
  do {
    const page = await listVersions(store.registers, { bucket, prefix: '', delimiter: null, limit, after });
    versions.push(...page.versions);
    after = page.next;
  } while (after !== null);
  return versions;
}
