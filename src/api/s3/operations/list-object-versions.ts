import type { Authorization } from '../../../model/access/decision.ts';
import { getLastModifiedMs } from '../../../model/objects/attributes.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { listVersions, listWithoutUserMeta } from '../../../model/objects/listing.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { isVersionId } from '../../../model/objects/versions.ts';
import { formatIsoDate } from '../dates.ts';
import { buildObjectNodes, buildObjectOwnerNode, buildPageNodes, parseListing } from '../listing-request.ts';
import type { S3Request } from '../s3-request.ts';
import type { XmlNode } from '../xml.ts';

export async function listObjectVersions(request: S3Request, _authz: Authorization, bucket: Bucket): Promise<void> {
  const { store, query } = request;
  const listing = parseListing(request);
  const { prefix, delimiter, limit, encode } = listing;
  const keyMarker = query.get('key-marker') ?? '';
  const versionMarker = query.get('version-id-marker') ?? '';
  if (keyMarker === '' && versionMarker !== '')
    throw new S3Error('InvalidArgument', 'A version-id marker cannot be specified without a key marker.');
  if (versionMarker !== '' && !isVersionId(versionMarker))
    throw new S3Error('InvalidArgument', 'Invalid version id specified');
  const after = keyMarker === '' ? null : { key: keyMarker, versionId: versionMarker === '' ? null : versionMarker };
  const options = { bucket: bucket.name, prefix, delimiter, limit, after };
  // Reserve memory for two pages: one of current versions and one of noncurrent versions.
  const page = await request.exchange.runListing(2 * limit, () =>
    listVersions({ list: (listRequest) => listWithoutUserMeta(store.registers, listRequest) }, options),
  );
  const { next } = page;
  const extraNodes: readonly XmlNode[] = [
    ['Prefix', encode(prefix)],
    ['KeyMarker', encode(keyMarker)],
    ['VersionIdMarker', versionMarker],
    next === null ? null : ['NextKeyMarker', encode(next.key)],
    next === null || next.versionId === null ? null : ['NextVersionIdMarker', next.versionId],
  ];
  const versions = page.versions.map(({ key, versionId, isLatest, isMarker, record }): XmlNode => [
    isMarker ? 'DeleteMarker' : 'Version',
    [
      ['Key', encode(key)],
      ['VersionId', versionId],
      ['IsLatest', isLatest],
      ...(isMarker ? [['LastModified', formatIsoDate(getLastModifiedMs(record))] as const] : buildObjectNodes(record)),
      buildObjectOwnerNode(record, bucket),
    ],
  ]);
  request.respondXml(['ListVersionsResult', buildPageNodes(bucket, listing, page, extraNodes, versions)]);
}
