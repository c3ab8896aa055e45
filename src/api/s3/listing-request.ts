import { decodeHeaderText } from '../../common/domain/http/header-text.ts';
import {
  digestMetadata,
  digestProtection,
  digestUserMetadata,
  IMPORT_STATE_HEADER,
} from '../../common/domain/http/import-state.ts';
import type { Meta } from '../../common/domain/registers/object-operation.ts';
import { isPrivateAcl } from '../../iam/access/acl.ts';
import { toVersionedAction, type Action } from '../../iam/access/actions.ts';
import { retainPolicy, type Bucket } from '../../model/buckets/bucket.ts';
import { getObjectOwner } from '../../model/objects/authorizer.ts';
import type { ListPageRequest } from '../../model/objects/listings.ts';
import { getImportOrigin, type ObjectMetadata, type Version } from '../../model/records/object-version.ts';
import { estimateListingBytes, estimatePolicyBytes } from '../http/admission/request-memory.ts';
import { NOT_IN_XML } from '../../common/domain/text/xml-characters.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { buildOwnerNode } from './acl-document.ts';
import { formatIsoDate } from './dates.ts';
import type { S3Request } from './s3-request.ts';
import { encodeTagQuery } from './tag-document.ts';
import { loadDisplayNames } from './user-lookup.ts';
import type { XmlNode } from './xml.ts';

const MAX_KEYS = 1000;
/** An entry with metadata and tags can be this many times as large as one without, so such a page is shorter. */
const METADATA_SIZE_FACTOR = 5;
/** Limits policy evaluation for the metadata of a page to about 50 ms. The remaining entries get none. */
const MAX_METADATA_POLICY_STEPS = 20_000_000;

export interface ListingRequest extends ListPageRequest {
  readonly encode: (text: string) => string;
  readonly isEncoded: boolean;
  /** Returns the memory to reserve for that many pages. */
  readonly getPageBytes: (pageCount: number, bucket: Bucket) => number;
}

export function parseListing(request: S3Request): ListingRequest {
  const { query } = request;
  const delimiter = query.get('delimiter') ?? '';
  const includesMetadata = request.parseFlag('?metadata');
  const includesImportState = request.parseFlag(IMPORT_STATE_HEADER);
  const factor = includesMetadata ? METADATA_SIZE_FACTOR : 1;
  const limit = Math.min(request.parseIntegerParameter('max-keys', MAX_KEYS, 0, 2 ** 31 - 1), MAX_KEYS / factor);
  return {
    prefix: query.get('prefix') ?? '',
    delimiter: delimiter === '' ? null : delimiter,
    limit,
    includesMetadata,
    ...(includesImportState && { summarizeMetadata: summarizeUserMetadata }),
    isClientWaiting: request.context.isClientWaiting,
    getPageBytes: (pageCount, { policy }) =>
      factor * estimateListingBytes(pageCount * limit) +
      (includesMetadata || includesImportState ? estimatePolicyBytes(request.principal, policy) : 0),
    encode: createKeyEncoder(request),
    isEncoded: isUrlEncoded(request),
  };
}

/**
 * Returns the object key encoder for the encoding-type parameter. With "url", keys are percent-encoded except for
 * slashes. Without the parameter, keys are unchanged.
 *
 * @throws S3Error InvalidArgument.
 */
export function createKeyEncoder(request: S3Request): (text: string) => string {
  if (!request.query.has('encoding-type')) return (text) => text;
  if (!isUrlEncoded(request)) throw new S3Error('InvalidArgument', 'Invalid Encoding Method specified in Request');
  return (text) =>
    encodeURIComponent(text)
      .replaceAll('%2F', '/')
      .replace(/[!'()*]/g, escapeCharacter);
}

export function isUrlEncoded({ query }: S3Request): boolean {
  return query.get('encoding-type')?.toLowerCase() === 'url';
}

function escapeCharacter(character: string): string {
  return `%${character.charCodeAt(0).toString(16).toUpperCase()}`;
}

/** Yields the elements of an object listing. Built one at a time, they are garbage before the next collection. */
export function* buildPageNodes(
  bucket: Bucket,
  { delimiter, limit, encode, isEncoded }: ListingRequest,
  { next, commonPrefixes }: { readonly next: object | null; readonly commonPrefixes: readonly string[] },
  extraNodes: readonly XmlNode[],
  entries: Iterable<XmlNode>,
): Iterable<XmlNode> {
  yield* [
    ['Name', bucket.name],
    ...extraNodes,
    ['MaxKeys', limit],
    delimiter === null ? null : ['Delimiter', encode(delimiter)],
    isEncoded ? ['EncodingType', 'url'] : null,
    ['IsTruncated', next !== null],
  ] satisfies XmlNode[];
  yield* entries;
  for (const text of commonPrefixes) yield ['CommonPrefixes', [['Prefix', encode(text)]]];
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

/**
 * Returns the elements of MinIO's extension `?metadata=true` for each entry, by which `mc find` selects objects. They
 * reveal only what HeadObject and GetObjectTagging would return to the client.
 *
 * @param hasVersionIds - Whether the listing names versions, which have their own actions.
 */
export async function loadMetadataNodes(
  request: S3Request,
  initialBucket: Bucket,
  entries: readonly { readonly key: string; readonly version: Version }[],
  hasVersionIds: boolean,
): Promise<readonly (readonly XmlNode[])[]> {
  if (!request.parseFlag('?metadata')) return [];
  request.startBatch(MAX_METADATA_POLICY_STEPS);
  const { principal, conditionValues, sharedBudget, store } = request;
  const bucket = retainPolicy(initialBucket);
  const build = (key: string, version: Version): readonly XmlNode[] => {
    if (version.kind !== 'object') return [];
    const isAllowed = (action: Action): boolean => {
      const target = hasVersionIds ? { action: toVersionedAction(action), versionId: version.id } : { action };
      const query = { principal, conditionValues, sharedBudget, ...target };
      return store.authorizer.authorizeVersion(query, bucket, key, version) !== null;
    };
    const { metadata, protection, content } = version;
    const isReadable = content.encryption?.kind !== 'sse-c' && isAllowed('s3:GetObject');
    const hasTags = protection.tags.length > 0 && isAllowed('s3:GetObjectTagging');
    return [
      isReadable ? ['UserMetadata', buildMetadataNodes(metadata)] : null,
      hasTags ? ['UserTags', encodeTagQuery(protection.tags)] : null,
    ];
  };
  const nodes: (readonly XmlNode[])[] = [];
  for (const { key, version } of entries) {
    await request.context.pace();
    nodes.push(build(key, version));
  }
  return nodes;
}

/**
 * Returns the elements by which `dht import` recognizes an unchanged version. An entry lacks those that the client
 * could not learn from other requests, so that an omission never looks like a version without tags.
 */
export async function loadImportStateNodes(
  request: S3Request,
  initialBucket: Bucket,
  entries: readonly { readonly key: string; readonly version: Version }[],
): Promise<readonly (readonly XmlNode[])[]> {
  if (!request.parseFlag(IMPORT_STATE_HEADER)) return [];
  request.startBatch(MAX_METADATA_POLICY_STEPS);
  const { principal, conditionValues, sharedBudget, store } = request;
  const bucket = retainPolicy(initialBucket);
  const isSummarized = !request.parseFlag('?metadata');
  const actions: Action[] = ['s3:GetObjectVersionTagging', 's3:GetObjectVersionAcl'];
  if (bucket.objectLock !== null) actions.push('s3:GetObjectRetention', 's3:GetObjectLegalHold');
  const build = (key: string, version: Version): readonly XmlNode[] => {
    const object = version.kind === 'object' ? version : null;
    const isAllowed = (action: Action): boolean => {
      const query = { principal, conditionValues, sharedBudget, action, versionId: version.id };
      return store.authorizer.authorizeVersion(query, bucket, key, object) !== null;
    };
    const mayImport = isAllowed('s3:ImportObject');
    const origin: XmlNode = mayImport ? ['ImportOrigin', getImportOrigin(version) ?? 'client'] : null;
    if (object === null || object.hasUnverifiedTags === true || !actions.every(isAllowed)) return [origin];
    const owner = getObjectOwner(object, bucket);
    const acl = (bucket.access.hasAcls ? object.protection.acl : null) ?? [];
    const grantCount = acl.filter((grant) => !isPrivateAcl([grant], owner)).length;
    return [
      origin,
      ['ProtectionDigest', digestProtection(object.protection)],
      ['GrantCount', grantCount],
      mayImport && isSummarized && isAllowed('s3:GetObjectVersion')
        ? ['MetadataDigest', digestStoredMetadata(object.metadata)]
        : null,
    ];
  };
  const nodes: (readonly XmlNode[])[] = [];
  for (const { key, version } of entries) {
    await request.context.pace();
    nodes.push(build(key, version));
  }
  return nodes;
}

/** A full page of user metadata would take too much memory, so each record's is reduced as it arrives. */
function summarizeUserMetadata(meta: Meta): Meta {
  return [['digest', digestUserMetadata(meta.map(([name, value]) => [`x-amz-meta-${name}`, decodeLossily(value)]))]];
}

/** @param user - The result of `summarizeUserMetadata`, or empty. */
function digestStoredMetadata({ contentType, headers, user }: ObjectMetadata): string {
  const entries = Object.entries({ ...headers, 'content-type': contentType });
  const decoded = entries.map(([name, value]) => [name, decodeLossily(value)] as const);
  return digestMetadata(decoded, user[0]?.[1]);
}

/** Unlike `decodeHeaderText`, this replaces invalid UTF-8, as MinIO's listing does. */
function decodeLossily(value: string): string {
  return Buffer.from(value, 'latin1').toString();
}

/** Each element is named after a header, in MinIO's spelling. Headers that are not valid XML names are omitted. */
function buildMetadataNodes({ contentType, headers, user }: ObjectMetadata): readonly XmlNode[] {
  const capitalize = (name: string): string => name.replace(/(?<=^|-)[a-z]/g, (letter) => letter.toUpperCase());
  const entries: (readonly [string, string])[] = [
    ['content-type', contentType],
    ...Object.entries(headers).filter(([name]) => /^(?:c|expires$)/.test(name)),
    ...user.map(([name, value]) => [capitalize(`x-amz-meta-${name}`), value] as const),
  ];
  return entries
    .filter(([name]) => /^[\w.-]+$/.test(name))
    .map(([name, value]) => [name, decodeHeaderText(value)] as const)
    .filter(([, text]) => !NOT_IN_XML.test(text));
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
