/** What belongs to an object beside its body: tags, access list, locks, attributes. */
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

const DOCUMENT_BYTES_MAX = 256 * 1024;

async function find(request: S3Request, permit: Permit): Promise<FoundObject> {
  const versionId = versionParameter(request);
  // Tags and lists of an encrypted object are there without its key.
  const found = await request.store.objects.find(permit, versionId);
  if (found.kind === 'unavailable') throw s3ErrorOf(found.code, found.detail);
  if (found.kind === 'absent') throw absent(request, found.marker, versionId);
  return found;
}

/** Changes the attributes of the version that the request names. */
async function amend(
  request: S3Request,
  permit: Permit,
  bucket: Bucket,
  change: (record: FoundObject['record']) => Attributes,
  status = 200,
): Promise<void> {
  const versionId = versionParameter(request);
  const record = await request.store.objects.amend(permit, versionId, change);
  if (record === null) {
    // Throws the error that tells a delete marker from a missing version.
    await find(request, permit);
    throw absent(request, null, versionId);
  }
  request.answer(status, versionHeader(bucket.versioning === 'off' ? null : versionIdOf(record)));
}

async function document(request: S3Request, root: XmlDocumentName): Promise<XmlElement> {
  return parseXml(await request.body(DOCUMENT_BYTES_MAX), root);
}

/** Replaces a provisional permit, now that the body's condition values are in the headers of `request`. */
function reauthorize(request: S3Request, { action, key }: Permit, bucket: Bucket): Promise<Permit> {
  return request.need(action, bucket, key, versionParameter(request));
}

export async function getTagging(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const { record } = await find(request, permit);
  const version = versionHeader(bucket.versioning === 'off' ? null : versionIdOf(record));
  request.answerXml(taggingDocument(tagsOf(record)), version);
}

export async function putTagging(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const tags = parseTagging(await document(request, 'Tagging'));
  checkTags(tags);
  const confirmed = await reauthorize(request.withHeader(TAGS_HEADER, tagQuery(tags)), permit, bucket);
  await amend(request, confirmed, bucket, () => ({ tags: tagsText(tags) }));
}

export async function deleteTagging(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  await amend(request, permit, bucket, () => ({ tags: null }), 204);
}

export async function getObjectAcl(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const { record } = await find(request, permit);
  request.answerXml(aclDocument(objectOwnerOf(record, bucket), bucket.access.hasAcls ? aclOf(record) : null));
}

export async function putObjectAcl(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const body = await request.body(DOCUMENT_BYTES_MAX);
  const { record } = await find(request, permit);
  const owner = objectOwnerOf(record, bucket);
  const acl = await parseAclRequest(request, body, { owner, acl: aclOf(record) }, bucket.owner);
  // The settings may have changed while the body arrived.
  checkObjectAcl(request, await request.store.buckets.get(bucket.name), acl);
  await amend(request, permit, bucket, (current) => {
    if (objectOwnerOf(current, bucket) !== owner)
      throw new S3Error('OperationAborted', 'The object was replaced during the request.');
    // An ACL stored before ACLs were disabled applies again when they are re-enabled.
    return bucket.access.hasAcls ? { acl: JSON.stringify(acl) } : {};
  });
}

export async function getRetention(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  needLock(bucket);
  const retention = retentionOf((await find(request, permit)).record);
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
  const root = await document(request, 'Retention');
  needLock(bucket);
  const now = request.exchange.wallNow();
  const mode = root.textOf('Mode');
  const until = root.textOf('RetainUntilDate');
  const isEmpty = mode === null && until === null;
  if (!isEmpty) root.oneOf('Mode', ['GOVERNANCE', 'COMPLIANCE']);
  const wanted: Attributes = isEmpty
    ? { 'retention-mode': null, 'retain-until': null }
    : retentionAttributes(mode ?? '', until ?? '', now);
  const isBypassed = request.flag('x-amz-bypass-governance-retention');
  const described = request
    .withHeader('x-amz-object-lock-mode', mode ?? '')
    .withHeader('x-amz-object-lock-retain-until-date', until ?? '');
  const confirmed = await reauthorize(described, permit, bucket);
  if (isBypassed) await described.need('s3:BypassGovernanceRetention', bucket, request.key, versionParameter(request));
  await amend(request, confirmed, bucket, (record) => {
    const present = retentionOf(record);
    const isLonger =
      present !== null && mode === present.mode && Number(wanted['retain-until'] ?? 0) >= present.untilMs;
    const isOver = present === null || present.untilMs <= now;
    if (!isLonger && !isOver && !(isBypassed && present.mode === 'GOVERNANCE'))
      throw new S3Error('AccessDenied', 'The retention can be made longer, not shorter or weaker.');
    return wanted;
  });
}

export async function getLegalHold(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  needLock(bucket);
  const { record } = await find(request, permit);
  if (attributeOf(record, 'legal-hold') === null)
    throw new S3Error('NoSuchObjectLockConfiguration', 'The specified object does not have a ObjectLock configuration');
  request.answerXml(['LegalHold', [['Status', hasLegalHold(record) ? 'ON' : 'OFF']]]);
}

export async function putLegalHold(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const status = (await document(request, 'LegalHold')).oneOf('Status', ['ON', 'OFF']);
  needLock(bucket);
  const confirmed = await reauthorize(request.withHeader('x-amz-object-lock-legal-hold', status), permit, bucket);
  await amend(request, confirmed, bucket, () => ({ 'legal-hold': status }));
}

function needLock({ objectLock }: Bucket): void {
  if (objectLock === null) throw new S3Error('InvalidRequest', 'Bucket is missing Object Lock Configuration');
}

const ATTRIBUTES = ['ETag', 'Checksum', 'ObjectParts', 'StorageClass', 'ObjectSize'];

export async function getObjectAttributes(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  const wanted = (request.header('x-amz-object-attributes') ?? '').split(',').map((name) => name.trim());
  const wrong = wanted.find((name) => !ATTRIBUTES.includes(name));
  if (wrong !== undefined) throw new S3Error('InvalidArgument', 'Invalid attribute name specified.');
  const { record, size } = await find(request, permit);
  await checkCustomerKey(request, permit, record);
  const verdict = readVerdict(request, record);
  if (verdict === 'not-modified') return request.answer(304);
  if (verdict === 'failed') throw failedWrite({ kind: 'precondition-failed', current: record.version });
  const checksum = parseChecksum(attributeOf(record, 'checksum'));
  const has = (name: string): boolean => wanted.includes(name);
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

/** Null: the object was stored in one piece. */
async function partsNode(
  request: S3Request,
  record: FoundObject['record'],
  checksum: Checksum | null,
): Promise<XmlNode> {
  const id = attributeOf(record, 'parts');
  const list = id === null || !etagOf(record).includes('-') ? null : await request.store.parts.read(id);
  if (list === null) return null;
  const integerHeader = (name: string): number | null => parseInteger(name, request.header(name) ?? '', 0, 2 ** 31 - 1);
  const marker = integerHeader('x-amz-part-number-marker') ?? 0;
  const limit = Math.min(integerHeader('x-amz-max-parts') ?? 1000, 1000);
  // Numbered by position, like the partNumber of GetObject.
  const shown = list.parts.slice(marker, marker + limit).map((part, i) => ({ ...part, number: marker + i + 1 }));
  return [
    'ObjectParts',
    [
      ['PartsCount', list.parts.length],
      ['PartNumberMarker', marker],
      ['NextPartNumberMarker', shown.at(-1)?.number ?? 0],
      ['MaxParts', limit],
      ['IsTruncated', marker + shown.length < list.parts.length],
      ...shown.map((part): XmlNode => [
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
