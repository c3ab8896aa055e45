/**
 * ImportBatch: adds small versions of different keys, and reads each back. It reports no errors of single entries,
 * because the client repeats those with the other import operations. Source: docs/internals/import.md.
 */
import {
  decodeBatch,
  MAX_BATCH_BYTES,
  type BatchEntry,
  type BatchResult,
} from '../../../common/domain/http/import-batch.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import type { FoundObject } from '../../../model/objects/object-reader.ts';
import { NULL_VERSION_ID } from '../../../model/records/seq.ts';
import type { BodyInput } from '../../../model/transaction/body-pipeline.ts';
import type { Precondition } from '../../../model/transaction/guards.ts';
import type { ImportedIdentity } from '../../../model/transaction/plans.ts';
import { readAllBytes } from '../../../model/uploads/upload-data.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { HEADER_VALUE } from '../../http/request/header-values.ts';
import { parseExpectedChecksum } from '../checksum-headers.ts';
import { toS3Error } from '../error-mapping.ts';
import { buildObjectResponseHeaders } from '../object-headers.ts';
import { parseKey, S3Request } from '../s3-request.ts';
import { parseContentMd5, verifyChecksum, verifyContentMd5 } from '../upload-body.ts';
import { parseIdentity, parseImportedObject, READ_VERSION_STATE, toJson } from './import.ts';

const HEADER_NAME = /^[\da-z_!#$%&'*+.^`|~-]+$/;
const NO_RESULT: BatchResult = { isAdded: false, stored: null };

export async function importBatch(request: S3Request, _authz: Authorization, bucket: Bucket): Promise<void> {
  const entries = decodeBatch(await request.readBody(MAX_BATCH_BYTES));
  if (entries === null) throw new S3Error('InvalidRequest', 'The body is not a valid import batch.');
  const results = await Promise.all(
    entries.map((entry) => importEntry(request, bucket, entry).catch(replaceFailure(NO_RESULT))),
  );
  request.respond(200, ['content-type', 'application/json'], Buffer.from(JSON.stringify(results)));
}

async function importEntry(batch: S3Request, bucket: Bucket, entry: BatchEntry): Promise<BatchResult> {
  const { key, versionId, headers, data } = entry;
  const hasValidHeaders = Object.entries(headers).every(
    ([name, value]) => HEADER_NAME.test(name) && HEADER_VALUE.test(value),
  );
  // Whether a bucket keeps a leading slash is decided when ImportObject is routed.
  if (key.startsWith('/') || !key.isWellFormed() || !hasValidHeaders) return NO_RESULT;
  const address = { bucket: bucket.name, key: parseKey(key) };
  const query = new Map([['versionId', versionId]]);
  const request = new S3Request(batch.context, address, query, batch.service, headers);
  const effects = [data === null ? 's3:DeleteObject' : 's3:PutObject', ...READ_VERSION_STATE] as const;
  const authz = await request.authorize('s3:ImportObject', bucket, key, null, { effects });
  const isAdded = await addVersion(request, authz, bucket, data).then(() => true, replaceFailure(false));
  const { audit, requestId } = request.context;
  if (isAdded) audit?.finishItem({ action: 's3:ImportObject', key, versionId }, true, { requestId, status: 200 });
  return { isAdded, stored: await readBack(request, authz, bucket, entry).catch(replaceFailure(null)) };
}

async function addVersion(
  request: S3Request,
  authz: Authorization,
  bucket: Bucket,
  data: Buffer | null,
): Promise<unknown> {
  const { objects } = request.store;
  if (data === null) {
    const imported = parseIdentity(request, bucket);
    return await objects.delete(authz, { imported, precondition: requirePredecessor(imported) });
  }
  const object = await parseImportedObject(request, authz, bucket);
  const [md5, checksum] = [parseContentMd5(request), parseExpectedChecksum(request, null)];
  const body: BodyInput = {
    data,
    checksumAlgorithm: checksum?.algorithm ?? null,
    verify: (digests) => {
      verifyContentMd5(md5, digests);
      verifyChecksum(checksum?.value ?? null, digests);
    },
  };
  return await objects.put(authz, { ...object, body, precondition: requirePredecessor(object.imported) });
}

/** A batch never replaces a version. A null version could do that even on top of its predecessor. */
function requirePredecessor({ versionId, previousId = null }: ImportedIdentity): Precondition {
  const expectedId = versionId === NULL_VERSION_ID ? null : previousId;
  return { id: 'import-batch', holds: (current) => (current?.id ?? null) === expectedId };
}

async function readBack(
  request: S3Request,
  authz: Authorization,
  bucket: Bucket,
  { versionId, data }: BatchEntry,
): Promise<BatchResult['stored']> {
  const options = { wantBody: true, customerKey: null };
  // Most entries are now current, and a lookup by ID would read the head twice.
  let found = await request.store.reader.get(authz, { ...options, versionId: null });
  if ((found.kind === 'found' ? found.version : found.marker)?.id !== versionId)
    found = await request.store.reader.get(authz, { ...options, versionId });
  if (found.kind === 'absent')
    return found.marker && { version: toJson(found.marker), headers: {}, hasSameData: data === null };
  return {
    version: toJson(found.version),
    headers: toRecord(buildObjectResponseHeaders(request, bucket, found.version)),
    hasSameData: data !== null && (await hasData(found, data)),
  };
}

async function hasData({ body, open, version }: FoundObject, data: Buffer): Promise<boolean> {
  if (version.content.size !== data.length) return false;
  return (body ?? (await readAllBytes(open({ offset: 0, length: data.length })))).equals(data);
}

/** Returns a rejection handler that rethrows only internal errors. */
function replaceFailure<T>(result: T): (error: unknown) => T {
  return (error) => {
    if (toS3Error(error, true) === null) throw error;
    return result;
  };
}

/** @param headers - Alternating names and values. */
function toRecord(headers: readonly string[]): Record<string, string> {
  const record: Record<string, string> = {};
  for (let index = 0; index < headers.length; index += 2) record[headers[index] ?? ''] = headers[index + 1] ?? '';
  return record;
}
