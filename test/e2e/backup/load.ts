/** Overwrites and deletes objects and versions, and keeps every state that each key has had. */
import assert from 'node:assert/strict';
import { hash, randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { S3 } from '@aws-sdk/client-s3';
import pMap from 'p-map';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';

interface Version {
  readonly id: string;
  /** Null for a delete marker. */
  readonly sha256: string | null;
}

interface Target {
  readonly Bucket: string;
  readonly Key: string;
}

interface KeyModel {
  readonly target: Target;
  /** The key's versions, newest first, after each acknowledged change. */
  readonly states: (readonly Version[])[];
}

/** For each key, the index of its last acknowledged state at some moment. */
export type Mark = readonly number[];

const [PLAIN, VERSIONED] = ['load-plain', 'load-versioned'];
const WRITERS = 4;
/** Long keys fill the memtables quickly. */
const KEY_PADDING_BYTES = 350;
const MAX_VERSIONS = 3;
const MAX_SMALL_BYTES = 16_000;
/** Keeps the writes slower than a throttled copy, which would otherwise never end. */
const PAUSE_MS = 25;

export class Load {
  changes = 0;
  readonly #keys: readonly KeyModel[];

  constructor(keyCount: number) {
    this.#keys = Array.from({ length: keyCount }, (_, i) => ({
      target: {
        Bucket: i % 2 === 0 ? PLAIN : VERSIONED,
        Key: `${i}/${randomBytes(KEY_PADDING_BYTES).toString('hex')}`,
      },
      states: [[]],
    }));
  }

  async fill(s3: S3): Promise<void> {
    for (const Bucket of [PLAIN, VERSIONED]) await s3.createBucket({ Bucket });
    await s3.putBucketVersioning({ Bucket: VERSIONED, VersioningConfiguration: { Status: 'Enabled' } });
    await pMap(this.#keys, (key) => this.#change(s3, key), { concurrency: WRITERS });
  }

  /**
   * Changes random keys until `action` settles. Rejects if a request fails, because a backup must not cause that.
   *
   * @param fraction - The part of the keys that may change.
   */
  async runDuring<T>(s3: S3, action: () => Promise<T>, fraction = 1): Promise<T> {
    const controller = new AbortController();
    const write = async (writer: number): Promise<void> => {
      const keys = this.#keys.filter((_, i) => i % WRITERS === writer && i < fraction * this.#keys.length);
      for (; !controller.signal.aborted; await sleep(PAUSE_MS))
        await this.#change(s3, keys[randomInt(keys.length)] as KeyModel);
    };
    const writers = Array.from({ length: WRITERS }, (_, writer) => write(writer));
    const [result] = await Promise.all([action().finally(() => controller.abort()), ...writers]);
    return result;
  }

  mark(): Mark {
    return this.#keys.map(({ states }) => states.length - 1);
  }

  /**
   * Reads every version, and returns a summary.
   *
   * @param report - The output of the commands that name losses. It excuses only a key that has changed since `mark`.
   * @throws AssertionError unless each key has the state that it had at `mark`, or a later one.
   */
  async verify(s3: S3, mark: Mark, report = ''): Promise<string> {
    const listed = new Map([...(await listVersions(s3, PLAIN)), ...(await listVersions(s3, VERSIONED))]);
    let [versionCount, laterCount, reportedCount] = [0, 0, 0];
    const verifyKey = async ({ target, states }: KeyModel, i: number): Promise<void> => {
      const { ids = [], markers = [] } = listed.get(target.Key) ?? {};
      listed.delete(target.Key);
      const objects = await pMap(ids, async (id) => ({ id, sha256: await readDigest(s3, target, id) }));
      const current = await readDigest(s3, target);
      // The SDK lists objects and delete markers separately.
      const isRestored = (state: readonly Version[]): boolean =>
        (state[0]?.sha256 ?? null) === current &&
        isDeepStrictEqual(
          state.toSorted((a, b) => Number(a.sha256 === null) - Number(b.sha256 === null)),
          [...objects, ...markers.map((id) => ({ id, sha256: null }))],
        );
      const allowed = states.slice(mark[i]);
      if (allowed.length > 1 && !allowed.some(isRestored) && report.includes(target.Key)) return void reportedCount++;
      const found = JSON.stringify({ current, objects, markers });
      assert(allowed.some(isRestored), `Key ${i} has ${found}, but had ${JSON.stringify(allowed[0])} at the begin.`);
      versionCount += ids.length + markers.length;
      laterCount += Number(allowed.findIndex(isRestored) > 0);
    };
    await pMap(this.#keys, verifyKey, { concurrency: WRITERS });
    assert.deepEqual([...listed.keys()], []);
    const outcomes = `${laterCount} have a later state and ${reportedCount} are reported`;
    return `${versionCount} versions of ${this.#keys.length} keys, of which ${outcomes}`;
  }

  async #change(s3: S3, { target, states }: KeyModel): Promise<void> {
    const versions = states.at(-1) ?? [];
    if (versions.length >= MAX_VERSIONS) {
      const { id } = versions[randomInt(versions.length)] as Version;
      await s3.deleteObject({ ...target, VersionId: id });
      states.push(versions.filter((version) => version.id !== id));
    } else {
      const version = await writeVersion(s3, target);
      if (target.Bucket === VERSIONED) states.push([version, ...versions]);
      else states.push(version.sha256 === null ? [] : [version]);
    }
    this.changes++;
  }
}

async function writeVersion(s3: S3, target: Target): Promise<Version> {
  const roll = randomInt(100);
  if (roll < 15) return { id: (await s3.deleteObject(target)).VersionId ?? 'null', sha256: null };
  const Body = randomBytes(randomInt(MAX_SMALL_BYTES) + (randomInt(8) === 0 ? MAX_INLINE_BODY_BYTES + 1 : 0));
  const request = { ...target, ...(randomInt(4) === 0 && ({ ServerSideEncryption: 'AES256' } as const)) };
  const sha256 = hash('sha256', Body);
  if (roll >= 30) return { id: (await s3.putObject({ ...request, Body })).VersionId ?? 'null', sha256 };
  const { UploadId } = await s3.createMultipartUpload(request);
  const { ETag } = await s3.uploadPart({ ...target, UploadId, PartNumber: 1, Body });
  const MultipartUpload = { Parts: [{ PartNumber: 1, ETag }] };
  const { VersionId = 'null' } = await s3.completeMultipartUpload({ ...target, UploadId, MultipartUpload });
  return { id: VersionId, sha256 };
}

/** Returns the IDs of the objects and of the delete markers, by key. */
async function listVersions(s3: S3, Bucket: string): Promise<Map<string, { ids: string[]; markers: string[] }>> {
  const { Versions = [], DeleteMarkers = [], IsTruncated } = await s3.listObjectVersions({ Bucket });
  assert.equal(IsTruncated, false);
  const selectIds = (entries: typeof DeleteMarkers, key: string): string[] =>
    entries.filter(({ Key }) => Key === key).map(({ VersionId = '' }) => VersionId);
  return new Map(
    [...Versions, ...DeleteMarkers].map(({ Key = '' }) => [
      Key,
      { ids: selectIds(Versions, Key), markers: selectIds(DeleteMarkers, Key) },
    ]),
  );
}

/** Returns null if the key has no current version, and the error if the read fails. */
async function readDigest(s3: S3, target: Target, VersionId?: string): Promise<string | null> {
  try {
    const { Body } = await s3.getObject({ ...target, VersionId });
    return hash('sha256', (await Body?.transformToByteArray()) ?? '');
  } catch (error) {
    return VersionId === undefined && (error as Error).name === 'NoSuchKey' ? null : String(error);
  }
}
