/** Establishes which registers of a version are lost right now, by reading them. Source: protocol#adopt-and-discard. */
import { equalBallots } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { isDataLost, isLostRecord } from '../../common/domain/registers/lost-record.ts';
import {
  KEEP,
  type Registers,
  type StagedBody,
  type UpdateRequest,
} from '../../common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import { BodyHasher } from '../../common/encoding/body-digest.ts';
import { BUILT_IN_BUCKET, splitName, type Bucket } from '../../model/buckets/bucket.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import { isInBucket, type Head } from '../../model/records/records.ts';
import { NULL_VERSION_ID, parseVersionId, type Seq } from '../../model/records/seq.ts';
import type { FoundRegister, KeyRegisters } from '../../model/transaction/key-registers.ts';
import { drain } from './version-checker.ts';

export interface LostVersionRequest {
  /** The key's full name, "bucket/key". */
  readonly name: string;
  /** Null addresses the current version, but only if that is the null version or its record is lost. */
  readonly versionId: string | null;
  /** The operator declares that the replicas that do not reply will never supply the data. */
  readonly assumesLost: boolean;
  readonly isDryRun: boolean;
}

export type RegisterHealth =
  | { readonly kind: 'absent' }
  | { readonly kind: 'intact' | 'body-lost'; readonly found: FoundRegister }
  | { readonly kind: 'record-lost'; readonly record: LiveRecord };

/** Reads only the record. @throws DhtError if it is unavailable. */
export async function probeRecord(registers: Registers, name: string): Promise<RegisterHealth> {
  const found = await registers.get({ name, wantBody: false });
  if (found.kind !== 'unavailable') return found.kind === 'found' ? { kind: 'intact', found } : { kind: 'absent' };
  if (found.lostRecord === undefined) throw new DhtError(found.code, found.detail);
  return { kind: 'record-lost', record: found.lostRecord };
}

/** Reads the record and every byte of the body. @throws DhtError if either is unavailable, but not known to be lost. */
export async function probeRegister(registers: Registers, name: string, assumesLost: boolean): Promise<RegisterHealth> {
  const health = await probeRecord(registers, name);
  if (health.kind !== 'intact') return health;
  const { found } = health;
  const failure = await readBody(registers, name, found.record).catch((error: unknown) => {
    if (error instanceof DhtError) return error;
    throw error;
  });
  if (failure === null) return health;
  if (isDataLost(failure) || (assumesLost && failure.code !== 'DHT_ERR_OVERLOADED'))
    return { kind: 'body-lost', found };
  throw new DhtError(
    'DHT_ERR_NO_QUORUM',
    `The data is unavailable, but not known to be lost (${failure.message}). Restart the nodes that are down.`,
  );
}

/**
 * Like `probeRegister`, but a coded body that decodes to another digest counts as lost. No replica can establish that,
 * and other shards might still decode correctly, so it justifies only a replacement with a verified copy.
 */
export async function probeForAdoption(
  registers: Registers,
  name: string,
  assumesLost: boolean,
): Promise<RegisterHealth> {
  const health = await probeRegister(registers, name, assumesLost);
  if (health.kind !== 'intact' || health.found.record.body.dataShards === undefined) return health;
  const { record, open } = health.found;
  const hasher = BodyHasher.like(record.body.digest);
  await drain(open({ offset: 0, length: record.body.size }), (chunk) => hasher.update(chunk));
  return hasher.digest() === record.body.digest ? health : { ...health, kind: 'body-lost' };
}

async function readBody(registers: Registers, name: string, { body }: LiveRecord): Promise<null> {
  const found = await registers.get({ name, wantBody: true });
  if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
  if (found.kind !== 'found' || found.record.body.bodyId !== body.bodyId) throw createChangedError();
  if (found.body === null && body.size > 0) await drain(found.open({ offset: 0, length: body.size }));
  return null;
}

/** Replaces a record only if it is unchanged, and still lost if it was. @throws DhtError otherwise. */
export async function replaceLost(
  registers: Registers,
  name: string,
  lost: LiveRecord,
  replace: UpdateRequest['change'],
  body: StagedBody | null = null,
): Promise<void> {
  const change: UpdateRequest['change'] = (state, ballot) => {
    const { record } = state;
    const isSame = record !== null && equalBallots(record.version, lost.version);
    return isSame && isLostRecord(record) === isLostRecord(lost) ? replace(state, ballot) : KEEP;
  };
  const outcome = await registers.update({ name, change, body, opId: null, replacesLost: true, freesSpace: true });
  if (outcome.kind === 'kept') throw createChangedError();
  if (outcome.kind !== 'written') throw new DhtError(outcome.code, outcome.detail);
}

/** Returns the bucket under which the key is stored. */
export async function findBucket(buckets: Pick<Buckets, 'findUncached'>, name: string): Promise<Bucket> {
  const location = splitName(name);
  return (location && (await buckets.findUncached(location.bucket))) ?? BUILT_IN_BUCKET;
}

/** Needs no version row, which may be lost. @throws DhtError DHT_ERR_NOT_FOUND or DHT_ERR_REQUEST_INVALID */
export async function findSeq(key: KeyRegisters, head: Head, bucket: Bucket, versionId: string | null): Promise<Seq> {
  const { current } = head;
  if (current === null || !isInBucket(head, bucket.id)) throw createNotFoundError();
  if (current.id === (versionId ?? NULL_VERSION_ID)) return current.seq;
  // Otherwise a repeated request would apply to the next version.
  if (versionId === null)
    throw new DhtError(
      'DHT_ERR_REQUEST_INVALID',
      'The key is versioned. Specify a version ID (--version-id) from "dht lost".',
    );
  const alias = head.hasAliases && versionId !== NULL_VERSION_ID ? await key.readAlias(versionId) : null;
  const seq = alias ?? (versionId === NULL_VERSION_ID ? head.nullSeq : parseVersionId(versionId));
  if (seq === null || seq >= current.seq) throw createNotFoundError();
  return seq;
}

export function createNotFoundError(): DhtError {
  return new DhtError('DHT_ERR_NOT_FOUND', 'The object version does not exist.');
}

export function createNotLostError(): DhtError {
  return new DhtError('DHT_ERR_CONFLICT', 'The version is not lost: all of its data can be read.');
}

export function createChangedError(): DhtError {
  return new DhtError('DHT_ERR_OVERLOADED', 'the object changed during the request');
}
