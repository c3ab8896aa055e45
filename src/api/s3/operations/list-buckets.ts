import type { Bucket } from '../../../model/buckets/bucket.ts';
import { buildOwnerNode } from '../acl-document.ts';
import { formatIsoDate } from '../dates.ts';
import type { S3Request } from '../s3-request.ts';
import { loadDisplayNames } from '../user-lookup.ts';
import type { XmlNode } from '../xml.ts';
import { BUCKET_LISTING_BYTES } from '../../http/request-memory.ts';

export async function listBuckets(request: S3Request): Promise<void> {
  const { store, principal, query, conditionValues } = request;
  const limit = request.parseIntegerParameter('max-buckets', 10_000, 1, 10_000);
  const prefix = query.get('prefix') ?? '';
  const continuationToken = query.get('continuation-token') ?? '';
  const isInRegion = (query.get('bucket-region') || request.region) === request.region;
  const summarize = ({ name, createdMs }: Bucket): Pick<Bucket, 'name' | 'createdMs'> => ({ name, createdMs });
  const range = { prefix, after: continuationToken, limit: isInRegion ? limit + 1 : 0, conditionValues };
  await request.context.memory.reserve(BUCKET_LISTING_BYTES);
  const buckets = await store.buckets.listFor(principal, summarize, request.context.isClientWaiting, range);
  await request.context.accessChecks.recheckIfDue();
  const page = buckets.slice(0, limit);
  const nextToken = buckets.length > limit ? (page.at(-1)?.name ?? null) : null;
  request.respondXml([
    'ListAllMyBucketsResult',
    [
      buildOwnerNode(await loadDisplayNames(request, [request.user]), request.user),
      [
        'Buckets',
        page.map(({ name, createdMs }): XmlNode => [
          'Bucket',
          [
            ['Name', name],
            ['CreationDate', formatIsoDate(createdMs)],
            ['BucketRegion', request.region],
          ],
        ]),
      ],
      prefix === '' ? null : ['Prefix', prefix],
      nextToken === null ? null : ['ContinuationToken', nextToken],
    ],
  ]);
}
