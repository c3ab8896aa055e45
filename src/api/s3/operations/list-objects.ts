import type { ListPosition } from '../../../common/domain/registers/list-cursor.ts';
import { takeAll } from '../../../common/domain/take-all.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import type { KeysPage } from '../../../model/objects/listings.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import {
  buildVersionNodes,
  buildPageNodes,
  loadMetadataNodes,
  loadOwnerNodes,
  parseListing,
  type ListingRequest,
} from '../listing-request.ts';
import type { S3Request } from '../s3-request.ts';
import type { XmlNode } from '../xml.ts';

export async function listObjects(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const listing = parseListing(request);
  const { prefix, encode } = listing;
  const marker = request.query.get('marker') ?? '';
  await respondWithKeys(request, authz, bucket, listing, {
    after: marker === '' ? null : { kind: 'name', text: marker },
    hasOwner: true,
    extraNodes: ({ next }) => [
      // As on AWS, ListObjects (V1) does not encode Prefix.
      ['Prefix', prefix],
      ['Marker', encode(marker)],
      next === null ? null : ['NextMarker', encode(next.text)],
    ],
  });
}

export async function listObjectsV2(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const { query } = request;
  const listing = parseListing(request);
  const { prefix, encode } = listing;
  if (!['2', ''].includes(query.get('list-type') ?? ''))
    throw new S3Error('InvalidArgument', 'Invalid List Type specified in Request');
  const token = query.get('continuation-token');
  const startAfter = query.get('start-after') ?? '';
  await respondWithKeys(request, authz, bucket, listing, {
    after:
      token !== undefined && token !== ''
        ? parseToken(token)
        : startAfter === ''
          ? null
          : { kind: 'name', text: startAfter },
    hasOwner: request.parseFlag('?fetch-owner'),
    extraNodes: ({ next, objects, commonPrefixes }) => [
      ['Prefix', encode(prefix)],
      startAfter === '' ? null : ['StartAfter', encode(startAfter)],
      token === undefined ? null : ['ContinuationToken', token],
      next === null ? null : ['NextContinuationToken', encodeToken(next)],
      ['KeyCount', objects.length + commonPrefixes.length],
    ],
  });
}

interface KeyListingOptions {
  readonly after: ListPosition | null;
  readonly hasOwner: boolean;
  /** Returns the response elements that differ between V1 and V2. */
  readonly extraNodes: (page: KeysPage) => readonly XmlNode[];
}

async function respondWithKeys(
  request: S3Request,
  authz: Authorization,
  bucket: Bucket,
  listing: ListingRequest,
  { after, hasOwner, extraNodes }: KeyListingOptions,
): Promise<void> {
  const { encode } = listing;
  await request.context.memory.reserve(listing.getPageBytes(1, bucket));
  const page = await request.store.listings.listKeys(authz, { ...listing, after });
  const buildOwner = hasOwner ? await loadOwnerNodes(request, bucket, page.objects) : null;
  const metadata = await loadMetadataNodes(request, bucket, page.objects, false);
  const pageNodes = extraNodes(page);
  const contents = takeAll(page.objects)
    .values()
    .map(({ key, version }, i): XmlNode => {
      const nodes: XmlNode[] = [['Key', encode(key)]];
      nodes.push(...buildVersionNodes(version), buildOwner?.(version));
      if (metadata[i] !== undefined) nodes.push(...metadata[i]);
      return ['Contents', nodes];
    });
  request.respondXml(['ListBucketResult', buildPageNodes(bucket, listing, page, pageNodes, contents)]);
}

/** Encodes a continuation token. The first character marks the last entry as a key (k) or a common prefix (g). */
function encodeToken({ kind, text }: ListPosition): string {
  return Buffer.from(`${kind === 'name' ? 'k' : 'g'}${text}`).toString('base64url');
}

function parseToken(token: string): ListPosition {
  const text = Buffer.from(token, 'base64url').toString('utf8');
  const kind = text.startsWith('k') ? 'name' : text.startsWith('g') ? 'prefix' : null;
  if (kind === null) throw new S3Error('InvalidArgument', 'The continuation token provided is incorrect');
  return { kind, text: text.slice(1) };
}
