import type { Authorization } from '../../../model/access/decision.ts';
import { getAttribute, getEtag, getLastModifiedMs } from '../../../model/objects/attributes.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { parseChecksum, type Checksum } from '../../../model/objects/checksums.ts';
import { toS3WriteError } from '../../../model/objects/failures.ts';
import type { FoundObject } from '../../../model/objects/objects.ts';
import { S3Error } from '../../../model/objects/s3-error.ts';
import { getVersionId } from '../../../model/objects/versions.ts';
import { formatHttpDate } from '../../http/http-date.ts';
import { evaluateReadConditions } from '../conditions.ts';
import { checkCustomerKey } from '../encryption-headers.ts';
import { buildVersionHeader } from '../object-headers.ts';
import { findVersion } from '../object-version.ts';
import { parseInteger, type S3Request } from '../s3-request.ts';
import type { XmlNode } from '../xml.ts';

const ATTRIBUTES = ['ETag', 'Checksum', 'ObjectParts', 'StorageClass', 'ObjectSize'];

export async function getObjectAttributes(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const requestedAttributes = (request.header('x-amz-object-attributes') ?? '').split(',').map((name) => name.trim());
  const invalidName = requestedAttributes.find((name) => !ATTRIBUTES.includes(name));
  if (invalidName !== undefined) throw new S3Error('InvalidArgument', 'Invalid attribute name specified.');
  const { record, size } = await findVersion(request, authz);
  await checkCustomerKey(request, authz, record);
  const result = evaluateReadConditions(request, record);
  if (result === 'not-modified') return request.respond(304);
  if (result === 'failed') throw toS3WriteError({ kind: 'precondition-failed', current: record.version });
  const checksum = parseChecksum(getAttribute(record, 'checksum'));
  const isRequested = (name: string): boolean => requestedAttributes.includes(name);
  request.respondXml(
    [
      'GetObjectAttributesResponse',
      [
        isRequested('ETag') ? ['ETag', getEtag(record)] : null,
        isRequested('Checksum') && checksum !== null
          ? [
              'Checksum',
              [
                // Unlike in HeadObject, AWS omits the "-N" part count suffix of the checksum here.
                [`Checksum${checksum.algorithm}`, checksum.value.replace(/-\d+$/, '')],
                ['ChecksumType', checksum.type],
              ],
            ]
          : null,
        isRequested('ObjectParts') ? await buildPartsNode(request, record, checksum) : null,
        isRequested('StorageClass') ? ['StorageClass', getAttribute(record, 'storage-class') ?? 'STANDARD'] : null,
        isRequested('ObjectSize') ? ['ObjectSize', size] : null,
      ],
    ],
    [
      'last-modified',
      formatHttpDate(getLastModifiedMs(record)),
      ...buildVersionHeader(bucket.versioning === 'off' ? null : getVersionId(record)),
    ],
  );
}

/** Returns null if the object was not created by a multipart upload. */
async function buildPartsNode(
  request: S3Request,
  record: FoundObject['record'],
  checksum: Checksum | null,
): Promise<XmlNode> {
  // The stored attribute `parts` holds the ID of the multipart manifest.
  const manifestId = getAttribute(record, 'parts');
  const manifest =
    manifestId === null || !getEtag(record).includes('-') ? null : await request.store.manifests.read(manifestId);
  if (manifest === null) return null;
  const parseIntegerHeader = (name: string): number | null =>
    parseInteger(name, request.header(name) ?? '', 0, 2 ** 31 - 1);
  const marker = parseIntegerHeader('x-amz-part-number-marker') ?? 0;
  const limit = Math.min(parseIntegerHeader('x-amz-max-parts') ?? 1000, 1000);
  // Parts are renumbered consecutively from 1, to match the partNumber parameter of GetObject.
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
