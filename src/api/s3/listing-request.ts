import type { Bucket } from '../../model/buckets/bucket.ts';
import { getObjectOwner } from '../../model/objects/authorizer.ts';
import type { PageRequest } from '../../model/objects/listings.ts';
import type { Version } from '../../model/records/object-version.ts';
import { S3Error } from '../http/s3-error.ts';
import { buildOwnerNode } from './acl-document.ts';
import { formatIsoDate } from './dates.ts';
import type { S3Request } from './s3-request.ts';
import { loadDisplayNames } from './user-lookup.ts';
import type { XmlNode } from './xml.ts';

const MAX_KEYS = 1000;

export interface ListingRequest extends PageRequest {
  readonly encode: (text: string) => string;
  readonly isEncoded: boolean;
}

export function parseListing(request: S3Request): ListingRequest {
  const { query } = request;
  const delimiter = query.get('delimiter') ?? '';
  return {
    prefix: query.get('prefix') ?? '',
    delimiter: delimiter === '' ? null : delimiter,
    limit: Math.min(request.parseIntegerParameter('max-keys', MAX_KEYS, 0, 2 ** 31 - 1), MAX_KEYS),
    encode: createKeyEncoder(request),
    isEncoded: query.get('encoding-type') === 'url',
  };
}

/**
 * Returns the object key encoder for the encoding-type parameter. With "url", keys are percent-encoded except for
 * slashes. Without the parameter, keys are unchanged.
 *
 * @throws S3Error InvalidArgument.
 */
export function createKeyEncoder({ query }: S3Request): (text: string) => string {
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

/** Builds the response elements that all object listings share. */
export function buildPageNodes(
  bucket: Bucket,
  { delimiter, limit, encode, isEncoded }: ListingRequest,
  { next, commonPrefixes }: { readonly next: object | null; readonly commonPrefixes: readonly string[] },
  extraNodes: readonly XmlNode[],
  entries: readonly XmlNode[],
): readonly XmlNode[] {
  return [
    ['Name', bucket.name],
    ...extraNodes,
    ['MaxKeys', limit],
    delimiter === null ? null : ['Delimiter', encode(delimiter)],
    isEncoded ? ['EncodingType', 'url'] : null,
    ['IsTruncated', next !== null],
    ...entries,
    ...commonPrefixes.map((text): XmlNode => ['CommonPrefixes', [['Prefix', encode(text)]]]),
  ];
}

/** Builds the elements that describe an object version or a delete marker. */
export function buildVersionNodes(version: Version): readonly XmlNode[] {
  const lastModified: XmlNode = ['LastModified', formatIsoDate(version.modifiedMs)];
  if (version.kind !== 'object') return [lastModified];
  const { etag, checksum, size } = version.content;
  return [
    lastModified,
    ['ETag', `"${etag}"`],
    checksum === null ? null : ['ChecksumAlgorithm', checksum.algorithm],
    checksum === null ? null : ['ChecksumType', checksum.type],
    ['Size', size],
    ['StorageClass', version.metadata.headers['storage-class'] ?? 'STANDARD'],
  ];
}

/** Looks up the owners of the listed versions, and returns a function that builds the Owner element of each. */
export async function loadOwnerNodes(
  request: S3Request,
  bucket: Bucket,
  entries: readonly { readonly version: Version }[],
): Promise<(version: Version) => XmlNode> {
  const getOwner = (version: Version): string =>
    version.kind === 'object' ? getObjectOwner(version, bucket) : bucket.owner;
  const names = await loadDisplayNames(
    request,
    entries.map(({ version }) => getOwner(version)),
  );
  return (version) => buildOwnerNode(names, getOwner(version));
}
