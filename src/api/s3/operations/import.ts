/**
 * The operations of `dht import`, which write versions with the IDs, ETags and times that another store gave them. All
 * require s3:ImportObject, and obey a Deny of the actions that have the same effect.
 * Source: docs/internals/import.md.
 */
import type { ImportStateJson, StoredVersionJson } from '../../../common/domain/http/import-state.ts';
import { ModelError } from '../../../common/domain/errors/model-error.ts';
import { readWriteTime } from '../../../model/transaction/write-time.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import type { NewObject } from '../../../model/objects/objects.ts';
import {
  getImportOrigin,
  NO_PROTECTION,
  type ObjectProtection,
  type Version,
} from '../../../model/records/object-version.ts';
import { checkMetadataSize } from '../../../model/records/record-codec.ts';
import { NULL_VERSION_ID } from '../../../model/records/seq.ts';
import { checkImportedRetention, requireUnedited } from '../../../model/transaction/import-rules.ts';
import type { Precondition } from '../../../model/transaction/guards.ts';
import type { ImportedIdentity } from '../../../model/transaction/plans.ts';
import type { Upload } from '../../../model/uploads/upload-records.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { BULK_WRITE_BYTES } from '../../http/admission/request-memory.ts';
import { authorizeCompletion } from '../authorization.ts';
import { parseExpectedChecksum } from '../checksum-headers.ts';
import { parseIsoDate } from '../dates.ts';
import { parseEncryptionRequest } from '../encryption-headers.ts';
import {
  parseLockHeaders,
  parseMetadataAndTags,
  parseObjectHeaders,
  parseRetention,
  type ObjectHeaderSource,
} from '../object-headers.ts';
import { checkVersionId, parseRequestedVersionId, updateProtection } from '../object-version.ts';
import { invalidArgument, type S3Request } from '../s3-request.ts';
import { checkTags, parseTagQuery, TAGS_HEADER } from '../tag-document.ts';
import { withUploadBody } from '../upload-body.ts';
import { readCompletion } from './complete-multipart-upload.ts';
import { MAX_PUT_BYTES } from './put-object.ts';

const TIME_HEADER = 'x-amz-dht-last-modified';
const ETAG_HEADER = 'x-amz-dht-etag';
/** The clock skew that Signature Version 4 tolerates. */
const MAX_FUTURE_MS = 15 * 60_000;

/** The actions that reveal what GetImportState does. */
export const READ_VERSION_STATE = [
  's3:GetObject',
  's3:GetObjectVersion',
  's3:GetObjectTagging',
  's3:GetObjectVersionTagging',
  's3:GetObjectRetention',
  's3:GetObjectLegalHold',
] as const;

const IS_UNEDITED: Precondition = {
  id: 'unedited',
  holds(version) {
    if (version !== null) requireUnedited(version);
    return true;
  },
};

export async function getImportState(request: S3Request, authz: Authorization): Promise<void> {
  const [version, current] = await Promise.all([
    findStored(request, authz, requireVersionId(request)),
    findStored(request, authz, null),
  ]);
  const state: ImportStateJson = { version: version && toJson(version), current: current && toJson(current) };
  request.respond(200, ['content-type', 'application/json'], Buffer.from(JSON.stringify(state)));
}

export async function importObject(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const object = await parseImportedObject(request, authz, bucket);
  const result = await withUploadBody(request, MAX_PUT_BYTES, parseExpectedChecksum(request, null), (body) =>
    writeOnce(request, authz, object.imported, (precondition) =>
      request.store.objects.put(authz, { ...object, body, precondition }),
    ),
  );
  if (result !== null) request.respond(200, ['x-amz-version-id', object.imported.versionId]);
}

/** Validates and authorizes the headers of ImportObject. @throws S3Error */
export async function parseImportedObject(
  request: S3Request,
  authz: Authorization,
  bucket: Bucket,
): Promise<NewObject & { readonly imported: ImportedIdentity & { readonly etag: string } }> {
  const imported = { ...parseIdentity(request, bucket), etag: parseEtag(request) };
  const { metadata, protection } = await parseObjectHeaders(request, authz, bucket);
  const encryption = parseEncryptionRequest(request);
  checkSkippedRetention(request, bucket, protection);
  return { metadata, protection, encryption, imported, isClientWaiting: request.context.isClientWaiting };
}

export async function importDeleteMarker(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const imported = parseIdentity(request, bucket);
  const { isClientWaiting } = request.context;
  await writeOnce(request, authz, imported, (precondition) =>
    request.store.objects.delete(authz, { imported, precondition, isClientWaiting }),
  );
  request.respond(200, ['x-amz-version-id', imported.versionId, 'x-amz-delete-marker', 'true']);
}

export async function completeImportUpload(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const imported = { ...parseIdentity(request, bucket), etag: parseEtag(request) };
  const completion = { ...(await readCompletion(request)), imported };
  await writeOnce(request, authz, imported, async (precondition) => {
    const upload = await getImportUpload(request, authz);
    await authorizeCompletion(request, bucket, upload);
    checkSkippedRetention(request, bucket, upload.protection);
    await request.store.uploads.complete(authz, upload.id, { ...completion, precondition });
  });
  request.respond(200, ['x-amz-version-id', imported.versionId]);
}

export async function abortImportUpload(request: S3Request, authz: Authorization): Promise<void> {
  await request.context.memory.reserve(BULK_WRITE_BYTES);
  await request.store.uploads.abort(await getImportUpload(request, authz));
  request.respond(204);
}

/** Replaces the tags, retention and legal hold of an imported version. */
export async function importProtection(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const versionId = requireVersionId(request);
  const tags = parseTagQuery(request.header(TAGS_HEADER) ?? '');
  checkTags(tags);
  const lock = parseLockHeaders(request, bucket, true);
  // Omitting the legal hold removes it, so policy conditions must see it as OFF.
  if (bucket.objectLock !== null && lock.legalHold === null)
    await request
      .withHeader('x-amz-object-lock-legal-hold', 'OFF')
      .authorize('s3:PutObjectLegalHold', bucket, request.key, versionId);
  await updateProtection(request, authz, bucket, {
    event: 'ObjectTagging:Put',
    change: (version) => {
      requireUnedited(version);
      checkImportedRetention(version.protection.retention, lock.retention, readWriteTime(request.store.clusterTime));
      return { tags, ...lock, origin: 'imported' };
    },
  });
}

export async function deleteImportedVersion(request: S3Request, authz: Authorization): Promise<void> {
  const versionId = requireVersionId(request);
  await request.store.objects.deleteVersion(authz, versionId, { precondition: IS_UNEDITED, bypassesGovernance: false });
  request.respond(204);
}

/**
 * Runs the checks of an import that depend on nothing stored. Does no I/O.
 *
 * @param headers - With names in lowercase. Those of a delete marker have no ETag.
 * @throws S3Error or ModelError, as the write would.
 */
export function checkImportHeaders(headers: Readonly<Record<string, string>>, nowMs: number): void {
  const request: ObjectHeaderSource = { headers, header: (name) => headers[name] ?? null };
  parseTime(request, nowMs);
  if (request.header(ETAG_HEADER) === null) return;
  parseEtag(request);
  const { metadata, tags } = parseMetadataAndTags(request);
  const mode = request.header('x-amz-object-lock-mode');
  const retainUntil = request.header('x-amz-object-lock-retain-until-date') ?? '';
  const retention = mode === null ? null : parseRetention(mode, retainUntil, 0);
  checkMetadataSize({ metadata, protection: { ...NO_PROTECTION, tags, retention, origin: 'imported' } });
}

/** An imported version does not get the bucket's default retention, which has the effect of removing it. */
function checkSkippedRetention(request: S3Request, bucket: Bucket, { retention }: ObjectProtection): void {
  if (retention === null && bucket.objectLock?.default)
    request.checkEffects(['s3:PutObjectRetention'], bucket, request.key);
}

/** Runs a write that succeeds without effect if an earlier request has imported the same version. */
async function writeOnce(
  request: S3Request,
  authz: Authorization,
  imported: ImportedIdentity & { readonly etag?: string },
  write: (precondition: Precondition) => Promise<unknown>,
): Promise<void> {
  const isSame = (version: Version | null): boolean =>
    version?.id === imported.versionId &&
    getImportOrigin(version) !== null &&
    version.modifiedMs === imported.modifiedMs &&
    (version.kind === 'object' ? version.content.etag : undefined) === imported.etag;
  try {
    // Without the precondition, a replayed null version would replace itself and undo later changes of its tags.
    await write({ id: 'import', holds: (current) => !isSame(current) });
  } catch (error) {
    const mayBeReplay =
      error instanceof ModelError && /^(?:OperationAborted|PreconditionFailed|NoSuchUpload)$/.test(error.code);
    if (!mayBeReplay || !isSame(await findStored(request, authz, imported.versionId))) throw error;
  }
}

async function findStored({ store }: S3Request, authz: Authorization, id: string | null): Promise<Version | null> {
  try {
    const found = await store.reader.find(authz, id);
    return found.kind === 'found' ? found.version : found.marker;
  } catch (error) {
    // A key without imported versions rejects an ID of an unknown form.
    if (error instanceof ModelError && error.code === 'InvalidArgument') return null;
    throw error;
  }
}

async function getImportUpload({ store, query }: S3Request, authz: Authorization): Promise<Upload> {
  const upload = await store.uploads.get(authz, query.get('dht-import-upload') ?? '');
  if (upload.protection.origin === undefined)
    throw new S3Error('InvalidRequest', 'The multipart upload does not belong to an import.');
  return upload;
}

export function toJson(version: Version): StoredVersionJson {
  const { id: versionId, modifiedMs } = version;
  const identity = { versionId, origin: getImportOrigin(version) ?? 'client', modifiedMs } as const;
  if (version.kind !== 'object') return { ...identity, object: null };
  const { tags, retention, legalHold } = version.protection;
  return {
    ...identity,
    object: { etag: version.content.etag, size: version.content.size, tags, retention, legalHold },
  };
}

function requireVersionId(request: S3Request): string {
  const versionId = parseRequestedVersionId(request);
  if (versionId === null) throw invalidArgument('versionId', '', 'versionId is required.');
  return versionId;
}

/** @throws S3Error InvalidArgument, or AccessDenied if the version could replace one that must not be deleted. */
export function parseIdentity(request: S3Request, bucket: Bucket): ImportedIdentity {
  const versionId = requireVersionId(request);
  // With versioning enabled, an ordinary write never destroys the null version.
  if (versionId === NULL_VERSION_ID && bucket.versioning === 'enabled')
    request.checkEffects(['s3:DeleteObjectVersion'], bucket, request.key);
  const modifiedMs = parseTime(request, request.store.clusterTime.getTimestamp());
  const previousId = checkVersionId(request.header('x-amz-dht-previous-version-id'));
  if (previousId === versionId) throw invalidArgument('versionId', versionId, 'A version cannot follow itself.');
  return { versionId, modifiedMs, previousId };
}

function parseTime(request: ObjectHeaderSource, nowMs: number): number {
  const time = request.header(TIME_HEADER) ?? '';
  const modifiedMs = parseIsoDate(time);
  if (modifiedMs === null || modifiedMs < 0 || modifiedMs > nowMs + MAX_FUTURE_MS)
    throw invalidArgument(TIME_HEADER, time, `${TIME_HEADER} must be an ISO 8601 time between 1970 and now.`);
  return modifiedMs;
}

function parseEtag(request: ObjectHeaderSource): string {
  const etag = request.header(ETAG_HEADER) ?? '';
  if (/^[\w.:+/=-]{1,128}$/.test(etag)) return etag;
  throw invalidArgument(ETAG_HEADER, etag, `${ETAG_HEADER} must have 1 to 128 letters, digits or _ . : + / = -.`);
}
