import type { Bucket } from '../../../model/buckets/bucket.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { buildOwnerNode } from '../acl-document.ts';
import { formatIsoDate } from '../dates.ts';
import type { S3Request } from '../s3-request.ts';
import { loadDisplayNames } from '../user-lookup.ts';
import type { XmlNode } from '../xml.ts';
import { BUCKET_LISTING_BYTES } from '../../http/admission/request-memory.ts';

const MAX_PAGE_SIZE = 10_000;
/** The largest complete listing that fits one client's share of the memory budget. */
const MAX_UNPAGINATED_BUCKETS = 100_000;
/** An entry as a summary, as an XML tree and as text. */
const ENTRY_BYTES = 1024;

/** Without `max-buckets`, the listing is complete or fails: clients such as mc and rclone ignore its token. */
export async function listBuckets(request: S3Request): Promise<void> {
  const { store, principal, query, conditionValues } = request;
  const isPaginated = Boolean(query.get('max-buckets'));
  const pageSize = request.parseIntegerParameter('max-buckets', MAX_PAGE_SIZE, 1, MAX_PAGE_SIZE);
  const limit = isPaginated ? pageSize : MAX_UNPAGINATED_BUCKETS;
  const prefix = query.get('prefix') ?? '';
  const continuationToken = query.get('continuation-token') ?? '';
  const isInRegion = (query.get('bucket-region') || request.region) === request.region;
  const summarize = ({ name, createdMs }: Bucket): Pick<Bucket, 'name' | 'createdMs'> => ({ name, createdMs });
  const range = { prefix, after: continuationToken, limit: isInRegion ? limit + 1 : 0, conditionValues };
  await request.context.memory.reserve(BUCKET_LISTING_BYTES);
  const buckets = await store.buckets.listFor(principal, summarize, request.context.isClientWaiting, range);
  if (!isPaginated && buckets.length > limit)
    throw new S3Error('InvalidRequest', `There are more than ${limit} buckets. List them in pages, with max-buckets.`);
  // The settings of the buckets have been released, so their reservation covers the usual response.
  await request.context.memory.reserve(buckets.length * ENTRY_BYTES);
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
