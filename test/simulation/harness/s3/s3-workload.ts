/**
 * Simulated S3 clients. Each client sends sequential operations to random nodes, using few keys to force contention.
 * There are four buckets: one unversioned, one versioned, one whose versioning is suspended halfway through, and one
 * that is repeatedly deleted and recreated. The history is checked against version-model.ts.
 */
import { createHash } from 'node:crypto';
import { decide, type Authorization } from '../../../../src/model/access/decision.ts';
import { createAdminUser } from '../../../../src/model/access/principal.ts';
import {
  BUCKET_PREFIX,
  MANIFEST_PREFIX,
  PART_PREFIX,
  UPLOAD_PREFIX,
} from '../../../../src/model/documents/reserved-names.ts';
import { DhtError } from '../../../../src/common/domain/error-catalog.ts';
import type { OpId } from '../../../../src/common/domain/ids.ts';
import type { WriteCondition } from '../../../../src/common/domain/object-operation.ts';
import type { LiveRecord } from '../../../../src/common/domain/stored-object.ts';
import { getAttribute, encodeAttributes, getTags, encodeTags } from '../../../../src/model/objects/attributes.ts';
import { listVersions, type ListedVersion, type VersionsRequest } from '../../../../src/model/objects/listing.ts';
import type { ObjectModel } from '../../../../src/model/objects/object-model.ts';
import type { ReadOutcome } from '../../../../src/model/objects/objects.ts';
import { readAllBytes, bufferSource } from '../../../../src/model/objects/manifests.ts';
import { S3Error } from '../../../../src/model/objects/s3-error.ts';
import { isDeleteMarker, NULL_VERSION } from '../../../../src/model/objects/versions.ts';
import type { HistoryEntry } from '../checkers/linearizability.ts';
import { generateBody } from '../client-body.ts';
import type { SimClock } from '../sim-clock.ts';
import { chance, pick, type SimRandom } from '../sim-random.ts';
import {
  NULL_VERSION_WRITE_ID,
  type S3Condition,
  type S3Op,
  type S3Result,
  type ObservedVersion,
  type Versioning,
} from './version-model.ts';

/** A node's object store, as seen by a client. */
export interface S3Endpoint {
  readonly name: string;
  readonly store: ObjectModel;
  /** Resolves when the node dies, which breaks the client's connection. */
  readonly exited: Promise<void>;
}

export interface S3WorkloadDeps {
  readonly clock: SimClock;
  readonly random: SimRandom;
  /** Returns the nodes currently available, possibly none. */
  readonly endpoints: () => readonly S3Endpoint[];
  readonly note: (client: string, text: string) => void;
  readonly fail: (violation: string) => void;
}

export interface S3WorkloadOptions {
  readonly clients: number;
  readonly operationsPerClient: number;
  readonly thinkMsMax: number;
  readonly bodyBytes: readonly number[];
}

export type S3History = readonly HistoryEntry<S3Op, S3Result>[];

interface ObjectRef {
  readonly bucket: string;
  readonly key: string;
}

/** `disconnected` means that no response was received. */
type Attempt<T> =
  | { readonly kind: 'response'; readonly value: T }
  | { readonly kind: 'disconnected' }
  | { readonly kind: 'error'; code: string };

const RECREATED_BUCKET = 'moving';
const SUSPENDED_BUCKET = 'paused';
const KEYS: readonly ObjectRef[] = ['plain', 'kept', SUSPENDED_BUCKET, RECREATED_BUCKET].map((bucket) => ({
  bucket,
  key: 'a',
}));
const WRITE_ID_METADATA_KEY = 'op';
const USER = 'alice';
/** Virtual milliseconds until new bucket settings have reached every node. */
const SETTINGS_PROPAGATION_MS = 6_000;

export class S3Workload {
  readonly counts = new Map<string, number>();
  readonly #deps: S3WorkloadDeps;
  readonly #options: S3WorkloadOptions;
  readonly #history: (HistoryEntry<S3Op, S3Result> | null)[] = [];
  #logicalTime = 0;
  #writeCount = 0;
  /** Version IDs by write ID. */
  readonly #versionIds = new Map<string, string>();
  readonly #versioning = new Map<string, Versioning>([
    ['plain', 'off'],
    ['kept', 'enabled'],
    [SUSPENDED_BUCKET, 'enabled'],
    [RECREATED_BUCKET, 'off'],
  ]);

  constructor(deps: S3WorkloadDeps, options: S3WorkloadOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  history(): S3History {
    return this.#history.filter((entry) => entry !== null);
  }

  async prepare(): Promise<void> {
    if (chance(this.#deps.random, 0.5)) this.#versioning.set(RECREATED_BUCKET, 'enabled');
    for (const [bucket, versioning] of this.#versioning)
      await this.#retry(async ({ buckets }) => {
        if ((await buckets.find(bucket)) === null) await buckets.create(bucket, { owner: USER, versioning }, false);
      });
  }

  async run(): Promise<void> {
    await this.#runClients('first');
    await this.#retry(({ buckets }) => buckets.update(SUSPENDED_BUCKET, () => ({ versioning: 'suspended' })));
    this.#versioning.set(SUSPENDED_BUCKET, 'suspended');
    await this.#deps.clock.sleep(SETTINGS_PROPAGATION_MS);
    await this.#runClients('second');
  }

  /** Records the full state of each key and verifies every version's body. Requires that no client is active. */
  async inspectAll(): Promise<void> {
    for (const target of KEYS) {
      const entryId = this.#invoke('checker', target, { kind: 'inspect' });
      const snapshot = await this.#retry((store) => this.#inspect(store, target));
      this.#recordResult(entryId, { kind: 'observed', ...snapshot });
    }
  }

  async abortUploads(): Promise<void> {
    for (const { bucket } of KEYS)
      await this.#retry(async ({ uploads }) => {
        for await (const upload of uploads.list(bucket, '', '')) await uploads.discard(upload);
      });
  }

  /** Returns the internal keys (parts, manifests, uploads) that no object, version or multipart upload references. */
  async findOrphans(): Promise<readonly string[]> {
    return await this.#retry(async (store) => {
      const referenced = new Set<string>();
      for (const { bucket } of KEYS)
        for (const { record } of await listAllVersions(store, bucket, 100)) {
          const id = getAttribute(record, 'parts');
          const list = id === null ? null : await store.manifests.read(id);
          if (id === null || list === null) continue;
          referenced.add(MANIFEST_PREFIX + id);
          for (const { number, unique } of list.parts)
            referenced.add(`${PART_PREFIX}${id}/${String(number).padStart(5, '0')}/${unique}`);
        }
      const names: string[] = [];
      for (const prefix of [MANIFEST_PREFIX, PART_PREFIX, UPLOAD_PREFIX])
        names.push(...(await store.documents.listNames(prefix)).map((name) => prefix + name));
      return names.filter((name) => !referenced.has(name)).map((name) => JSON.stringify(name));
    });
  }

  async #runClients(phase: string): Promise<void> {
    const { clients, operationsPerClient, thinkMsMax } = this.#options;
    await Promise.all(
      Array.from({ length: clients }, async (_, client) => {
        for (let i = 0; i < operationsPerClient; i++) {
          const random = this.#deps.random.fork(`${phase} turn, client ${client}, operation ${i}`);
          await this.#deps.clock.sleep(random.float() * thinkMsMax);
          await this.#runRandomOperation(`client ${client}`, pick(random, KEYS), random);
        }
      }),
    );
  }

  async #runRandomOperation(client: string, target: ObjectRef, random: SimRandom): Promise<void> {
    const roll = random.float();
    if (target.bucket === RECREATED_BUCKET && roll < 0.4)
      return await this.#createOrDeleteBucket(client, target, random);
    if (roll < 0.2) return await this.#get(client, target, random);
    if (roll < 0.55) return await this.#put(client, target, random);
    if (roll < 0.7) return await this.#upload(client, target, random);
    if (roll < 0.8) return await this.#delete(client, target, random);
    if (roll < 0.9) return await this.#deleteVersion(client, target, random);
    return await this.#putTagging(client, target, random);
  }

  async #createOrDeleteBucket(client: string, target: ObjectRef, random: SimRandom): Promise<void> {
    const kind = chance(random, 0.5) ? 'create-bucket' : 'delete-bucket';
    const entryId = this.#invoke(client, target, { kind });
    const versioning = this.#versioning.get(RECREATED_BUCKET) ?? 'off';
    const attempt = await this.#attempt(random, ({ buckets }) =>
      kind === 'create-bucket'
        ? buckets.create(RECREATED_BUCKET, { owner: USER, versioning }, chance(random, 0.5))
        : buckets.delete(RECREATED_BUCKET),
    );
    if (attempt.kind === 'response') this.#recordResult(entryId, { kind: 'done' });
    else if (attempt.kind === 'error' && REJECTION_CODES.has(attempt.code))
      this.#recordResult(entryId, { kind: 'rejected' });
    this.#count(kind, attempt);
  }

  async #get(client: string, target: ObjectRef, random: SimRandom): Promise<void> {
    const writeId = chance(random, 0.4) ? this.#pickVersion(target, random) : null;
    const entryId = this.#invoke(client, target, { kind: 'get', writeId });
    const attempt = await this.#attempt(random, ({ objects }) =>
      objects.get(authorize(target), { consistency: 'linearizable', wantBody: true }, this.#getVersionId(writeId)),
    );
    this.#count('get', attempt);
    if (attempt.kind !== 'response' || attempt.value.kind === 'unavailable') return this.#dropFromHistory(entryId);
    const { value } = attempt;
    if (value.kind === 'absent') return this.#recordResult(entryId, { kind: 'value', writeId: null, objectTag: null });
    this.#recordResult(entryId, {
      kind: 'value',
      writeId: getWriteId(value.record),
      objectTag: getObjectTag(value.record),
    });
    const body = await Promise.race([this.#readBody(value).catch(() => null), this.#deps.clock.sleep(5_000)]);
    if (body instanceof Buffer) this.#checkBody(target, value.record, body);
  }

  async #put(client: string, target: ObjectRef, random: SimRandom): Promise<void> {
    const writeId = this.#newWriteId();
    const versioning = this.#versioning.get(target.bucket) ?? 'off';
    const condition = this.#pickCondition(target, random);
    const entryId = this.#invoke(client, target, { kind: 'put', writeId, versioning, condition });
    const body = generateBody(writeId, pick(random, this.#options.bodyBytes));
    const isStreamed = body.length > 100 || chance(random, 0.4);
    const identity = { opId: random.hex(16) as OpId, firstSentMs: this.#deps.clock.wallNow() };
    const fields = {
      contentType: '',
      meta: [[WRITE_ID_METADATA_KEY, writeId]] as const,
      condition: toWriteCondition(condition),
      ...(canRetry(target) && chance(random, 0.5) ? identity : { opId: null }),
    };
    let isUncertain = false;
    for (let i = 0; i < 3; i++) {
      const attempt = await this.#attempt(random, async ({ buckets, objects }) => {
        if ((await buckets.find(target.bucket)) === null) return null;
        return isStreamed
          ? await objects.putStream(authorize(target), {
              ...fields,
              source: bufferSource(Buffer.from(body)),
              expectedSize: null,
              verify: () => null,
            })
          : await objects.put(authorize(target), { ...fields, body: Buffer.from(body) });
      });
      this.#count('put', attempt);
      if (attempt.kind === 'response') {
        const outcome = attempt.value;
        if (outcome?.kind === 'stored') {
          if (outcome.versionId !== undefined) this.#versionIds.set(writeId, outcome.versionId);
          return this.#recordResult(entryId, { kind: 'done' });
        }
        if (outcome?.kind === 'precondition-failed')
          return isUncertain ? undefined : this.#recordResult(entryId, { kind: 'rejected' });
        // The bucket was deleted and the write was rolled back, but a reader may have seen the version first.
        if (outcome?.kind === 'not-applied' && outcome.code === 'DHT_ERR_NOT_FOUND')
          return void this.#invoke(client, target, { kind: 'delete-version', writeId });
        if (outcome === null || outcome.kind === 'not-applied')
          return isUncertain ? undefined : this.#dropFromHistory(entryId);
      }
      isUncertain = true;
      if (fields.opId === null) return;
      await this.#deps.clock.sleep(random.float() * 200);
    }
  }

  /** Runs a multipart upload, then races up to two completions and an optional abort through random nodes. */
  async #upload(client: string, target: ObjectRef, random: SimRandom): Promise<void> {
    const writeId = this.#newWriteId();
    const { bucket, key } = target;
    const initiation = await this.#attempt(random, async ({ uploads, buckets }) => {
      if ((await buckets.find(bucket)) === null) return null;
      const upload = await uploads.create({
        ...{ bucket, key, owner: USER, contentType: '', meta: [[WRITE_ID_METADATA_KEY, writeId]] },
        ...{ storageClass: null, checksum: null },
      });
      // Only part 1 is included in the completed object.
      for (const number of [1, 2]) {
        const body = generateBody(number === 1 ? writeId : 'unused', pick(random, this.#options.bodyBytes));
        const outcome = await uploads.putPart(upload, number, {
          contentType: '',
          meta: [],
          source: bufferSource(body),
          expectedSize: null,
          verify: () => null,
          deriveMeta: () => encodeAttributes({ etag: createHash('md5').update(body).digest('hex') }),
        });
        if (outcome.kind !== 'stored') return null;
      }
      return upload;
    });
    this.#count('upload', initiation);
    if (initiation.kind !== 'response' || initiation.value === null) return;
    const { id } = initiation.value;
    const versioning = this.#versioning.get(bucket) ?? 'off';
    const condition = this.#pickCondition(target, random);
    const entryId = this.#invoke(client, target, { kind: 'put', writeId, versioning, condition });
    const parts = [{ number: 1, etag: null, checksum: null }];
    const write = { condition: toWriteCondition(condition), isIfMatch: false, checksum: null };
    const isAborted = chance(random, 0.3);
    const [abort, ...completions] = await Promise.all([
      isAborted ? this.#attemptAfterDelay(random, ({ uploads }) => uploads.abort(authorize(target), id)) : null,
      ...Array.from({ length: canRetry(target) ? 1 + random.intBelow(2) : 1 }, () =>
        this.#attemptAfterDelay(random, ({ uploads }) => uploads.complete(authorize(target), id, parts, write)),
      ),
    ]);
    for (const complete of completions) this.#count('complete', complete);
    if (abort !== null) this.#count('abort', abort);
    const successes = completions.flatMap((complete) => (complete.kind === 'response' ? [complete.value] : []));
    if (abort?.kind === 'response') {
      if (successes.length > 0) this.#deps.fail(`upload ${writeId} of ${bucket}/${key} was both completed and aborted`);
      return this.#dropFromHistory(entryId);
    }
    const ids = new Set(successes.map(({ versionId }) => versionId));
    if (ids.size > 1)
      this.#deps.fail(`upload ${writeId} of ${bucket}/${key} created multiple versions: ${[...ids].join()}`);
    const [versionId] = ids;
    if (typeof versionId === 'string') this.#versionIds.set(writeId, versionId);
    if (successes.length > 0) return this.#recordResult(entryId, { kind: 'done' });
    if (completions.every((complete) => complete.kind === 'error' && complete.code === 'PreconditionFailed'))
      this.#recordResult(entryId, { kind: 'rejected' });
    else if (bucket === RECREATED_BUCKET) this.#invoke(client, target, { kind: 'delete-version', writeId });
  }

  async #delete(client: string, target: ObjectRef, random: SimRandom): Promise<void> {
    const writeId = this.#newWriteId();
    const versioning = this.#versioning.get(target.bucket) ?? 'off';
    const existing = this.#pickWriteId(target, random);
    const condition: S3Condition =
      existing !== null && chance(random, 0.3) ? { kind: 'if-match', writeId: existing } : { kind: 'none' };
    const entryId = this.#invoke(client, target, { kind: 'delete', writeId, versioning, condition });
    const attempt = await this.#attempt(random, async ({ objects, buckets }) => {
      if ((await buckets.find(target.bucket)) === null) return null;
      return await objects.delete(authorize(target), { condition: toWriteCondition(condition), opId: null });
    });
    this.#count('delete', attempt);
    if (attempt.kind !== 'response') return;
    const outcome = attempt.value;
    if (outcome?.kind === 'deleted') {
      if (outcome.marker !== undefined && outcome.marker !== NULL_VERSION)
        this.#versionIds.set(writeId, outcome.marker);
      this.#recordResult(entryId, { kind: 'done' });
    } else if (outcome?.kind === 'precondition-failed') this.#recordResult(entryId, { kind: 'rejected' });
    else if (outcome?.kind === 'not-applied' && outcome.code === 'DHT_ERR_NOT_FOUND')
      this.#invoke(client, target, { kind: 'delete-version', writeId });
    else if (outcome === null || outcome.kind === 'not-applied') this.#dropFromHistory(entryId);
  }

  async #deleteVersion(client: string, target: ObjectRef, random: SimRandom): Promise<void> {
    const writeId = this.#pickVersion(target, random);
    const id = this.#getVersionId(writeId);
    if (writeId === null || id === null) return;
    const entryId = this.#invoke(client, target, { kind: 'delete-version', writeId });
    const attempt = await this.#attempt(random, ({ objects }) =>
      objects.deleteVersion(authorize(target), id, () => true),
    );
    this.#count('delete version', attempt);
    if (attempt.kind === 'response') this.#recordResult(entryId, { kind: 'done' });
  }

  async #putTagging(client: string, target: ObjectRef, random: SimRandom): Promise<void> {
    const writeId = chance(random, 0.5) ? this.#pickVersion(target, random) : null;
    const objectTag = `label ${this.#newWriteId()}`;
    const entryId = this.#invoke(client, target, { kind: 'put-tagging', writeId, objectTag });
    const attempt = await this.#attempt(random, ({ objects }) =>
      objects.updateAttributes(authorize(target), this.#getVersionId(writeId), () => ({
        tags: encodeTags([['label', objectTag]]),
      })),
    );
    this.#count('put-tagging', attempt);
    if (attempt.kind === 'response')
      this.#recordResult(entryId, { kind: attempt.value === null ? 'rejected' : 'done' });
  }

  async #inspect(
    store: ObjectModel,
    target: ObjectRef,
  ): Promise<{ readonly hasBucket: boolean; readonly versions: readonly ObservedVersion[] }> {
    const { bucket, key } = target;
    const listed = await listAllVersions(store, bucket, 1 + this.#deps.random.intBelow(3));
    const readOptions = { consistency: 'linearizable', wantBody: true } as const;
    for (const { versionId, record, isLatest } of listed) {
      const found = await store.objects.get(authorize(target), readOptions, isLatest ? null : versionId);
      if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
      if (isDeleteMarker(record)) continue;
      if (found.kind === 'absent')
        this.#deps.fail(`version ${getWriteId(record)} of ${bucket}/${key} is listed but not readable`);
      else this.#checkBody(target, found.record, await this.#readBody(found));
    }
    return {
      hasBucket: (await store.documents.read(BUCKET_PREFIX + bucket)) !== null,
      versions: listed.map(({ record, versionId }) => ({
        writeId: isDeleteMarker(record) ? this.#findDeleteMarkerWriteId(versionId) : getWriteId(record),
        isMarker: isDeleteMarker(record),
        objectTag: getObjectTag(record),
      })),
    };
  }

  /** Returns null if no client received this delete marker's version ID. */
  #findDeleteMarkerWriteId(versionId: string): string | null {
    if (versionId === NULL_VERSION) return null;
    return [...this.#versionIds].find(([, id]) => id === versionId)?.[0] ?? null;
  }

  #readBody({ body, open, size }: Extract<ReadOutcome, { kind: 'found' }>): Promise<Buffer> {
    return body === null ? readAllBytes(open({ offset: 0, length: size })) : Promise.resolve(body);
  }

  #checkBody({ bucket, key }: ObjectRef, record: LiveRecord, body: Buffer): void {
    const writeId = getWriteId(record);
    if (!body.equals(generateBody(writeId, body.length)) || !this.#options.bodyBytes.includes(body.length))
      this.#deps.fail(`${bucket}/${key} returned different bytes than ${writeId} wrote`);
  }

  #pickCondition(target: ObjectRef, random: SimRandom): S3Condition {
    if (chance(random, 0.6)) return { kind: 'none' };
    const writeId = this.#pickWriteId(target, random);
    return writeId === null || chance(random, 0.5) ? { kind: 'absent' } : { kind: 'if-match', writeId };
  }

  /** Picks the ID of a recent acknowledged write to the key, or null if there is none. */
  #pickWriteId(target: ObjectRef, random: SimRandom): string | null {
    const writeIds = this.#listAcknowledgedWriteIds(target);
    return writeIds.length === 0 ? null : pick(random, writeIds.slice(-3));
  }

  /** Picks the ID of a recent write that has a version ID, or the ID that stands for the null version. */
  #pickVersion(target: ObjectRef, random: SimRandom): string | null {
    if (chance(random, 0.2)) return NULL_VERSION_WRITE_ID;
    const writeIds = this.#listAcknowledgedWriteIds(target).filter((writeId) => this.#versionIds.has(writeId));
    return writeIds.length === 0 ? null : pick(random, writeIds.slice(-3));
  }

  #listAcknowledgedWriteIds({ bucket }: ObjectRef): readonly string[] {
    return this.#history.flatMap((entry) =>
      entry?.key === bucket && (entry.op.kind === 'put' || entry.op.kind === 'delete') && entry.result?.kind === 'done'
        ? [entry.op.writeId]
        : [],
    );
  }

  #getVersionId(writeId: string | null): string | null {
    if (writeId === NULL_VERSION_WRITE_ID) return NULL_VERSION;
    return writeId === null ? null : (this.#versionIds.get(writeId) ?? null);
  }

  #newWriteId(): string {
    return `t${++this.#writeCount}`;
  }

  async #attemptAfterDelay<T>(random: SimRandom, run: (store: ObjectModel) => Promise<T>): Promise<Attempt<T>> {
    await this.#deps.clock.sleep(random.float() * 50);
    return await this.#attempt(random, run);
  }

  async #attempt<T>(random: SimRandom, run: (store: ObjectModel) => Promise<T>): Promise<Attempt<T>> {
    const endpoints = this.#deps.endpoints();
    if (endpoints.length === 0) return { kind: 'disconnected' };
    const endpoint = pick(random, endpoints);
    return await Promise.race([
      run(endpoint.store).then(
        (value) => ({ kind: 'response', value }) as const,
        (error: unknown) => {
          if (error instanceof S3Error || error instanceof DhtError)
            return { kind: 'error', code: error.code } as const;
          throw error;
        },
      ),
      endpoint.exited.then(() => ({ kind: 'disconnected' }) as const),
    ]);
  }

  async #retry<T>(run: (store: ObjectModel) => Promise<T>): Promise<T> {
    const { clock, random } = this.#deps;
    let last = '';
    for (let i = 0; i < 100; i++) {
      const attempt = await this.#attempt(random, run);
      if (attempt.kind === 'response') return attempt.value;
      last = attempt.kind === 'error' ? attempt.code : attempt.kind;
      await clock.sleep(1_000);
    }
    throw new Error(`retries exhausted: ${last}`);
  }

  #invoke(client: string, { bucket }: ObjectRef, op: S3Op): number {
    this.#deps.note(client, `${bucket}: ${JSON.stringify(op)}`);
    return (
      this.#history.push({ client, key: bucket, op, invokeAt: this.#logicalTime++, returnAt: null, result: null }) - 1
    );
  }

  #recordResult(entryId: number, result: S3Result): void {
    const entry = this.#history[entryId];
    if (!entry) return;
    this.#deps.note(entry.client, `${entry.key}: ${JSON.stringify(entry.op)} -> ${JSON.stringify(result)}`);
    this.#history[entryId] = { ...entry, returnAt: this.#logicalTime++, result };
  }

  /** Removes an operation that definitely had no effect and observed nothing. */
  #dropFromHistory(entryId: number): void {
    this.#history[entryId] = null;
  }

  #count(operation: string, attempt: Attempt<unknown>): void {
    const value = attempt.kind === 'response' ? (attempt.value as { readonly kind?: string } | null | undefined) : null;
    const outcome = attempt.kind === 'error' ? attempt.code : (value?.kind ?? attempt.kind);
    const name = `s3 ${operation} ${outcome}`;
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }
}

const REJECTION_CODES: ReadonlySet<string> = new Set([
  'BucketAlreadyExists',
  'BucketAlreadyOwnedByYou',
  'BucketNotEmpty',
  'NoSuchBucket',
]);

/**
 * Retries are unsafe in the recreated bucket: the first attempt may find the bucket deleted and roll back the object,
 * while the second attempt finds a new bucket of the same name. The store does not guard against this race.
 */
function canRetry({ bucket }: ObjectRef): boolean {
  return bucket !== RECREATED_BUCKET;
}

function authorize({ bucket, key }: ObjectRef): Authorization {
  const request = { principal: createAdminUser(USER), action: 's3:PutObject', bucket, key, settings: null } as const;
  const decision = decide({ ...request, conditionValues: () => [] });
  if (decision.kind !== 'granted') throw new Error('the bucket owner must be authorized');
  return decision.authorization;
}

function getWriteId({ meta }: LiveRecord): string {
  return meta.find(([name]) => name === WRITE_ID_METADATA_KEY)?.[1] ?? 'untagged';
}

function getObjectTag(record: LiveRecord): string | null {
  return getTags(record)[0]?.[1] ?? null;
}

function toWriteCondition(condition: S3Condition): WriteCondition {
  if (condition.kind !== 'if-match') return condition;
  const { writeId } = condition;
  return {
    kind: 'predicate',
    id: writeId,
    holds: (current) => current?.kind === 'object' && !isDeleteMarker(current) && getWriteId(current) === writeId,
  };
}

async function listAllVersions(store: ObjectModel, bucket: string, limit: number): Promise<readonly ListedVersion[]> {
  const versions: ListedVersion[] = [];
  let after: VersionsRequest['after'] = null;
  do {
    const page = await listVersions(store.registers, { bucket, prefix: '', delimiter: null, limit, after });
    versions.push(...page.versions);
    after = page.next;
  } while (after !== null);
  return versions;
}
