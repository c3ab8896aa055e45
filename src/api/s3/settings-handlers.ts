/**
 * Settings of a bucket, each a document that is read, replaced and deleted. Those that this service doesn't have answer
 * a read with what a new bucket has, because programs stop at their start otherwise; to set one is refused clearly.
 */
import { isPublicPolicy, parsePolicy } from '../../model/access/policy.ts';
import { isPublicAcl } from '../../model/access/acl.ts';
import { OBJECT_OWNERSHIPS, type Bucket, type BucketSettings, type ObjectLock } from '../../model/objects/bucket.ts';
import { S3Error, type S3Code } from '../../model/objects/s3-error.ts';
import { aclDocument, checkBucketAcl, checkOwnership, parseAclRequest } from './acl-document.ts';
import type { BucketHandler } from './bucket-handlers.ts';
import { corsDocument, parseCors } from './cors.ts';
import { NAMED, parseKmsKeyId } from './encryption-headers.ts';
import { resolvePrincipals } from './known-users.ts';
import { lifecycleDocument, parseLifecycle } from './lifecycle-document.ts';
import { invalidArgument, type S3Request } from './s3-request.ts';
import { BUCKET_TAGS_MAX, checkTags, parseTagging, taggingDocument } from './tag-document.ts';
import { parseXmlBody } from './upload-body.ts';
import { malformed, type XmlElement, type XmlNode } from './xml.ts';
import type { XmlDocumentName } from './xml-schemas.ts';

const DOCUMENT_BYTES_MAX = 1024 * 1024;
const POLICY_BYTES_MAX = 20 * 1024;
/**
 * Bytes of JSON that lifecycle rules, CORS rules and tags may take together. All settings of a bucket share one inline
 * record, and the rest is reserved so that a policy or an ACL can always be set.
 */
const RULES_AND_TAGS_BYTES_MAX = 64 * 1024;
const RETENTION_MAX = { Days: 36_500, Years: 100 };
const TRANSITION_SIZE_HEADER = 'x-amz-transition-default-minimum-object-size';
const TRANSITION_SIZES = ['all_storage_classes_128K', 'varies_by_storage_class'] as const;

/** The body, which has to be this document and, where it comes with a digest, the right one. */
async function document(request: S3Request, name: XmlDocumentName): Promise<XmlElement> {
  const bytes = await request.body(DOCUMENT_BYTES_MAX);
  if (bytes.length === 0) throw new S3Error('MissingRequestBodyError', 'Request Body is empty');
  return await parseXmlBody(request, bytes, name);
}

async function update(
  request: S3Request,
  bucket: Bucket,
  change: (bucket: Bucket) => Partial<BucketSettings>,
  status = 200,
): Promise<void> {
  await request.store.buckets.update(bucket, change);
  request.answer(status);
}

/** The same for what every write has to follow that begins after the answer, at any node. */
async function updateEverywhere(
  request: S3Request,
  bucket: Bucket,
  change: (bucket: Bucket) => Partial<BucketSettings>,
): Promise<void> {
  await request.store.buckets.updateEverywhere(bucket, change);
  request.answer(200);
}

/** Answers with a document, or that there is none. */
function show(request: S3Request, root: XmlNode, missing: readonly [S3Code, string] | null): Promise<void> {
  if (root === null && missing !== null) throw new S3Error(missing[0], missing[1]);
  request.answerXml(root);
  return Promise.resolve();
}

const shows =
  (node: (bucket: Bucket) => XmlNode, missing: readonly [S3Code, string] | null = null): BucketHandler =>
  (request, _permit, bucket) =>
    show(request, node(bucket), missing);

const removes =
  (settings: Partial<BucketSettings>): BucketHandler =>
  (request, _permit, bucket) =>
    update(request, bucket, () => settings, 204);

// ------------------------------------------------------------------------------------------------- versions and locks

export const getVersioning = shows(({ versioning }) => [
  'VersioningConfiguration',
  [versioning === 'off' ? null : ['Status', versioning === 'enabled' ? 'Enabled' : 'Suspended']],
]);

export const putVersioning: BucketHandler = async (request, _permit, bucket) => {
  const root = await document(request, 'VersioningConfiguration');
  const status = root.oneOf('Status', ['Enabled', 'Suspended']);
  for (const name of ['MfaDelete', 'MFADelete'])
    if (root.child(name) !== null && root.oneOf(name, ['Enabled', 'Disabled']) === 'Enabled')
      throw new S3Error('NotImplemented', 'MFA Delete is not supported.');
  await updateEverywhere(request, bucket, ({ objectLock }) => {
    if (objectLock !== null && status === 'Suspended')
      throw new S3Error(
        'InvalidBucketState',
        'An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.',
      );
    return { versioning: status === 'Enabled' ? 'enabled' : 'suspended' };
  });
};

export const getObjectLock = shows(
  ({ objectLock }) => {
    if (objectLock === null) return null;
    const rule = objectLock.default;
    const retention: XmlNode =
      rule === null
        ? null
        : [
            'Rule',
            [
              [
                'DefaultRetention',
                [
                  ['Mode', rule.mode],
                  [rule.unit, rule.count],
                ],
              ],
            ],
          ];
    return ['ObjectLockConfiguration', [['ObjectLockEnabled', 'Enabled'], retention]];
  },
  ['ObjectLockConfigurationNotFoundError', 'Object Lock configuration does not exist for this bucket'],
);

export const putObjectLock: BucketHandler = async (request, _permit, bucket) => {
  const root = await document(request, 'ObjectLockConfiguration');
  root.oneOf('ObjectLockEnabled', ['Enabled']);
  const rule = root.child('Rule')?.need('DefaultRetention') ?? null;
  const objectLock: ObjectLock = { default: rule === null ? null : parseRetentionRule(rule) };
  await updateEverywhere(request, bucket, ({ versioning }) => {
    if (versioning !== 'enabled')
      throw new S3Error('InvalidBucketState', 'Versioning must be enabled on the bucket to apply Object Lock.');
    return { objectLock };
  });
};

function parseRetentionRule(rule: XmlElement): NonNullable<ObjectLock['default']> {
  const mode = rule.oneOf('Mode', ['GOVERNANCE', 'COMPLIANCE']);
  const days = rule.textOf('Days');
  const years = rule.textOf('Years');
  if ((days === null) === (years === null)) throw malformed('a DefaultRetention has either Days or Years');
  const count = Number(days ?? years);
  const unit = days === null ? 'Years' : 'Days';
  if (count <= 0 || count > RETENTION_MAX[unit])
    throw new S3Error('InvalidRetentionPeriod', `${unit} must be an integer from 1 to ${RETENTION_MAX[unit]}.`);
  return { mode, unit, count };
}

// ------------------------------------------------------------------------------------------------------------- access

export const getBucketAcl = shows(({ owner, acl, access }) => aclDocument(owner, access.hasAcls ? acl : null));

export const putBucketAcl: BucketHandler = async (request, _permit, bucket) => {
  const acl = await parseAclRequest(request, await request.body(DOCUMENT_BYTES_MAX), bucket, bucket.owner);
  await request.store.buckets.update(bucket, (current) => {
    checkBucketAcl(request, current, acl);
    return { acl };
  });
  request.answer(200);
};

export const getPolicy: BucketHandler = (request, _permit, { policy }) => {
  if (policy === null) throw new S3Error('NoSuchBucketPolicy', 'The bucket policy does not exist');
  request.answer(200, ['content-type', 'application/json'], Buffer.from(policy));
  return Promise.resolve();
};

export const putPolicy: BucketHandler = async (request, _permit, bucket) => {
  const text = (await request.body(POLICY_BYTES_MAX)).toString('utf8');
  const policy = parsePolicy(text, bucket.name);
  if (typeof policy === 'string') throw new S3Error('MalformedPolicy', policy);
  const policyPrincipalIds = await resolvePrincipals(request, policy, bucket);
  const change = ({ publicAccessBlock }: Bucket): Partial<BucketSettings> => {
    if (publicAccessBlock?.blockPublicPolicy === true && isPublicPolicy(policy))
      throw new S3Error('AccessDenied', 'Public policies are blocked by the BlockPublicPolicy setting.');
    return { policy: text, policyPrincipalIds };
  };
  await request.store.buckets.update(bucket, change);
  request.answer(204);
};

export const deletePolicy = removes({ policy: null, policyPrincipalIds: [] });

/** Whether strangers get in, by the policy or by the access list. */
export const getPolicyStatus = shows(({ access: { policy, acl } }) => {
  const isPublic = isPublicAcl(acl) || (policy !== null && isPublicPolicy(policy));
  return ['PolicyStatus', [['IsPublic', isPublic]]];
});

const BLOCKS = [
  ['BlockPublicAcls', 'blockPublicAcls'],
  ['IgnorePublicAcls', 'ignorePublicAcls'],
  ['BlockPublicPolicy', 'blockPublicPolicy'],
  ['RestrictPublicBuckets', 'restrictPublicBuckets'],
] as const;

export const getPublicAccessBlock = shows(
  ({ publicAccessBlock }) =>
    publicAccessBlock === null
      ? null
      : [
          'PublicAccessBlockConfiguration',
          BLOCKS.map(([name, setting]): XmlNode => [name, publicAccessBlock[setting]]),
        ],
  ['NoSuchPublicAccessBlockConfiguration', 'The public access block configuration was not found'],
);

export const putPublicAccessBlock: BucketHandler = async (request, _permit, bucket) => {
  const root = await document(request, 'PublicAccessBlockConfiguration');
  const [blockPublicAcls = false, ignorePublicAcls = false, blockPublicPolicy = false, restrictPublicBuckets = false] =
    BLOCKS.map(([name]) => root.textOf(name)?.toLowerCase() === 'true');
  const publicAccessBlock = { blockPublicAcls, ignorePublicAcls, blockPublicPolicy, restrictPublicBuckets };
  await update(request, bucket, () => ({ publicAccessBlock }));
};

export const deletePublicAccessBlock = removes({ publicAccessBlock: null });

export const getOwnership = shows(
  ({ ownership }) => (ownership === null ? null : ['OwnershipControls', [['Rule', [['ObjectOwnership', ownership]]]]]),
  ['OwnershipControlsNotFoundError', 'The bucket ownership controls were not found'],
);

export const putOwnership: BucketHandler = async (request, _permit, bucket) => {
  const root = await document(request, 'OwnershipControls');
  const ownership = root.need('Rule').oneOf('ObjectOwnership', OBJECT_OWNERSHIPS);
  await update(request, bucket, ({ acl, owner }) => {
    checkOwnership(ownership, acl, owner);
    return { ownership };
  });
};

export const deleteOwnership = removes({ ownership: null });

// -------------------------------------------------------------------------------------------------------------- others

/** The returned change throws MaxMessageLengthExceeded if it grows the settings beyond their limit. */
function withinSizeLimit(settings: Partial<BucketSettings>): (bucket: Bucket) => Partial<BucketSettings> {
  const measure = ({ lifecycle, cors, tags }: BucketSettings): number =>
    Buffer.byteLength(JSON.stringify([lifecycle, cors, tags]));
  return (bucket) => {
    if (measure({ ...bucket, ...settings }) <= Math.max(RULES_AND_TAGS_BYTES_MAX, measure(bucket))) return settings;
    throw new S3Error(
      'MaxMessageLengthExceeded',
      `The lifecycle rules, CORS rules and tags of a bucket are limited to ${RULES_AND_TAGS_BYTES_MAX} bytes in total.`,
    );
  };
}

export const getCors = shows(
  ({ cors }) => (cors.length === 0 ? null : corsDocument(cors)),
  ['NoSuchCORSConfiguration', 'The CORS configuration does not exist'],
);

export const putCors: BucketHandler = async (request, _permit, bucket) => {
  const cors = parseCors(await document(request, 'CORSConfiguration'));
  await update(request, bucket, withinSizeLimit({ cors }));
};

export const deleteCors = removes({ cors: [] });

export const getLifecycle: BucketHandler = (request, _permit, { lifecycle, transitionMinimumSize }) => {
  if (lifecycle.length === 0)
    throw new S3Error('NoSuchLifecycleConfiguration', 'The lifecycle configuration does not exist');
  request.answerXml(lifecycleDocument(lifecycle), [
    TRANSITION_SIZE_HEADER,
    transitionMinimumSize ?? TRANSITION_SIZES[0],
  ]);
  return Promise.resolve();
};

export const putLifecycle: BucketHandler = async (request, _permit, bucket) => {
  const given = request.header(TRANSITION_SIZE_HEADER) || TRANSITION_SIZES[0];
  if (!TRANSITION_SIZES.some((size) => size === given))
    throw invalidArgument(TRANSITION_SIZE_HEADER, given, `The value must be ${TRANSITION_SIZES.join(' or ')}.`);
  const root = await document(request, 'LifecycleConfiguration');
  let count = 0;
  const lifecycle = parseLifecycle(root, () => `${request.exchange.requestId}-${++count}`);
  await request.store.buckets.update(bucket, withinSizeLimit({ lifecycle, transitionMinimumSize: given }));
  request.answer(200, [TRANSITION_SIZE_HEADER, given]);
};

export const deleteLifecycle = removes({ lifecycle: [] });

export const getBucketTagging = shows(
  ({ tags }) => (tags.length === 0 ? null : taggingDocument(tags)),
  ['NoSuchTagSet', 'The TagSet does not exist'],
);

export const putBucketTagging: BucketHandler = async (request, _permit, bucket) => {
  const tags = parseTagging(await document(request, 'Tagging'));
  checkTags(tags, BUCKET_TAGS_MAX);
  await update(request, bucket, withinSizeLimit({ tags }));
};

export const deleteBucketTagging = removes({ tags: [] });

// --------------------------------------------------------------------------------------------------- what is missing

const missing =
  (code: S3Code, message: string): BucketHandler =>
  () =>
    Promise.reject(new S3Error(code, message));

export const getEncryption = shows(
  ({ encryption }) =>
    encryption === null
      ? null
      : [
          'ServerSideEncryptionConfiguration',
          [
            [
              'Rule',
              [
                [
                  'ApplyServerSideEncryptionByDefault',
                  encryption.keyName === null
                    ? [['SSEAlgorithm', 'AES256']]
                    : [
                        ['SSEAlgorithm', NAMED],
                        ['KMSMasterKeyID', encryption.keyName],
                      ],
                ],
                ['BucketKeyEnabled', encryption.isBucketKeyEnabled ?? false],
              ],
            ],
          ],
        ],
  ['ServerSideEncryptionConfigurationNotFoundError', 'The server side encryption configuration was not found'],
);

export const putEncryption: BucketHandler = async (request, permit, bucket) => {
  const rule = (await document(request, 'ServerSideEncryptionConfiguration')).need('Rule');
  if (rule.child('BlockedEncryptionTypes')?.children.some(({ text }) => text !== 'NONE') === true)
    throw new S3Error('NotImplemented', 'BlockedEncryptionTypes is not supported. Use a bucket policy instead.');
  const byDefault = rule.need('ApplyServerSideEncryptionByDefault');
  const isKms = byDefault.oneOf('SSEAlgorithm', ['AES256', NAMED]) === NAMED;
  const keyId = byDefault.textOf('KMSMasterKeyID') ?? '';
  if (!isKms && keyId !== '')
    throw invalidArgument('KMSMasterKeyID', keyId, `KMSMasterKeyID is allowed only with the ${NAMED} algorithm.`);
  const encryption = {
    keyName: isKms ? parseKmsKeyId(keyId) : null,
    isBucketKeyEnabled: rule.textOf('BucketKeyEnabled') === 'true',
  };
  // Fails without a cluster secret, as every later PutObject would.
  await request.store.objects.newCipher(permit, encryption);
  await updateEverywhere(request, bucket, () => ({ encryption }));
};

export const deleteEncryption = removes({ encryption: null });

/** Reads of settings that this service doesn't have, as a new bucket answers them. */
export const UNSET = {
  accelerate: shows(() => ['AccelerateConfiguration', []]),
  logging: shows(() => ['BucketLoggingStatus', []]),
  notification: shows(() => ['NotificationConfiguration', []]),
  replication: missing('ReplicationConfigurationNotFoundError', 'The replication configuration was not found'),
  requestPayment: shows(() => ['RequestPaymentConfiguration', [['Payer', 'BucketOwner']]]),
  website: missing('NoSuchWebsiteConfiguration', 'The specified bucket does not have a website configuration'),
};
