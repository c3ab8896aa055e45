import type { Authorization } from '../../model/access/decision.ts';
import type { Attributes } from '../../model/objects/attributes.ts';
import type { Bucket } from '../../model/objects/bucket.ts';
import { toS3Error } from '../../model/objects/failures.ts';
import type { FoundObject } from '../../model/objects/objects.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { isVersionId, getVersionId } from '../../model/objects/versions.ts';
import { buildVersionHeader } from './object-headers.ts';
import type { S3Request } from './s3-request.ts';
import type { XmlDocumentName } from './xml-schemas.ts';
import { parseXml, type XmlElement } from './xml.ts';

export const MAX_SUBRESOURCE_BODY_BYTES = 256 * 1024;

/** Parses the versionId parameter. Returns null if it is absent, which selects the current version. */
export function parseVersionId({ query }: S3Request): string | null {
  const id = query.get('versionId');
  if (id === undefined) return null;
  if (!isVersionId(id))
    throw new S3Error('InvalidArgument', 'Invalid version id specified', {
      details: { ArgumentName: 'versionId', ArgumentValue: id },
    });
  return id;
}

/**
 * Builds the error for a missing object or version.
 *
 * @param marker - The delete marker that was found instead, if any.
 */
export function notFoundError(
  { key }: S3Request,
  marker: FoundObject['record'] | null,
  versionId: string | null,
): S3Error {
  const headers =
    marker === null
      ? ['x-amz-delete-marker', 'false']
      : ['x-amz-delete-marker', 'true', 'x-amz-version-id', getVersionId(marker)];
  if (marker !== null && versionId !== null)
    return new S3Error('MethodNotAllowed', 'The specified version is a delete marker.', { headers });
  return versionId === null
    ? new S3Error('NoSuchKey', 'The specified key does not exist.', { details: { Key: key }, headers })
    : new S3Error('NoSuchVersion', 'The specified version does not exist.', {
        details: { Key: key, VersionId: versionId },
      });
}

export async function findVersion(request: S3Request, authz: Authorization): Promise<FoundObject> {
  const versionId = parseVersionId(request);
  // Reading metadata does not require the SSE-C key.
  const found = await request.store.objects.find(authz, versionId);
  if (found.kind === 'unavailable') throw toS3Error(found.code, found.detail);
  if (found.kind === 'absent') throw notFoundError(request, found.marker, versionId);
  return found;
}

/** Updates the attributes of the requested version and sends the response. */
export async function updateAttributes(
  request: S3Request,
  authz: Authorization,
  bucket: Bucket,
  change: (record: FoundObject['record']) => Attributes,
  status = 200,
): Promise<void> {
  const versionId = parseVersionId(request);
  const record = await request.store.objects.updateAttributes(authz, versionId, change);
  if (record === null) {
    // Throws the specific error for a delete marker or a missing version.
    await findVersion(request, authz);
    throw notFoundError(request, null, versionId);
  }
  request.respond(status, buildVersionHeader(bucket.versioning === 'off' ? null : getVersionId(record)));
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
  return request.authorize(action, bucket, key, parseVersionId(request));
}

export function requireObjectLock({ objectLock }: Bucket): void {
  if (objectLock === null) throw new S3Error('InvalidRequest', 'Bucket is missing Object Lock Configuration');
}
