/**
 * Fills the data directory of a stopped node many times faster than S3 can. It copies the record and body of a real PUT
 * to new names, through the storage engine. The copies share their version, ETag and content, but each has its own
 * record and body on disk.
 */
import { hash } from 'node:crypto';
import { statfsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import pMap from 'p-map';
import { assertDefined } from '../../src/common/domain/errors/assert.ts';
import { BODY_LIMITS } from '../../src/common/domain/bodies/body-limits.ts';
import { computeObjectKey } from '../../src/common/domain/cluster/hasher.ts';
import type { BodyId } from '../../src/common/domain/ids.ts';
import { MAX_KEY_BITS, type ObjectKey } from '../../src/common/domain/cluster/ring-position.ts';
import type { LiveRecord } from '../../src/common/domain/registers/stored-object.ts';
import { decodeRow } from '../../src/model/records/record-codec.ts';
import { NODE_TUNING } from '../../src/node/lifecycle/node-tuning.ts';
import type { LocalStore } from '../../src/storage/local-store.ts';
import type { LoadedRecord } from '../../src/storage/io/store.ts';
import { openStore } from './disk-store.ts';

export interface CloneTask {
  /** The node's name and data directory. */
  readonly name: string;
  readonly directory: string;
  /** Returns the full name of an object. Number `source` must exist, and those from there up to `end` are created. */
  readonly formatName: (i: number) => string;
  readonly source: number;
  readonly end: number;
  /** The body of the source, at most one chunk long. */
  readonly body: Buffer;
}

const BATCH_SIZE = 2_000;
const FILE_CONCURRENCY = 128;
const REWRITES = 10;
const MIN_FREE_BYTES = 8e9;
const PROGRESS_INTERVAL = 500_000;
/** Skips the passes that measure segment usage, because a load leaves no garbage. Full memtables are still flushed. */
const MAINTENANCE = { ...NODE_TUNING.store.maintenance, checkpointBytes: Infinity };

/** Returns the bytes that it wrote to index files. Resumes an interrupted task. */
export async function cloneObject(task: CloneTask): Promise<number> {
  const { name, directory, formatName, source, end, body } = task;
  const store = await openStore(directory, { name, maintenance: MAINTENANCE });
  try {
    const original = await loadRecord(store, formatName(source));
    const record = body.length === 0 ? minimizeRecord(original) : original;
    const write = (name: string): Promise<void> => {
      const key = computeObjectKey(name, MAX_KEY_BITS);
      if (body.length === 0) return store.registers.accept(key, name, record.version, record);
      return store.registers.hold(key, () => writeCopy(store, { key, name }, record, body));
    };
    for (let first = await findResumePoint(store, task); first < end; first += BATCH_SIZE) {
      checkFreeSpace(directory);
      const names = Array.from({ length: Math.min(BATCH_SIZE, end - first) }, (_, i) => formatName(first + i));
      if (body.length <= BODY_LIMITS.inlineBytesMax) await Promise.all(names.map(write));
      else await pMap(names, write, { concurrency: FILE_CONCURRENCY });
      if (first % PROGRESS_INTERVAL < BATCH_SIZE) console.error(`Cloned ${first} of ${end} objects on ${name}`);
    }
    await writeCheckpoint(store);
    return store.maintenance.report().indexWrittenBytes;
  } finally {
    await store.close();
  }
}

/** Logs each record several times, which leaves sparse segments, and then writes a checkpoint. */
export async function rewriteObjects(node: Pick<CloneTask, 'name' | 'directory'>, names: string[]): Promise<void> {
  const store = await openStore(node.directory, { name: node.name, maintenance: MAINTENANCE });
  const load = async (name: string): Promise<LoadedRecord> => ({ name, record: await loadRecord(store, name) });
  try {
    for (let first = 0; first < names.length; first += BATCH_SIZE) {
      const objects = await pMap(names.slice(first, first + BATCH_SIZE), load, { concurrency: FILE_CONCURRENCY });
      const writes = objects.flatMap(({ name, record }) => {
        const key = computeObjectKey(name, MAX_KEY_BITS);
        return Array.from({ length: REWRITES }, () => store.registers.accept(key, name, record.version, record));
      });
      await Promise.all(writes);
    }
    await writeCheckpoint(store);
  } finally {
    await store.close();
  }
}

async function writeCheckpoint(store: LocalStore): Promise<void> {
  store.maintenance.requestCheckpoint();
  while (store.maintenance.report().sinceCheckpointBytes > 0) await sleep(100);
}

/** A batch starts only once the previous one is durable, so only the last can be incomplete. */
async function findResumePoint(store: LocalStore, { formatName, source, end }: CloneTask): Promise<number> {
  let next = source + 1 + BATCH_SIZE;
  while (next < end && (await store.registers.readSummary(computeObjectKey(formatName(next), MAX_KEY_BITS))) !== null)
    next += BATCH_SIZE;
  return next - BATCH_SIZE;
}

async function loadRecord(store: LocalStore, name: string): Promise<LiveRecord> {
  const key = computeObjectKey(name, MAX_KEY_BITS);
  const loaded = await store.registers.load(
    key,
    assertDefined(await store.registers.readSummary(key), `the register of ${name}`),
  );
  if (loaded?.record.kind !== 'object') throw new Error(`${name} is not an object`);
  return loaded.record;
}

/** Omits the optional fields, which saves 200 of 740 bytes in the log. The index entry is the same. */
function minimizeRecord(record: LiveRecord): LiveRecord {
  const { current, nullSeq } = decodeRow<Record<string, unknown>>(record);
  return { ...record, ops: [], contentType: '', value: JSON.stringify({ current, nullSeq }) };
}

function checkFreeSpace(directory: string): void {
  const { bavail, bsize } = statfsSync(directory);
  if (bavail * bsize < MIN_FREE_BYTES) throw new Error(`${directory} is short of space. Free some, and run again.`);
}

async function writeCopy(
  store: LocalStore,
  { key, name }: { readonly key: ObjectKey; readonly name: string },
  source: LiveRecord,
  body: Buffer,
): Promise<void> {
  // Random IDs spread the files over all directories, as uploads over 45 days would. That is the slowest startup.
  const bodyId = hash('md5', name) as BodyId;
  const record = { ...source, body: { ...source.body, bodyId } };
  if (record.body.where === 'inline') {
    // The accept fails too if this does, because they are in the same batch.
    store.bodies.stage(key, bodyId, body).catch(() => undefined);
  } else {
    const writer = await store.bodies.openBody(key, bodyId, 'size');
    if (writer === 'busy') throw new Error(`The body of ${name} is already being written`);
    await writer.append(body);
    await writer.finish(record.body);
  }
  if (!store.bodies.hasBody(key, bodyId)) throw new Error(`Failed to store the body of ${name}`);
  await store.registers.accept(key, name, record.version, record);
}
