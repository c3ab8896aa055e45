/**
 * Fills the data directory of a stopped node many times faster than S3 can. It copies the record and body of a real PUT
 * to new names, through the storage engine. The copies share their version, ETag and content, but each has its own
 * record and body on disk.
 */
import { hash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pMap from 'p-map';
import { assertDefined } from '../../src/common/domain/errors/assert.ts';
import { BODY_LIMITS } from '../../src/common/domain/bodies/body-limits.ts';
import { objectKey } from '../../src/common/domain/cluster/hasher.ts';
import type { BodyId } from '../../src/common/domain/ids.ts';
import { MAX_KEY_BITS } from '../../src/common/domain/cluster/ring-position.ts';
import type { LiveRecord } from '../../src/common/domain/registers/stored-object.ts';
import { NODE_TUNING } from '../../src/node/lifecycle/node-tuning.ts';
import type { LocalStore } from '../../src/storage/local-store.ts';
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
const PROGRESS_INTERVAL = 500_000;
/** One checkpoint at the end replaces the periodic ones. */
const MAINTENANCE = { ...NODE_TUNING.store.maintenance, checkpointBytes: Infinity, bytesPerSecond: Infinity };

export async function cloneObject({ name, directory, formatName, source, end, body }: CloneTask): Promise<void> {
  const store = await openStore(directory, { name, maintenance: MAINTENANCE });
  try {
    const record = await loadRecord(store, formatName(source));
    for (let first = source + 1; first < end; first += BATCH_SIZE) {
      const names = Array.from({ length: Math.min(BATCH_SIZE, end - first) }, (_, i) => formatName(first + i));
      const write = (name: string): Promise<void> => writeCopy(store, name, record, body);
      if (body.length <= BODY_LIMITS.inlineBytesMax) await Promise.all(names.map(write));
      else await pMap(names, write, { concurrency: FILE_CONCURRENCY });
      if (first % PROGRESS_INTERVAL < BATCH_SIZE) console.error(`Cloned ${first} of ${end} objects on ${name}`);
    }
    store.requestCheckpoint();
    while (store.maintenanceStats().checkpoints === 0) await sleep(100);
  } finally {
    await store.close();
  }
}

async function loadRecord(store: LocalStore, name: string): Promise<LiveRecord> {
  const key = objectKey(name, MAX_KEY_BITS);
  const loaded = await store.load(key, assertDefined(store.getSummary(key), `the register of ${name}`));
  if (loaded?.record.kind !== 'object') throw new Error(`${name} is not an object`);
  return loaded.record;
}

async function writeCopy(store: LocalStore, name: string, source: LiveRecord, body: Buffer): Promise<void> {
  const key = objectKey(name, MAX_KEY_BITS);
  // Random IDs spread the files over all directories, as uploads over 45 days would. That is the slowest startup.
  const bodyId = hash('md5', name) as BodyId;
  const record = { ...source, body: { ...source.body, bodyId } };
  if (record.body.where === 'inline') {
    // The accept fails too if this does, because they are in the same batch.
    store.stage(key, bodyId, body).catch(() => undefined);
  } else {
    const writer = await store.openBody(key, bodyId, 'size');
    if (writer === 'busy') throw new Error(`The body of ${name} is already being written`);
    await writer.append(body);
    await writer.finish(record.body);
  }
  if (!store.hasBody(key, bodyId)) throw new Error(`Failed to store the body of ${name}`);
  await store.accept(key, name, record.version, record);
}
