import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import {
  buildPageNodes,
  buildVersionNodes,
  loadImportStateNodes,
  loadMetadataNodes,
  loadOwnerNodes,
  parseListing,
} from '../listing-request.ts';
import type { S3Request } from '../s3-request.ts';
import type { XmlNode } from '../xml.ts';

export async function listObjectVersions(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const { store, query } = request;
  const listing = parseListing(request);
  const { prefix, encode } = listing;
  const keyMarker = query.get('key-marker') ?? '';
  const versionMarker = query.get('version-id-marker') ?? '';
  if (keyMarker === '' && versionMarker !== '')
    throw new S3Error('InvalidArgument', 'A version-id marker cannot be specified without a key marker.');
  const after = keyMarker === '' ? null : { key: keyMarker, versionId: versionMarker === '' ? null : versionMarker };
  // Reserve memory for two pages: one of current versions and one of noncurrent versions.
  await request.context.memory.reserve(listing.getPageBytes(2, bucket));
  const page = await store.listings.listVersions(authz, { ...listing, after });
  const buildOwner = await loadOwnerNodes(request, bucket, page.versions);
  const metadata = await loadMetadataNodes(request, bucket, page.versions, true);
  const importStates = await loadImportStateNodes(request, bucket, page.versions);
  const { next } = page;
  const extraNodes: readonly XmlNode[] = [
    ['Prefix', encode(prefix)],
    ['KeyMarker', encode(keyMarker)],
    ['VersionIdMarker', versionMarker],
    next === null ? null : ['NextKeyMarker', encode(next.key)],
    next === null || next.versionId === null ? null : ['NextVersionIdMarker', next.versionId],
  ];
  const versions = page.versions
    .values()
    .map(({ key, version, isLatest }, i): XmlNode => [
      version.kind === 'object' ? 'Version' : 'DeleteMarker',
      [
        ['Key', encode(key)],
        ['VersionId', version.id],
        ['IsLatest', isLatest],
        ...buildVersionNodes(version),
        buildOwner(version),
        ...(metadata[i] ?? []),
        ...(importStates[i] ?? []),
      ],
    ]);
  request.respondXml(['ListVersionsResult', buildPageNodes(bucket, listing, page, extraNodes, versions)]);
}
