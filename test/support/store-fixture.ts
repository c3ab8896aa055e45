/**
 * Two nodes that share an in-memory key-value store (`registers`) and a virtual clock, for tests that control the order
 * of operations.
 */
import type { Authorization } from '../../src/iam/access/decision.ts';
import { createAdminUser } from '../../src/iam/access/principal.ts';
import { assertDefined } from '../../src/common/domain/errors/assert.ts';
import { encodeCursor } from '../../src/common/domain/registers/list-cursor.ts';
import type { BucketSettings } from '../../src/model/buckets/bucket.ts';
import type { LifecycleRule } from '../../src/model/buckets/lifecycle-rules.ts';
import type { PutObjectInput } from '../../src/model/objects/objects.ts';
import { NO_PROTECTION, type ObjectProtection, type ObjectVersion } from '../../src/model/records/object-version.ts';
import type { ObjectModel } from '../../src/model/object-model.ts';
import { readAllBytes } from '../../src/model/uploads/upload-data.ts';
import type { Upload } from '../../src/model/uploads/upload-records.ts';
import { EventQueue } from '../simulation/harness/event-queue.ts';
import { SimClock } from '../simulation/harness/sim-clock.ts';
import { MemoryObjects } from './memory-objects.ts';
import { authorizeBuiltIn, createTestObjectStore, authorizeOwner } from './object-model-factory.ts';

export const BUCKET = 'photos';
export const LEGAL_HOLD = { legalHold: 'ON' } as const;
/** An unencrypted object without metadata, owner or lock. */
export const PLAIN_OBJECT = {
  metadata: { contentType: '', user: [], headers: {} },
  protection: NO_PROTECTION,
  encryption: null,
} as const;
const NO_QUORUM = { code: 'DHT_ERR_NO_QUORUM', detail: 'injected failure' } as const;

type Hook = MemoryObjects['beforeOperation'];

export class StoreFixture {
  readonly registers = new MemoryObjects();
  readonly #events = new EventQueue();
  readonly clock = new SimClock(this.#events);
  /** The node under test. */
  readonly node = createTestObjectStore(this.registers, 'node', this.clock);
  /** A second node, which the helper methods use. It has its own cache of bucket settings. */
  readonly peer = createTestObjectStore(this.registers, 'peer', this.clock);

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

  /** Returns an authorization issued by `store`. It becomes invalid if the bucket is deleted and re-created. */
  async authorize(key: string | null = 'a', store = this.node): Promise<Authorization> {
    const request = { principal: createAdminUser('anna'), action: 's3:PutObject', conditionValues: () => [] } as const;
    return assertDefined(
      await store.authorizer.authorize(request, await store.buckets.get(BUCKET), key),
      'authorization',
    );
  }

  /** Authorizes a /v1 write as release 0.3.0 did, which used the built-in bucket if the name's bucket was missing. */
  async authorizeName(name = `${BUCKET}/a`): Promise<Authorization> {
    const request = { principal: createAdminUser('anna'), action: 's3:PutObject', conditionValues: () => [] } as const;
    if ((await this.peer.buckets.find(name.split('/')[0] ?? '')) === null) return authorizeBuiltIn(name);
    return assertDefined(await this.peer.authorizer.authorizeName(request, name), 'authorization');
  }

  /** Returns the version ID. */
  async put(body: string, protection: Partial<ObjectProtection> = {}, key = 'a'): Promise<string> {
    return (await this.peer.objects.put(authorizeOwner(BUCKET, key), buildPut(body, protection))).version.id;
  }

  /** Returns the version ID of the delete marker, or "null" if the bucket is not versioned. */
  async delete(key = 'a'): Promise<string> {
    return (await this.peer.objects.delete(authorizeOwner(BUCKET, key), {})).marker?.id ?? 'null';
  }

  async deleteVersion(versionId: string, key = 'a'): Promise<void> {
    await this.peer.objects.deleteVersion(authorizeOwner(BUCKET, key), versionId, { bypassesGovernance: false });
  }

  /** Changes a version's tags, ACL or lock. Returns false if it does not exist. */
  async update(versionId: string | null, protection: Partial<ObjectProtection>, key = 'a'): Promise<boolean> {
    const update = { event: 'ObjectTagging:Put', change: () => protection } as const;
    return (await this.peer.objects.updateProtection(authorizeOwner(BUCKET, key), versionId, update)) !== null;
  }

  /** Returns the body, or null if there is no such object. Rejects if a part is missing. */
  async read(versionId: string | null = null, key = 'a'): Promise<string | null> {
    const options = { wantBody: true, versionId, customerKey: null } as const;
    const found = await this.peer.reader.get(await this.authorize(key, this.peer), options);
    if (found.kind === 'absent') return null;
    return String(await readAllBytes(found.open({ offset: 0, length: found.version.content.size })));
  }

  /** Returns the body of each version ("marker" for a delete marker), sorted by key and then newest first. */
  async listVersionBodies(): Promise<(string | null)[]> {
    const request = { prefix: '', delimiter: null, limit: 1000, after: null };
    const { versions } = await this.peer.listings.listVersions(await this.authorize(null, this.peer), request);
    return await Promise.all(
      versions.map(async ({ key, version }) =>
        version.kind === 'object' ? await this.read(version.id, key) : 'marker',
      ),
    );
  }

  /** Starts a multipart upload with one part. */
  async startUpload(body: string, key = 'a'): Promise<Upload> {
    const { uploads } = this.peer;
    const upload = await uploads.create(authorizeOwner(BUCKET, key), {
      ...PLAIN_OBJECT,
      owner: 'anna',
      checksum: null,
    });
    await uploads.putPart(upload, 1, { body: { data: Buffer.from(body), checksumAlgorithm: null }, customerKey: null });
    return upload;
  }

  /** Completes an upload with its first part. */
  complete({ id, key }: Upload, store: ObjectModel = this.peer): Promise<ObjectVersion> {
    const parts = [{ number: 1, etag: null, checksum: null }];
    return store.uploads.complete(authorizeOwner(BUCKET, key), id, { parts });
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

export function buildPut(body: string | Buffer, protection: Partial<ObjectProtection> = {}): PutObjectInput {
  const data = Buffer.from(body);
  return { ...PLAIN_OBJECT, protection: { ...NO_PROTECTION, ...protection }, body: { data, checksumAlgorithm: null } };
}

/** Returns a PUT of unknown length that runs `whileUploading` before its body arrives. */
export function buildStreamedPut(body: string, whileUploading?: () => Promise<unknown>): PutObjectInput {
  const chunks = [Buffer.from(body)];
  const next = async (): Promise<Buffer | null> => {
    if (chunks.length > 0) await whileUploading?.();
    return chunks.shift() ?? null;
  };
  return { ...PLAIN_OBJECT, body: { data: { next }, checksumAlgorithm: null } };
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
