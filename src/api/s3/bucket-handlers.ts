import type { Permit } from '../../model/access/decision.ts';
import { isOwner } from '../../model/access/principal.ts';
import { OBJECT_OWNERSHIPS, type Bucket } from '../../model/objects/bucket.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { checkOwnership, hasAclHeaders, ownerNode, parseAclHeaders } from './acl-document.ts';
import { isoDate } from './dates.ts';
import type { S3Request } from './s3-request.ts';
import { BUCKET_TAGS_MAX, checkTags, parseTags } from './tag-document.ts';
import { parseXml, type XmlNode } from './xml.ts';

const MAX_CONFIGURATION_BYTES = 64 * 1024;
/** S3 reports this region as an empty LocationConstraint. */
const DEFAULT_REGION = 'us-east-1';

export async function listBuckets(request: S3Request): Promise<void> {
  const { store, principal, query } = request;
  const limit = request.number('max-buckets', 10_000, 1, 10_000);
  const prefix = query.get('prefix') ?? '';
  const token = query.get('continuation-token') ?? '';
  const isInRegion = (query.get('bucket-region') || request.region) === request.region;
  const summarize = ({ name, createdMs }: Bucket): Pick<Bucket, 'name' | 'createdMs'> => ({ name, createdMs });
  const page: ReturnType<typeof summarize>[] = [];
  let next: string | null = null;
  const buckets = await store.buckets.allOf(principal, summarize, request.exchange.isAwaited);
  await request.exchange.recheckAccess();
  for (const bucket of buckets) {
    if (!isInRegion || !bucket.name.startsWith(prefix) || bucket.name <= token) continue;
    if (page.length === limit) {
      next = page.at(-1)?.name ?? null;
      break;
    }
    page.push(bucket);
  }
  request.answerXml([
    'ListAllMyBucketsResult',
    [
      ownerNode(request.user),
      [
        'Buckets',
        page.map(({ name, createdMs }): XmlNode => [
          'Bucket',
          [
            ['Name', name],
            ['CreationDate', isoDate(createdMs)],
            ['BucketRegion', request.region],
          ],
        ]),
      ],
      prefix === '' ? null : ['Prefix', prefix],
      next === null ? null : ['ContinuationToken', next],
    ],
  ]);
}

export async function createBucket(request: S3Request): Promise<void> {
  const { bucket, store, principal } = request;
  const body = await request.body(MAX_CONFIGURATION_BYTES);
  const configuration = body.length === 0 ? null : parseXml(body, 'CreateBucketConfiguration');
  const location = configuration?.textOf('LocationConstraint') ?? null;
  if (location !== null && location !== '' && !/^[a-z0-9-]{1,64}$/i.test(location))
    throw new S3Error('InvalidLocationConstraint', 'The specified location-constraint is not valid');
  const owner = request.user;
  const acl = hasAclHeaders(request) ? await parseAclHeaders(request, owner, owner) : null;
  const ownershipHeader = request.header('x-amz-object-ownership');
  const ownership =
    ownershipHeader === null ? null : OBJECT_OWNERSHIPS.find((candidate) => candidate === ownershipHeader);
  if (ownership === undefined)
    throw new S3Error('InvalidArgument', `Invalid ObjectOwnership: ${ownershipHeader ?? ''}`);
  checkOwnership(ownership ?? null, acl, owner);
  const hasLock = request.flag('x-amz-bucket-object-lock-enabled');
  if ((request.header('x-amz-bucket-namespace') ?? 'global') !== 'global')
    throw new S3Error('NotImplemented', 'Only the global bucket namespace is supported.');
  const tags = configuration?.children.filter(({ name }) => name === 'Tags').flatMap(parseTags) ?? [];
  checkTags(tags, BUCKET_TAGS_MAX);
  try {
    await store.buckets.create(
      bucket,
      {
        owner,
        acl,
        tags,
        location: location === '' ? null : location,
        ...(ownership !== null && { ownership }),
        ...(hasLock && { versioning: 'enabled', objectLock: { default: null } }),
      },
      isOwner(principal),
    );
  } catch (error) {
    // As on AWS, re-creating one's own bucket succeeds only in us-east-1.
    const isAlreadyOwned = error instanceof S3Error && error.code === 'BucketAlreadyOwnedByYou';
    if (!isAlreadyOwned || hasLock || !['', 'us-east-1'].includes(location ?? '')) throw error;
    const existing = await store.buckets.get(bucket);
    // Success would claim that these settings were applied.
    if (tags.length > 0 || (ownership ?? existing.ownership) !== existing.ownership) throw error;
    if (acl !== null || existing.acl !== null)
      throw new S3Error('BucketAlreadyExists', 'The bucket already exists with a different ACL.');
  }
  request.answer(200, ['location', `/${bucket}`]);
}

export function headBucket(request: S3Request): Promise<void> {
  request.answer(200, ['x-amz-bucket-region', request.region]);
  return Promise.resolve();
}

export async function deleteBucket(request: S3Request, _permit: Permit, bucket: Bucket): Promise<void> {
  await request.store.buckets.delete(bucket);
  request.answer(204);
}

export type BucketHandler = (request: S3Request, permit: Permit, bucket: Bucket) => Promise<void>;

export const bucketLocation: BucketHandler = (request, _permit, { location }) => {
  request.answerXml(['LocationConstraint', location ?? (request.region === DEFAULT_REGION ? '' : request.region)]);
  return Promise.resolve();
};
