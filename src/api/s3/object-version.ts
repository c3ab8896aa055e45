import type { Authorization } from '../../iam/access/decision.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import type { FoundObject } from '../../model/objects/object-reader.ts';
import type { ProtectionUpdate } from '../../model/objects/objects.ts';
import type { DeleteMarker, ObjectVersion } from '../../model/records/object-version.ts';
import type { ManifestPart } from '../../model/uploads/upload-records.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { createRangeResolver, expectsWholeBody } from '../http/bodies/stream-object.ts';
import { parseCustomerKey } from './encryption-headers.ts';
import { buildVersionHeader } from './object-headers.ts';
import { invalidArgument, type S3Request } from './s3-request.ts';
import type { XmlDocumentName } from './xml-schemas.ts';
import { parseXml, type XmlElement } from './xml.ts';

export const MAX_SUBRESOURCE_BODY_BYTES = 256 * 1024;

/** Parses the versionId parameter. Returns null if it is absent, which selects the current version. */
export function parseRequestedVersionId({ query }: S3Request): string | null {
  return checkVersionId(query.get('versionId') ?? null);
}

/**
 * Rejects a version ID that no response header could report. Imported IDs are opaque, so the model judges all others.
 *
 * @throws S3Error InvalidArgument.
 */
export function checkVersionId(id: string | null): string | null {
  if (id === null || /^[\x21-\x7e]{1,1024}$/.test(id)) return id;
  throw invalidArgument('versionId', id, 'Invalid version id specified');
}

/**
 * Builds the error for a missing object or version.
 *
 * @param marker - The delete marker that was found instead, if any.
 */
export function notFoundError({ key }: S3Request, marker: DeleteMarker | null, versionId: string | null): S3Error {
  const headers =
    marker === null ? ['x-amz-delete-marker', 'false'] : ['x-amz-delete-marker', 'true', 'x-amz-version-id', marker.id];
  if (marker !== null && versionId !== null)
    return new S3Error('MethodNotAllowed', 'The specified version is a delete marker.', { headers });
  return versionId === null
    ? new S3Error('NoSuchKey', 'The specified key does not exist.', { details: { Key: key }, headers })
    : new S3Error('NoSuchVersion', 'The specified version does not exist.', {
        details: { Key: key, VersionId: versionId },
      });
}

/** Returns the requested version. Does not require the SSE-C key. */
export async function findRequestedVersion(request: S3Request, authz: Authorization): Promise<ObjectVersion> {
  const versionId = parseRequestedVersionId(request);
  const found = await request.store.reader.find(authz, versionId);
  if (found.kind === 'absent') throw notFoundError(request, found.marker, versionId);
  return found.version;
}

/** Opens the requested version with the request's SSE-C key. */
export async function openVersion(request: S3Request, authz: Authorization, wantBody: boolean): Promise<FoundObject> {
  const versionId = parseRequestedVersionId(request);
  const customerKey = parseCustomerKey(request);
  const found = await request.store.reader.get(authz, {
    wantBody,
    versionId,
    customerKey,
    isPartial: request.header('range') !== null,
    readsWhole: expectsWholeBody(request.req),
    resolveRange: createRangeResolver(request.req),
  });
  if (found.kind === 'absent') throw notFoundError(request, found.marker, versionId);
  return found;
}

/** Returns the parts in order, or none if the object was not created by a multipart upload. */
export async function readObjectParts(
  { store }: S3Request,
  { name, version }: FoundObject,
): Promise<readonly ManifestPart[]> {
  const { data } = version.content;
  return data.kind === 'upload' && data.partCount > 0 ? await store.uploadData.readParts(name, data) : [];
}

export function revealPartChecksum({ cipher }: FoundObject, { checksum }: ManifestPart): string | null {
  return checksum && (cipher?.revealChecksum(checksum.value) ?? checksum.value);
}

/** Changes the tags, ACL, retention or legal hold of the requested version and sends the response. */
export async function updateProtection(
  request: S3Request,
  authz: Authorization,
  bucket: Bucket,
  update: ProtectionUpdate,
  status = 200,
): Promise<void> {
  const versionId = parseRequestedVersionId(request);
  const updatedId = await request.store.objects.updateProtection(authz, versionId, update);
  if (updatedId === null) {
    // Throws the specific error for a delete marker or a missing version.
    await findRequestedVersion(request, authz);
    throw notFoundError(request, null, versionId);
  }
  request.respond(status, buildVersionHeader(bucket, updatedId));
}

export async function readSubresource(request: S3Request, root: XmlDocumentName): Promise<XmlElement> {
  return parseXml(await request.readBody(MAX_SUBRESOURCE_BODY_BYTES), root);
}

/**
 * Authorizes the request again after its body has been parsed. Policy conditions can depend on values from the body,
 * such as tags, so the caller must first copy those values into the headers of `request`.
 */
export function reauthorize(
  request: S3Request,
  { action, key }: Authorization,
  bucket: Bucket,
): Promise<Authorization> {
  return request.authorize(action, bucket, key, parseRequestedVersionId(request));
}

export function requireObjectLock({ objectLock }: Bucket): void {
  if (objectLock === null) throw new S3Error('InvalidRequest', 'Bucket is missing Object Lock Configuration');
}
