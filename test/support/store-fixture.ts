/**
 * Two nodes that share an in-memory key-value store (`registers`) and a virtual clock, for tests that control the order
 * of operations.
 */
import type { Authorization } from '../../src/model/access/decision.ts';
import { createAdminUser } from '../../src/model/access/principal.ts';
import { assertDefined } from '../../src/common/domain/assert.ts';
import { encodeCursor } from '../../src/common/domain/list-cursor.ts';
import { ALL_RULES } from '../../src/common/domain/rules.ts';
import { encodeAttributes, type Attributes } from '../../src/model/objects/attributes.ts';
import type { BucketSettings } from '../../src/model/objects/bucket.ts';
import type { LifecycleRule } from '../../src/model/objects/lifecycle-rules.ts';
import { listVersions } from '../../src/model/objects/listing.ts';
import type { ObjectModel } from '../../src/model/objects/object-model.ts';
import { readAllBytes, bufferSource } from '../../src/model/objects/manifests.ts';
import type { CompletionResult, Upload } from '../../src/model/objects/multipart-uploads.ts';
import { NULL_VERSION } from '../../src/model/objects/versions.ts';
import { EventQueue } from '../simulation/harness/event-queue.ts';
import { SimClock } from '../simulation/harness/sim-clock.ts';
import { MemoryObjects } from './memory-objects.ts';
import { createTestObjectStore, authorizeOwner } from './object-model-factory.ts';

export const BUCKET = 'photos';
export const UNCONDITIONAL = { condition: { kind: 'none' }, opId: null } as const;
export const WRITE = { ...UNCONDITIONAL, contentType: '', meta: [] } as const;
export const LEGAL_HOLD = { 'legal-hold': 'ON' } as const;
const NO_QUORUM = { code: 'DHT_ERR_NO_QUORUM', detail: 'injected failure' } as const;

type Hook = MemoryObjects['beforeOperation'];

export class StoreFixture {
  readonly registers = new MemoryObjects();
  readonly #events = new EventQueue();
  readonly clock = new SimClock(this.#events);
  /** The node under test. */
  readonly node = createTestObjectStore(this.registers, ALL_RULES, 'node', this.clock);
  /** A second node, which the helper methods use. It has its own cache of bucket settings. */
  readonly peer = createTestObjectStore(this.registers, ALL_RULES, 'peer', this.clock);

  static async create(settings: Partial<BucketSettings> = {}): Promise<StoreFixture> {
    const fixture = new StoreFixture();
    fixture.registers.nowMs = fixture.clock.wallNow();
    await fixture.peer.buckets.create(BUCKET, { owner: 'anna', ...settings }, false);
    return fixture;
  }

  /** Advances the clock and runs the timers that become due. */
  async advance(ms: number): Promise<void> {
    const end = Promise.withResolvers<void>();
    this.clock.after(ms, end.resolve);
    await this.run(end.promise);
  }

  /** Runs timers until `work` settles. */
  async run<T>(work: Promise<T>): Promise<T> {
    let isSettled = false;
    void work.catch(() => undefined).then(() => (isSettled = true));
    for (;;) {
      await new Promise(setImmediate);
      const event = isSettled ? null : this.#events.pop();
      if (event === null) return await work;
      this.clock.advanceTo(event.atMs);
      this.registers.nowMs = this.clock.wallNow();
      event.run?.();
    }
  }

  /** Updates the bucket settings through `peer`, so `node` may still have the old settings cached. */
  configure(settings: Partial<BucketSettings>): Promise<void> {
    return this.peer.buckets.update(BUCKET, () => settings);
  }

  /** Deletes the bucket, which must be empty, and re-creates it with a different owner. */
  async recreateBucket(settings: Partial<BucketSettings> = {}): Promise<void> {
    await this.peer.buckets.delete(BUCKET);
    await this.run(this.peer.buckets.create(BUCKET, { owner: 'bob', ...settings }, false));
  }

  /** Returns an authorization issued by `node`. It becomes invalid if the bucket is deleted and re-created. */
  async authorize(key = 'a'): Promise<Authorization> {
    const request = { principal: createAdminUser('anna'), action: 's3:PutObject', conditionValues: () => [] } as const;
    return assertDefined(
      await this.node.authorizer.authorize(request, await this.node.buckets.get(BUCKET), key),
      'authorization',
    );
  }

  /** Returns the version ID. */
  async put(body: string, attributes: Attributes = {}, key = 'a'): Promise<string> {
    const write = { ...WRITE, meta: encodeAttributes(attributes), body: Buffer.from(body) };
    const outcome = await this.peer.objects.put(authorizeOwner(BUCKET, key), write);
    if (outcome.kind !== 'stored') throw new Error(`PutObject failed: ${JSON.stringify(outcome)}`);
    return outcome.versionId ?? NULL_VERSION;
  }

  /** Returns the version ID of the delete marker. */
  async delete(key = 'a'): Promise<string> {
    const outcome = await this.peer.objects.delete(authorizeOwner(BUCKET, key), UNCONDITIONAL);
    if (outcome.kind !== 'deleted') throw new Error(`DeleteObject failed: ${JSON.stringify(outcome)}`);
    return outcome.marker ?? NULL_VERSION;
  }

  async deleteVersion(versionId: string): Promise<void> {
    await this.peer.objects.deleteVersion(authorizeOwner(BUCKET, 'a'), versionId, () => true);
  }

  /** Updates a version's attributes. Returns false if it does not exist. */
  async update(versionId: string | null, attributes: Attributes): Promise<boolean> {
    return (
      (await this.peer.objects.updateAttributes(authorizeOwner(BUCKET, 'a'), versionId, () => attributes)) !== null
    );
  }

  /** Returns the body, or null if there is no such object. Rejects if a part is missing. */
  async read(versionId: string | null = null, key = 'a'): Promise<string | null> {
    const readOptions = { consistency: 'linearizable', wantBody: true } as const;
    const outcome = await this.peer.objects.get(authorizeOwner(BUCKET, key), readOptions, versionId);
    if (outcome.kind === 'unavailable') throw new Error(outcome.detail);
    return outcome.kind === 'absent'
      ? null
      : String(await readAllBytes(outcome.open({ offset: 0, length: outcome.size })));
  }

  /** Returns the body of each version ("marker" for a delete marker), sorted by key and then newest first. */
  async listVersionBodies(): Promise<(string | null)[]> {
    const request = { bucket: BUCKET, prefix: '', delimiter: null, limit: 1000, after: null };
    const { versions } = await listVersions(this.registers, request);
    return await Promise.all(versions.map(async (v) => (v.isMarker ? 'marker' : await this.read(v.versionId, v.key))));
  }

  /** Starts a multipart upload with one part. */
  async startUpload(body: string, key = 'a'): Promise<Upload> {
    const { uploads, buckets } = this.peer;
    const { createdMs: bucketMs } = await buckets.get(BUCKET);
    const settings = { owner: null, contentType: '', meta: [], storageClass: null, checksum: null };
    const upload = await uploads.create({ ...settings, bucket: BUCKET, bucketMs, key });
    await uploads.putPart(upload, 1, createStreamedWrite(body));
    return upload;
  }

  complete({ id, key }: Upload, store: ObjectModel = this.peer): Promise<CompletionResult> {
    const write = { condition: { kind: 'none' }, isIfMatch: false, checksum: null } as const;
    return store.uploads.complete(authorizeOwner(BUCKET, key), id, [{ number: 1, etag: null, checksum: null }], write);
  }

  /** Runs `action` once, just before the first matching storage operation. */
  runBefore(matches: (operation: string, name: string) => boolean, action: () => Promise<unknown>): void {
    const noopHook: Hook = () => Promise.resolve();
    this.registers.beforeOperation = async (operation, name) => {
      if (!matches(operation, name)) return;
      this.registers.beforeOperation = noopHook;
      await action();
    };
  }

  /** Makes matching reads and listings report that no quorum is available. Returns a function that ends the outage. */
  failReads(matches: (name: string) => boolean): () => void {
    const { registers } = this;
    const [get, list] = [registers.get.bind(registers), registers.list.bind(registers)];
    registers.get = async (request) => (matches(request.name) ? { kind: 'unavailable', ...NO_QUORUM } : get(request));
    registers.list = async (request) => (matches(request.prefix) ? { kind: 'failed', ...NO_QUORUM } : list(request));
    return () => void Object.assign(registers, { get, list });
  }

  /** Makes the first page of every listing empty, as happens when a listing times out while skipping tombstones. */
  timeOutFirstPages(): void {
    const list = this.registers.list.bind(this.registers);
    const cursor = encodeCursor({ kind: 'name', text: '\0' });
    this.registers.list = async (request) =>
      request.cursor === null
        ? { kind: 'page', objects: [], commonPrefixes: [], cursor }
        : await list(request.cursor === cursor ? { ...request, cursor: null } : request);
  }
}

export interface Race {
  readonly fixture: StoreFixture;
  readonly work: () => Promise<unknown>;
  /** Runs to completion between two storage operations of `work`. */
  readonly concurrent: () => Promise<unknown>;
  readonly check: () => Promise<void>;
}

/** Runs the race once for each storage operation that `work` makes, running `concurrent` just before that operation. */
export async function forEachInterleaving(setUp: () => Promise<Race>): Promise<void> {
  for (let step = 0; ; step++) {
    const { fixture, work, concurrent, check } = await setUp();
    let steps = 0;
    let interleaved: Promise<unknown> | null = null;
    fixture.runBefore(
      () => steps++ === step,
      () => (interleaved = concurrent()),
    );
    await work();
    if (steps === 0) throw new Error('The work performed no register operation.');
    if (steps <= step) return;
    // Await `concurrent` again to surface its errors, which a background task may have swallowed.
    await Promise.resolve(interleaved);
    await check();
  }
}

/** Returns the fields of a streamed write. */
export function createStreamedWrite(body: string) {
  return { ...WRITE, source: bufferSource(Buffer.from(body)), expectedSize: null, verify: () => null };
}

/** Returns an enabled rule that matches every object and has only the given actions. */
export function buildLifecycleRule(fields: Partial<LifecycleRule>): LifecycleRule {
  const filter = { prefix: '', tags: [], sizeAbove: null, sizeBelow: null, form: 'filter' } as const;
  return {
    id: 'rule',
    isEnabled: true,
    expiration: null,
    noncurrent: null,
    abortUploadsDays: null,
    ...filter,
    ...fields,
  };
}
