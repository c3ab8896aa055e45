/**
 * The clients of a snapshot restore simulation, and its invariant (I31). Each key has one writer, so the order of its
 * requests is known without a history checker.
 */
import { decide, type Authorization } from '../../../../src/iam/access/decision.ts';
import { createAdminUser } from '../../../../src/iam/access/principal.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { NO_PROTECTION } from '../../../../src/model/records/object-version.ts';
import { between, chance, pick, type SimRandom } from '../sim-random.ts';
import { getCodedBodyBytes } from '../sim-tuning.ts';
import type { Simulation } from '../simulation.ts';
import { Violation } from './key-checker.ts';
import { createBody, describeError, identifyBody, readBody } from './s3-client.ts';

interface Write {
  /** "LABEL:SIZE", or null for a delete without a version ID. */
  readonly content: string | null;
  /** Null unless the write was acknowledged. */
  versionId: string | null;
  isBeforeSnapshots: boolean;
  deletion: 'none' | 'requested' | 'acknowledged' | 'before-snapshots';
}

interface Key {
  readonly bucket: 'versioned' | 'plain';
  readonly key: string;
  readonly writes: Write[];
}

interface Connection {
  readonly model: ObjectModel;
  readonly authz: Authorization;
}

export interface ModelProcess {
  readonly model: ObjectModel;
  readonly exited: Promise<void>;
}

const KEYS_PER_BUCKET = 6;
const READ = { customerKey: null, wantBody: true } as const;
const METADATA = { contentType: '', user: [], headers: {} };

export class RestoreWorkload {
  readonly #sim: Simulation;
  readonly #random: SimRandom;
  readonly #listProcesses: () => readonly ModelProcess[];
  readonly #keys = (['versioned', 'plain'] as const).flatMap((bucket) =>
    Array.from({ length: KEYS_PER_BUCKET }, (_, i): Key => ({ bucket, key: `k${i}`, writes: [] })),
  );
  readonly #isCoded: boolean;
  #labelCount = 0;
  isRunning = true;
  isBeforeSnapshots = true;
  /** Lengthens the pauses of the clients, so that a copy of hours sees no more requests than a short one. */
  slowdown = 1;

  constructor(sim: Simulation, listProcesses: () => readonly ModelProcess[], isCoded: boolean) {
    this.#sim = sim;
    this.#isCoded = isCoded;
    this.#random = sim.random.fork('workload');
    this.#listProcesses = listProcesses;
  }

  async createBuckets(): Promise<void> {
    await this.#pickModel().buckets.create('versioned', { owner: 'owner', versioning: 'enabled' }, true);
    await this.#pickModel().buckets.create('plain', { owner: 'owner' }, true);
  }

  /** Resolves once `isRunning` is false and all requests have ended. */
  async run(): Promise<void> {
    const runClient = async (key: Key): Promise<void> => {
      const thinkMs = pick(this.#random, [500, 1_500, 4_000]);
      while (this.isRunning) {
        const processes = this.#listProcesses();
        if (processes.length > 0) {
          const { model, exited } = pick(this.#random, processes);
          // A request never ends if its process dies.
          await Promise.race([this.#act(key, model).catch(describeError), exited]);
        }
        const pauseMs = between(this.#random, 0, thinkMs);
        await this.#sim.clock.sleep(pauseMs);
        if (this.slowdown > 1) await this.#sim.waitUntil(() => !this.isRunning, pauseMs * this.slowdown, 1_000);
      }
    };
    await Promise.all(this.#keys.map(runClient));
  }

  /** Makes the restore responsible for exactly the requests that have been acknowledged by now. */
  markBackupStart(): void {
    this.isBeforeSnapshots = false;
    for (const write of this.#keys.flatMap(({ writes }) => writes)) {
      write.isBeforeSnapshots = write.versionId !== null;
      if (write.deletion === 'acknowledged') write.deletion = 'before-snapshots';
    }
  }

  /** @returns The number of versions. @throws Violation */
  async check(): Promise<number> {
    let count = 0;
    for (const key of this.#keys) {
      const stored = await this.#readVersions(key);
      count += stored.size;
      if (key.bucket === 'plain') checkValue(key, stored.get('null') ?? null);
      else checkVersions(key, stored);
    }
    return count;
  }

  /** Writes to every key, and checks that the write is current and does not reuse the ID of a lost one. */
  async overwriteAll(): Promise<void> {
    this.isBeforeSnapshots = true;
    for (const key of this.#keys) {
      const ids = key.writes.map(({ versionId }) => versionId ?? '');
      await this.#put(key, await this.#connect(key));
      const id = key.writes.at(-1)?.versionId ?? '';
      if (id !== 'null' && ids.some((earlier) => earlier >= id)) throw new Violation(`I31: version ${id} is not new`);
    }
  }

  /** Deletes the newest version first, so that each of the others is promoted. */
  async deleteAll(): Promise<void> {
    for (const key of this.#keys) {
      const { model, authz } = await this.#connect(key);
      for (const id of (await this.#readVersions(key)).keys())
        await model.objects.deleteVersion(authz, id, { bypassesGovernance: false });
      const { uploads } = await model.uploads.list(await model.buckets.get(key.bucket), {
        ...{ prefix: key.key, delimiter: '', keyMarker: '', idMarker: '', limit: 1_000 },
      });
      for (const { id } of uploads) await model.uploads.abort(await model.uploads.get(authz, id));
    }
  }

  async #act(key: Key, model: ObjectModel): Promise<void> {
    const connection = await this.#connect(key, model);
    const action = pick(this.#random, ['put', 'put', 'multipart', 'multipart', 'copy', 'delete']);
    if (action === 'put') return this.#put(key, connection);
    if (action === 'multipart') return this.#upload(key, connection);
    return action === 'copy' ? this.#copyInPlace(key, connection) : this.#delete(key, connection);
  }

  async #put(key: Key, { model, authz }: Connection): Promise<void> {
    const content = this.#createContent();
    const request = { ...this.#createAttributes(), body: { data: createBody(content), checksumAlgorithm: null } };
    await this.#record(key, content, async () => (await model.objects.put(authz, request)).version.id);
  }

  async #upload(key: Key, { model, authz }: Connection): Promise<void> {
    const content = this.#createContent();
    const upload = await model.uploads.create(authz, { ...this.#createAttributes(), owner: 'owner', checksum: null });
    // Parts above 16 lie outside the key's partition.
    const number = pick(this.#random, [1, between(this.#random, 17, 32) | 0]);
    const body = { data: createBody(content), checksumAlgorithm: null };
    const { etag } = await model.uploads.putPart(upload, number, { body, customerKey: null });
    const parts = [{ number, etag, checksum: null }];
    await this.#record(key, content, async () => (await model.uploads.complete(authz, upload.id, { parts })).id);
  }

  /** The new version shares the upload of a multipart object. */
  async #copyInPlace(key: Key, { model, authz }: Connection): Promise<void> {
    const found = await model.reader.get(authz, { ...READ, versionId: null });
    if (found.kind !== 'found') return;
    const { encryption } = found.version.content;
    const request = { metadata: METADATA, protection: NO_PROTECTION, checksumAlgorithm: null };
    const copy = async (): Promise<string> =>
      (await model.objects.copy(authz, found, { ...request, encryption: encryption && { kind: 'sse-s3' } })).version.id;
    await this.#record(key, identifyBody(await readBody(found)), copy);
  }

  async #delete(key: Key, { model, authz }: Connection): Promise<void> {
    const victim = key.writes.at(-pick(this.#random, [1, 1, 2, 3]));
    if (key.bucket === 'plain' || !victim?.versionId || chance(this.#random, 0.3))
      return this.#record(key, null, async () => (await model.objects.delete(authz, {})).marker?.id ?? 'null');
    if (victim.deletion === 'none') victim.deletion = 'requested';
    await model.objects.deleteVersion(authz, victim.versionId, { bypassesGovernance: false });
    if (victim.deletion === 'requested') victim.deletion = this.isBeforeSnapshots ? 'before-snapshots' : 'acknowledged';
  }

  async #record(key: Key, content: string | null, send: () => Promise<string>): Promise<void> {
    const write: Write = { content, versionId: null, isBeforeSnapshots: false, deletion: 'none' };
    key.writes.push(write);
    write.versionId = await send();
    write.isBeforeSnapshots = this.isBeforeSnapshots;
  }

  /** Returns the content of each listed version by its ID, newest first. That of a delete marker is null. */
  async #readVersions(key: Key): Promise<Map<string, string | null>> {
    const { model, authz } = await this.#connect(key);
    const request = { prefix: key.key, delimiter: null, limit: 1_000, after: null };
    const stored = new Map<string, string | null>();
    const read = async (versionId: string): Promise<string | null> => {
      const found = await model.reader.get(authz, { ...READ, versionId });
      return found.kind === 'found' ? identifyBody(await readBody(found)) : 'absent';
    };
    for (const { version } of (await model.listings.listVersions(authz, request)).versions) {
      const content = version.kind === 'object' ? await read(version.id).catch(describeError) : null;
      if (stored.has(version.id) || !key.writes.some((write) => write.content === content))
        throw new Violation(`I31: version ${version.id} of ${authz.name} is listed, but reads as ${content}`);
      stored.set(version.id, content);
    }
    return stored;
  }

  #pickModel(): ObjectModel {
    return pick(this.#random, this.#listProcesses()).model;
  }

  async #connect({ bucket, key }: Key, model = this.#pickModel()): Promise<Connection> {
    const request = { principal: createAdminUser('user'), action: 's3:PutObject', bucket, key } as const;
    const { access } = await model.buckets.get(bucket);
    const decision = decide({ ...request, settings: access, conditionValues: () => [] });
    if (decision.kind !== 'granted') throw new Error('Expected an administrator to be authorized.');
    return { model, authz: decision.authorization };
  }

  #createContent(): string {
    const label = ++this.#labelCount;
    const isLarge = chance(this.#random, this.#isCoded ? 0.6 : 0.1);
    return `w${label}:${isLarge ? getCodedBodyBytes(this.#sim.seed, label) : 20}`;
  }

  #createAttributes() {
    const encryption = chance(this.#random, 0.3) ? ({ kind: 'sse-s3' } as const) : null;
    return { metadata: METADATA, protection: NO_PROTECTION, encryption };
  }
}

function checkVersions({ key, writes }: Key, stored: ReadonlyMap<string, string | null>): void {
  for (const { versionId, content, isBeforeSnapshots, deletion } of writes) {
    if (versionId === null) continue;
    if (isBeforeSnapshots && deletion === 'none' && stored.get(versionId) !== content)
      throw new Violation(`I31: version ${versionId} of ${key} (${content}) is lost`);
    if (deletion === 'before-snapshots' && stored.has(versionId))
      throw new Violation(`I31: version ${versionId} of ${key} was deleted before the snapshots, and is back`);
  }
}

/** The value must be the last one acknowledged before the snapshots, or a later one. */
function checkValue({ key, writes }: Key, content: string | null): void {
  const first = writes.findLastIndex(({ isBeforeSnapshots }) => isBeforeSnapshots);
  const allowed = writes.slice(Math.max(first, 0)).map((write) => write.content);
  if (first < 0) allowed.push(null);
  // A write with an unknown outcome can take effect late.
  allowed.push(...writes.filter(({ versionId }) => versionId === null).map((write) => write.content));
  if (!allowed.includes(content)) throw new Violation(`I31: ${key} is ${content}, not one of ${allowed.join(', ')}`);
}
