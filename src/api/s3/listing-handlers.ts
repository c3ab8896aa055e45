import type { Permit } from '../../model/access/decision.ts';
import { attributeOf, etagOf, modifiedMs, sizeOf } from '../../model/objects/attributes.ts';
import type { Bucket } from '../../model/objects/bucket.ts';
import { parseChecksum } from '../../model/objects/checksums.ts';
import {
  listKeys,
  listVersions,
  listWithoutUserMeta,
  resolveMarker,
  type KeysPage,
  type ListPlace,
} from '../../model/objects/listing.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { isVersionId } from '../../model/objects/versions.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { objectOwnerOf } from '../../model/objects/gatekeeper.ts';
import { ownerNode } from './acl-document.ts';
import { isoDate } from './dates.ts';
import type { S3Request } from './s3-request.ts';
import type { XmlNode } from './xml.ts';

const MAX_KEYS = 1000;

interface Listing {
  readonly prefix: string;
  readonly delimiter: string | null;
  readonly limit: number;
  readonly encode: (text: string) => string;
  readonly isEncoded: boolean;
}

function parseListing(request: S3Request): Listing {
  const { query } = request;
  const delimiter = query.get('delimiter') ?? '';
  return {
    prefix: query.get('prefix') ?? '',
    delimiter: delimiter === '' ? null : delimiter,
    limit: Math.min(request.number('max-keys', MAX_KEYS, 0, 2 ** 31 - 1), MAX_KEYS),
    encode: encoder(request),
    isEncoded: query.get('encoding-type') === 'url',
  };
}

/**
 * Returns the key encoder that encoding-type selects: identity, or percent-encoding that preserves slashes.
 *
 * @throws S3Error InvalidArgument.
 */
export function encoder({ query }: S3Request): (text: string) => string {
  const type = query.get('encoding-type');
  if (type === undefined) return (text) => text;
  if (type !== 'url') throw new S3Error('InvalidArgument', 'Invalid Encoding Method specified in Request');
  return (text) =>
    encodeURIComponent(text)
      .replaceAll('%2F', '/')
      .replace(/[!'()*]/g, escapeCharacter);
}

function escapeCharacter(character: string): string {
  return `%${character.charCodeAt(0).toString(16).toUpperCase()}`;
}

export async function listObjects(request: S3Request, _permit: Permit, bucket: Bucket): Promise<void> {
  const listing = parseListing(request);
  const { prefix, encode } = listing;
  const marker = request.query.get('marker') ?? '';
  await respondWithKeys(request, bucket, listing, {
    after: marker === '' ? null : resolveMarker(marker, listing),
    hasOwner: true,
    own: ({ next }) => [
      // As on AWS, ListObjects (V1) does not encode Prefix.
      ['Prefix', prefix],
      ['Marker', encode(marker)],
      next === null ? null : ['NextMarker', encode(next.text)],
    ],
  });
}

export async function listObjectsV2(request: S3Request, _permit: Permit, bucket: Bucket): Promise<void> {
  const { query } = request;
  const listing = parseListing(request);
  const { prefix, encode } = listing;
  if (!['2', ''].includes(query.get('list-type') ?? ''))
    throw new S3Error('InvalidArgument', 'Invalid List Type specified in Request');
  const token = query.get('continuation-token');
  const startAfter = query.get('start-after') ?? '';
  await respondWithKeys(request, bucket, listing, {
    after:
      token !== undefined && token !== ''
        ? parseToken(token)
        : startAfter === ''
          ? null
          : resolveMarker(startAfter, listing),
    hasOwner: request.flag('?fetch-owner'),
    own: ({ next, objects, commonPrefixes }) => [
      ['Prefix', encode(prefix)],
      startAfter === '' ? null : ['StartAfter', encode(startAfter)],
      token === undefined ? null : ['ContinuationToken', token],
      next === null ? null : ['NextContinuationToken', encodeToken(next)],
      ['KeyCount', objects.length + commonPrefixes.length],
    ],
  });
}

interface KeyListingOptions {
  readonly after: ListPlace | null;
  readonly hasOwner: boolean;
  /** Returns the response elements that differ between V1 and V2. */
  readonly own: (page: KeysPage) => readonly XmlNode[];
}

async function respondWithKeys(
  request: S3Request,
  bucket: Bucket,
  listing: Listing,
  { after, hasOwner, own }: KeyListingOptions,
): Promise<void> {
  const { objects } = request.store;
  const { prefix, delimiter, limit, encode } = listing;
  const options = { bucket: bucket.name, prefix, delimiter, limit, after };
  const page = await request.exchange.runListing(limit, () =>
    listKeys((listRequest) => objects.list(listRequest), options),
  );
  const contents = page.objects.map(({ key, record }): XmlNode => [
    'Contents',
    [['Key', encode(key)], ...objectNodes(record), hasOwner ? objectOwnerNode(record, bucket) : null],
  ]);
  request.answerXml(['ListBucketResult', pageNodes(bucket, listing, page, own(page), contents)]);
}

/** Builds the response elements that all object listings share. */
function pageNodes(
  bucket: Bucket,
  { delimiter, limit, encode, isEncoded }: Listing,
  { next, commonPrefixes }: { readonly next: object | null; readonly commonPrefixes: readonly string[] },
  own: readonly XmlNode[],
  entries: readonly XmlNode[],
): readonly XmlNode[] {
  return [
    ['Name', bucket.name],
    ...own,
    ['MaxKeys', limit],
    delimiter === null ? null : ['Delimiter', encode(delimiter)],
    isEncoded ? ['EncodingType', 'url'] : null,
    ['IsTruncated', next !== null],
    ...entries,
    ...commonPrefixes.map((text): XmlNode => ['CommonPrefixes', [['Prefix', encode(text)]]]),
  ];
}

function encodeToken({ kind, text }: ListPlace): string {
  return Buffer.from(`${kind === 'key' ? 'k' : 'g'}${text}`).toString('base64url');
}

function parseToken(token: string): ListPlace {
  const text = Buffer.from(token, 'base64url').toString('utf8');
  const kind = text.startsWith('k') ? 'key' : text.startsWith('g') ? 'group' : null;
  if (kind === null) throw new S3Error('InvalidArgument', 'The continuation token provided is incorrect');
  return { kind, text: text.slice(1) };
}

function objectNodes(record: LiveRecord): readonly XmlNode[] {
  const checksum = parseChecksum(attributeOf(record, 'checksum'));
  return [
    ['LastModified', isoDate(modifiedMs(record))],
    ['ETag', `"${etagOf(record)}"`],
    checksum === null ? null : ['ChecksumAlgorithm', checksum.algorithm],
    checksum === null ? null : ['ChecksumType', checksum.type],
    ['Size', sizeOf(record)],
    ['StorageClass', attributeOf(record, 'storage-class') ?? 'STANDARD'],
  ];
}

function objectOwnerNode(record: LiveRecord, bucket: Bucket): XmlNode {
  return ownerNode(objectOwnerOf(record, bucket));
}

export async function listObjectVersions(request: S3Request, _permit: Permit, bucket: Bucket): Promise<void> {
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
  // Holds one page each of current and noncurrent versions in memory.
  const page = await request.exchange.runListing(2 * limit, () =>
    listVersions({ list: (listRequest) => listWithoutUserMeta(store.registers, listRequest) }, options),
  );
  const { next } = page;
  const own: readonly XmlNode[] = [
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
      ...(isMarker ? [['LastModified', isoDate(modifiedMs(record))] as const] : objectNodes(record)),
      objectOwnerNode(record, bucket),
    ],
  ]);
  request.answerXml(['ListVersionsResult', pageNodes(bucket, listing, page, own, versions)]);
}
