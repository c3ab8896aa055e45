/**
 * The published usage of buckets. It lives outside the bucket's record, so that a new measurement does not change the
 * bucket's generation. A bucket's usage record is rewritten only when its amounts change, and one summary record tells
 * when all of them were last confirmed. All names and property names are part of the stored format.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { isLostRecord } from '../../common/domain/registers/lost-record.ts';
import { USAGE_PREFIX } from '../../common/domain/registers/partition.ts';
import type {
  RegisterChange,
  Registers,
  RegisterState,
  UpdateRequest,
} from '../../common/domain/registers/register-update.ts';
import { decodeRow, encodeRow } from '../records/record-codec.ts';
import { scanRecords } from '../records/scan.ts';
import type { Seq } from '../records/seq.ts';
import type { Bucket, StorageAmount, Usage } from './bucket.ts';
import { addWaitCounts } from './copy-state.ts';

/** Followed by a bucket name. */
export const BUCKET_USAGE_PREFIX = `${USAGE_PREFIX}bucket/`;
export const USAGE_SUMMARY_NAME = `${USAGE_PREFIX}summary`;

export const NO_STORAGE: StorageAmount = { bytes: 0, objects: 0, metadataBytes: 0 };

/** The amounts that a quota limits. */
export const AMOUNT_KINDS = ['metadataBytes', 'bytes', 'objects'] as const;

export interface UsageRecord extends Usage {
  readonly bucketId: Seq;
}

/** Times are in Unix milliseconds. */
export interface UsageSummary {
  /** When the earliest of the nodes' scans began. Every write before that time is counted. */
  readonly countedMs: number;
  /** When the latest of them began. */
  readonly newestMs: number;
}

export interface Measurement {
  readonly usage: Usage;
  /** Differs between any two measurements of a bucket. */
  readonly version: Ballot;
}

type MeasuredBucket = Pick<Bucket, 'name' | 'id' | 'createdMs'>;

/** Returns a bucket's usage, or null if it has not been measured since its creation. */
export type UsageLookup = (bucket: MeasuredBucket) => Usage | null;

interface Versioned<T> {
  readonly value: T;
  readonly version: Ballot;
}

/**
 * Returns the latest measurement of a bucket, or null if there has been none since its creation.
 *
 * @throws DhtError if the system records have no quorum.
 */
export async function readUsage(
  registers: Pick<Registers, 'get'>,
  bucket: MeasuredBucket,
): Promise<Measurement | null> {
  // The summary is written last. Reading it first ensures that the amounts are at least as new.
  const summary = await readValue<UsageSummary>(registers, USAGE_SUMMARY_NAME);
  return toMeasurement(bucket, summary, await readValue<UsageRecord>(registers, BUCKET_USAGE_PREFIX + bucket.name));
}

/** Reads the usage of all buckets with one listing. @throws DhtError if the system records have no quorum. */
export async function readAllUsage(registers: Pick<Registers, 'get' | 'list'>): Promise<UsageLookup> {
  const summary = await readValue<UsageSummary>(registers, USAGE_SUMMARY_NAME);
  const records = await readUsageRecords(registers);
  return (bucket) => toMeasurement(bucket, summary, records.get(bucket.name) ?? null)?.usage ?? null;
}

/** Returns the buckets in which the last scan found `encryptedObjects`. @throws DhtError */
export async function listEncryptedBuckets(registers: Pick<Registers, 'list'>): Promise<string[]> {
  return [...(await readUsageRecords(registers))].flatMap(([name, { value }]) => (value.encryptedObjects ? name : []));
}

async function readUsageRecords(registers: Pick<Registers, 'list'>): Promise<Map<string, Versioned<UsageRecord>>> {
  const records = new Map<string, Versioned<UsageRecord>>();
  const request = { prefix: BUCKET_USAGE_PREFIX, limit: MAX_LIST_PAGE_SIZE, includesHidden: true };
  for await (const { name, record } of scanRecords(registers, request, 'skip'))
    records.set(name.slice(BUCKET_USAGE_PREFIX.length), {
      value: decodeRow<UsageRecord>(record),
      version: record.version,
    });
  return records;
}

function toMeasurement(
  { id, createdMs }: MeasuredBucket,
  summary: Versioned<UsageSummary> | null,
  found: Versioned<UsageRecord> | null,
): Measurement | null {
  const record = found?.value.bucketId === id ? found : null;
  const isConfirmed = summary !== null && summary.value.countedMs > (record?.value.countedMs ?? createdMs - 1);
  const latest = isConfirmed ? summary : record;
  if (latest === null) return null;
  const amount = addAmounts(NO_STORAGE, record?.value ?? NO_STORAGE);
  return { usage: { ...amount, countedMs: latest.value.countedMs }, version: latest.version };
}

/** Reads a record that `updateValue` wrote. Returns null if it is absent or lost. @throws DhtError */
export async function readValue<T extends object>(
  registers: Pick<Registers, 'get'>,
  name: string,
): Promise<Versioned<T> | null> {
  const found = await registers.get({ name, wantBody: false });
  if (found.kind === 'unavailable' && !found.lostRecord) throw new DhtError(found.code, found.detail);
  return found.kind === 'found' ? { value: decodeRow<T>(found.record), version: found.record.version } : null;
}

/**
 * Atomically changes a small record of statistics. It is hidden, so that it does not count as an object.
 *
 * @param change - Must be idempotent. Returns null to change nothing.
 * @throws DhtError if the write failed or its outcome is unknown.
 */
export async function updateValue<T extends object>(
  registers: Pick<Registers, 'update'>,
  name: string,
  change: (value: T | null) => T | null,
  options: Pick<UpdateRequest, 'freesSpace'> = {},
): Promise<void> {
  const apply = ({ record }: RegisterState): RegisterChange => {
    const value = change(record?.kind === 'object' && !isLostRecord(record) ? decodeRow<T>(record) : null);
    return value === null ? { kind: 'keep' } : { ...encodeRow(value), isHidden: true };
  };
  const outcome = await registers.update({
    ...options,
    name,
    opId: null,
    isIdempotent: true,
    replacesLost: true,
    change: apply,
  });
  if (outcome.kind !== 'written' && outcome.kind !== 'kept') throw new DhtError(outcome.code, outcome.detail);
}

/** Returns `a + factor * b`. */
export function addAmounts(a: StorageAmount, b: StorageAmount, factor: 1 | -1 = 1): StorageAmount {
  const encryptedObjects = (a.encryptedObjects ?? 0) + factor * (b.encryptedObjects ?? 0);
  const waiting = (a.waiting ?? b.waiting) && addWaitCounts(a.waiting, b.waiting, factor);
  return {
    ...(encryptedObjects !== 0 && { encryptedObjects }),
    ...(waiting && { waiting }),
    bytes: a.bytes + factor * b.bytes,
    objects: a.objects + factor * b.objects,
    metadataBytes: a.metadataBytes + factor * b.metadataBytes,
  };
}

/** Applies `combine` to each of the `AMOUNT_KINDS`. */
export function combineAmounts(combine: typeof Math.max, a: StorageAmount, b: StorageAmount): StorageAmount {
  return {
    bytes: combine(a.bytes, b.bytes),
    objects: combine(a.objects, b.objects),
    metadataBytes: combine(a.metadataBytes, b.metadataBytes),
  };
}
