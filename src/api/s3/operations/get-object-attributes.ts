import type { Authorization } from '../../../iam/access/decision.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import type { FoundObject } from '../../../model/objects/object-reader.ts';
import { formatHttpDate } from '../../http/request/http-date.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { createPreconditionFailedError, evaluateReadConditions } from '../conditions.ts';
import { buildVersionHeader } from '../object-headers.ts';
import { openVersion, readObjectParts, revealPartChecksum } from '../object-version.ts';
import { parseInteger, type S3Request } from '../s3-request.ts';
import type { XmlNode } from '../xml.ts';

const ATTRIBUTES = ['ETag', 'Checksum', 'ObjectParts', 'StorageClass', 'ObjectSize'];

export async function getObjectAttributes(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const requestedAttributes = (request.header('x-amz-object-attributes') ?? '').split(',').map((name) => name.trim());
  const invalidName = requestedAttributes.find((name) => !ATTRIBUTES.includes(name));
  if (invalidName !== undefined) throw new S3Error('InvalidArgument', 'Invalid attribute name specified.');
  // The size and checksums of an SSE-C object are disclosed only to a client that has its key.
  const object = await openVersion(request, authz, false);
  const { version } = object;
  const result = evaluateReadConditions(request, version);
  if (result === 'not-modified') return request.respond(304);
  if (result === 'failed') throw createPreconditionFailedError();
  const { etag, checksum, size } = version.content;
  const isRequested = (name: string): boolean => requestedAttributes.includes(name);
  request.respondXml(
    [
      'GetObjectAttributesResponse',
      [
        isRequested('ETag') ? ['ETag', etag] : null,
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
        isRequested('ObjectParts') ? await buildPartsNode(request, object) : null,
        isRequested('StorageClass') ? ['StorageClass', version.metadata.headers['storage-class'] ?? 'STANDARD'] : null,
        isRequested('ObjectSize') ? ['ObjectSize', size] : null,
      ],
    ],
    ['last-modified', formatHttpDate(version.modifiedMs), ...buildVersionHeader(bucket, version.id)],
  );
}

/** Returns null if the object was not created by a multipart upload. */
async function buildPartsNode(request: S3Request, object: FoundObject): Promise<XmlNode> {
  const parts = await readObjectParts(request, object);
  if (parts.length === 0) return null;
  const { checksum } = object.version.content;
  const parseIntegerHeader = (name: string): number | null =>
    parseInteger(name, request.header(name) ?? '', 0, 2 ** 31 - 1);
  const marker = parseIntegerHeader('x-amz-part-number-marker') ?? 0;
  const limit = Math.min(parseIntegerHeader('x-amz-max-parts') ?? 1000, 1000);
  // Parts are renumbered consecutively from 1, to match the partNumber parameter of GetObject.
  const page = parts
    .slice(marker, marker + limit)
    .map((part, i) => ({ number: marker + i + 1, size: part.size, checksum: revealPartChecksum(object, part) }));
  return [
    'ObjectParts',
    [
      ['PartsCount', parts.length],
      ['PartNumberMarker', marker],
      ['NextPartNumberMarker', page.at(-1)?.number ?? 0],
      ['MaxParts', limit],
      ['IsTruncated', marker + page.length < parts.length],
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
