import type { Permit } from '../../model/access/decision.ts';
import { attributeOf, etagOf, modifiedMs, tagsOf, tagsText, type Attributes } from '../../model/objects/attributes.ts';
import type { Bucket } from '../../model/objects/bucket.ts';
import { parseChecksum, type Checksum } from '../../model/objects/checksums.ts';
import { failedWrite, s3ErrorOf } from '../../model/objects/failures.ts';
import { aclOf, objectOwnerOf } from '../../model/objects/gatekeeper.ts';
import { hasLegalHold, retentionOf } from '../../model/objects/object-lock.ts';
import type { FoundObject } from '../../model/objects/objects.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { versionIdOf } from '../../model/objects/versions.ts';
import { httpDate } from '../http/http-date.ts';
import { aclDocument, checkObjectAcl, parseAclRequest } from './acl-document.ts';
import { readVerdict } from './conditions.ts';
import { isoDate } from './dates.ts';
import { checkCustomerKey } from './encryption-headers.ts';
import { absent, versionParameter } from './object-handlers.ts';
import { retentionAttributes, versionHeader } from './object-headers.ts';
import { parseInteger, type S3Request } from './s3-request.ts';
import { checkTags, parseTagging, taggingDocument, tagQuery, TAGS_HEADER } from './tag-document.ts';
import { parseXml, type XmlElement, type XmlNode } from './xml.ts';
import type { XmlDocumentName } from './xml-schemas.ts';

const MAX_SUBRESOURCE_BODY_BYTES = 256 * 1024;

async function findVersion(request: S3Request, permit: Permit): Promise<FoundObject> {
  const versionId = versionParameter(request);
  // Reading metadata does not require the SSE-C key.
  const found = await request.store.objects.find(permit, versionId);
  if (found.kind === 'unavailable') throw s3ErrorOf(found.code, found.detail);
  if (found.kind === 'absent') throw absent(request, found.marker, versionId);
  return found;
}

/** Updates the attributes of the requested version and sends the response. */
async function updateAttributes(
  request: S3Request,
  permit: Permit,
  bucket: Bucket,
  change: (record: FoundObject['record']) => Attributes,
  status = 200,
): Promise<void> {
  const versionId = versionParameter(request);
  const record = await request.store.objects.amend(permit, versionId, change);
  if (record === null) {
    // Throws the specific error for a delete marker or a missing version.
    await findVersion(request, permit);
    throw absent(request, null, versionId);
  }
  request.answer(status, versionHeader(bucket.versioning === 'off' ? null : versionIdOf(record)));
}

async function readSubresource(request: S3Request, root: XmlDocumentName): Promise<XmlElement> {
  return parseXml(await request.body(MAX_SUBRESOURCE_BODY_BYTES), root);
}

/** Replaces a provisional authorization, now that the body's condition values are in the headers of `request`. */
function reauthorize(request: S3Request, { action, key }: Permit, bucket: Bucket): Promise<Permit> {
  return request.need(action, bucket, key, versionParameter(request));
}

export async function getTagging(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const { record } = await findVersion(request, permit);
  const version = versionHeader(bucket.versioning === 'off' ? null : versionIdOf(record));
  request.answerXml(taggingDocument(tagsOf(record)), version);
}

export async function putTagging(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const tags = parseTagging(await readSubresource(request, 'Tagging'));
  checkTags(tags);
  const finalPermit = await reauthorize(request.withHeader(TAGS_HEADER, tagQuery(tags)), permit, bucket);
  await updateAttributes(request, finalPermit, bucket, () => ({ tags: tagsText(tags) }));
}

export async function deleteTagging(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  await updateAttributes(request, permit, bucket, () => ({ tags: null }), 204);
}

export async function getObjectAcl(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const { record } = await findVersion(request, permit);
  request.answerXml(aclDocument(objectOwnerOf(record, bucket), bucket.access.hasAcls ? aclOf(record) : null));
}

export async function putObjectAcl(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const body = await request.body(MAX_SUBRESOURCE_BODY_BYTES);
  const { record } = await findVersion(request, permit);
  const owner = objectOwnerOf(record, bucket);
  const acl = await parseAclRequest(request, body, { owner, acl: aclOf(record) }, bucket.owner);
  // The settings may have changed while the body arrived.
  checkObjectAcl(request, await request.store.buckets.get(bucket.name), acl);
  await updateAttributes(request, permit, bucket, (current) => {
    if (objectOwnerOf(current, bucket) !== owner)
      throw new S3Error('OperationAborted', 'The object was replaced during the request.');
    // An ACL stored before ACLs were disabled applies again when they are re-enabled.
    return bucket.access.hasAcls ? { acl: JSON.stringify(acl) } : {};
  });
}

export async function getRetention(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  requireObjectLock(bucket);
  const retention = retentionOf((await findVersion(request, permit)).record);
  if (retention === null)
    throw new S3Error('NoSuchObjectLockConfiguration', 'The specified object does not have a ObjectLock configuration');
  request.answerXml([
    'Retention',
    [
      ['Mode', retention.mode],
      ['RetainUntilDate', isoDate(retention.untilMs)],
    ],
  ]);
}

export async function putRetention(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const root = await readSubresource(request, 'Retention');
  requireObjectLock(bucket);
  const now = request.exchange.wallNow();
  const mode = root.textOf('Mode');
  const until = root.textOf('RetainUntilDate');
  const isEmpty = mode === null && until === null;
  if (!isEmpty) root.oneOf('Mode', ['GOVERNANCE', 'COMPLIANCE']);
  const requested: Attributes = isEmpty
    ? { 'retention-mode': null, 'retain-until': null }
    : retentionAttributes(mode ?? '', until ?? '', now);
  const isBypassed = request.flag('x-amz-bypass-governance-retention');
  const withRetention = request
    .withHeader('x-amz-object-lock-mode', mode ?? '')
    .withHeader('x-amz-object-lock-retain-until-date', until ?? '');
  const finalPermit = await reauthorize(withRetention, permit, bucket);
  if (isBypassed)
    await withRetention.need('s3:BypassGovernanceRetention', bucket, request.key, versionParameter(request));
  await updateAttributes(request, finalPermit, bucket, (record) => {
    const existing = retentionOf(record);
    const isExtension =
      existing !== null && mode === existing.mode && Number(requested['retain-until'] ?? 0) >= existing.untilMs;
    const isExpired = existing === null || existing.untilMs <= now;
    if (!isExtension && !isExpired && !(isBypassed && existing.mode === 'GOVERNANCE'))
      throw new S3Error('AccessDenied', 'An active retention period cannot be shortened or changed to another mode.');
    return requested;
  });
}

export async function getLegalHold(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  requireObjectLock(bucket);
  const { record } = await findVersion(request, permit);
  if (attributeOf(record, 'legal-hold') === null)
    throw new S3Error('NoSuchObjectLockConfiguration', 'The specified object does not have a ObjectLock configuration');
  request.answerXml(['LegalHold', [['Status', hasLegalHold(record) ? 'ON' : 'OFF']]]);
}

export async function putLegalHold(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const status = (await readSubresource(request, 'LegalHold')).oneOf('Status', ['ON', 'OFF']);
  requireObjectLock(bucket);
  const finalPermit = await reauthorize(request.withHeader('x-amz-object-lock-legal-hold', status), permit, bucket);
  await updateAttributes(request, finalPermit, bucket, () => ({ 'legal-hold': status }));
}

function requireObjectLock({ objectLock }: Bucket): void {
  if (objectLock === null) throw new S3Error('InvalidRequest', 'Bucket is missing Object Lock Configuration');
}

const ATTRIBUTES = ['ETag', 'Checksum', 'ObjectParts', 'StorageClass', 'ObjectSize'];

export async function getObjectAttributes(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const requested = (request.header('x-amz-object-attributes') ?? '').split(',').map((name) => name.trim());
  const invalidName = requested.find((name) => !ATTRIBUTES.includes(name));
  if (invalidName !== undefined) throw new S3Error('InvalidArgument', 'Invalid attribute name specified.');
  const { record, size } = await findVersion(request, permit);
  await checkCustomerKey(request, permit, record);
  const result = readVerdict(request, record);
  if (result === 'not-modified') return request.answer(304);
  if (result === 'failed') throw failedWrite({ kind: 'precondition-failed', current: record.version });
  const checksum = parseChecksum(attributeOf(record, 'checksum'));
  const has = (name: string): boolean => requested.includes(name);
  request.answerXml(
    [
      'GetObjectAttributesResponse',
      [
        has('ETag') ? ['ETag', etagOf(record)] : null,
        has('Checksum') && checksum !== null
          ? [
              'Checksum',
              [
                // Unlike HeadObject, AWS omits the "-N" suffix here; ObjectParts has the count.
                [`Checksum${checksum.algorithm}`, checksum.value.replace(/-\d+$/, '')],
                ['ChecksumType', checksum.type],
              ],
            ]
          : null,
        has('ObjectParts') ? await partsNode(request, record, checksum) : null,
        has('StorageClass') ? ['StorageClass', attributeOf(record, 'storage-class') ?? 'STANDARD'] : null,
        has('ObjectSize') ? ['ObjectSize', size] : null,
      ],
    ],
    [
      'last-modified',
      httpDate(modifiedMs(record)),
      ...versionHeader(bucket.versioning === 'off' ? null : versionIdOf(record)),
    ],
  );
}

/** Returns null if the object was not created by a multipart upload. */
async function partsNode(
  request: S3Request,
  record: FoundObject['record'],
  checksum: Checksum | null,
): Promise<XmlNode> {
  const id = attributeOf(record, 'parts');
  const manifest = id === null || !etagOf(record).includes('-') ? null : await request.store.parts.read(id);
  if (manifest === null) return null;
  const integerHeader = (name: string): number | null => parseInteger(name, request.header(name) ?? '', 0, 2 ** 31 - 1);
  const marker = integerHeader('x-amz-part-number-marker') ?? 0;
  const limit = Math.min(integerHeader('x-amz-max-parts') ?? 1000, 1000);
  // Numbered by position, like the partNumber of GetObject.
  const page = manifest.parts.slice(marker, marker + limit).map((part, i) => ({ ...part, number: marker + i + 1 }));
  return [
    'ObjectParts',
    [
      ['PartsCount', manifest.parts.length],
      ['PartNumberMarker', marker],
      ['NextPartNumberMarker', page.at(-1)?.number ?? 0],
      ['MaxParts', limit],
      ['IsTruncated', marker + page.length < manifest.parts.length],
      ...page.map((part): XmlNode => [
        'Part',
        [
          ['PartNumber', part.number],
          ['Size', part.size],
          checksum === null || part.checksum === null ? null : [`Checksum${checksum.algorithm}`, part.checksum],
        ],
      ]),
    ],
  ];
}
