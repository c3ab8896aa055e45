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

const MAX_CONFIGURATION_BODY_BYTES = 1024 * 1024;
const MAX_POLICY_BYTES = 20 * 1024;
/**
 * Bytes of JSON that lifecycle rules, CORS rules and tags may take together. All settings of a bucket share one inline
 * record, and the rest is reserved so that a policy or an ACL can always be set.
 */
const MAX_RULES_AND_TAGS_BYTES = 64 * 1024;
const MAX_RETENTION = { Days: 36_500, Years: 100 };
const TRANSITION_SIZE_HEADER = 'x-amz-transition-default-minimum-object-size';
const TRANSITION_SIZES = ['all_storage_classes_128K', 'varies_by_storage_class'] as const;

/** Reads, verifies and parses the XML body of a bucket configuration request. */
async function readConfiguration(request: S3Request, name: XmlDocumentName): Promise<XmlElement> {
  const bytes = await request.body(MAX_CONFIGURATION_BODY_BYTES);
  if (bytes.length === 0) throw new S3Error('MissingRequestBodyError', 'Request Body is empty');
  return await parseXmlBody(request, bytes, name);
}

async function updateConfiguration(
  request: S3Request,
  bucket: Bucket,
  change: (bucket: Bucket) => Partial<BucketSettings>,
  status = 200,
): Promise<void> {
  await request.store.buckets.update(bucket, change);
  request.answer(status);
}

/** Like `updateConfiguration`, but responds only once the change applies to new writes on every node. */
async function updateConfigurationOnAllNodes(
  request: S3Request,
  bucket: Bucket,
  change: (bucket: Bucket) => Partial<BucketSettings>,
): Promise<void> {
  await request.store.buckets.updateEverywhere(bucket, change);
  request.answer(200);
}

/** Responds with the document, or throws the `notFound` error if it is null. */
function sendConfiguration(
  request: S3Request,
  root: XmlNode,
  missing: readonly [S3Code, string] | null,
): Promise<void> {
  if (root === null && missing !== null) throw new S3Error(missing[0], missing[1]);
  request.answerXml(root);
  return Promise.resolve();
}

const createGetHandler =
  (node: (bucket: Bucket) => XmlNode, missing: readonly [S3Code, string] | null = null): BucketHandler =>
  (request, _permit, bucket) =>
    sendConfiguration(request, node(bucket), missing);

const createDeleteHandler =
  (settings: Partial<BucketSettings>): BucketHandler =>
  (request, _permit, bucket) =>
    updateConfiguration(request, bucket, () => settings, 204);

export const getVersioning = createGetHandler(({ versioning }) => [
  'VersioningConfiguration',
  [versioning === 'off' ? null : ['Status', versioning === 'enabled' ? 'Enabled' : 'Suspended']],
]);

export const putVersioning: BucketHandler = async (request, _permit, bucket) => {
  const root = await readConfiguration(request, 'VersioningConfiguration');
  const status = root.oneOf('Status', ['Enabled', 'Suspended']);
  for (const name of ['MfaDelete', 'MFADelete'])
    if (root.child(name) !== null && root.oneOf(name, ['Enabled', 'Disabled']) === 'Enabled')
      throw new S3Error('NotImplemented', 'MFA Delete is not supported.');
  await updateConfigurationOnAllNodes(request, bucket, ({ objectLock }) => {
    if (objectLock !== null && status === 'Suspended')
      throw new S3Error(
        'InvalidBucketState',
        'An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.',
      );
    return { versioning: status === 'Enabled' ? 'enabled' : 'suspended' };
  });
};

export const getObjectLock = createGetHandler(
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
  const root = await readConfiguration(request, 'ObjectLockConfiguration');
  root.oneOf('ObjectLockEnabled', ['Enabled']);
  const rule = root.child('Rule')?.need('DefaultRetention') ?? null;
  const objectLock: ObjectLock = { default: rule === null ? null : parseRetentionRule(rule) };
  await updateConfigurationOnAllNodes(request, bucket, ({ versioning }) => {
    if (versioning !== 'enabled')
      throw new S3Error('InvalidBucketState', 'Versioning must be enabled on the bucket to apply Object Lock.');
    return { objectLock };
  });
};

function parseRetentionRule(rule: XmlElement): NonNullable<ObjectLock['default']> {
  const mode = rule.oneOf('Mode', ['GOVERNANCE', 'COMPLIANCE']);
  const days = rule.textOf('Days');
  const years = rule.textOf('Years');
  if ((days === null) === (years === null)) throw malformed('DefaultRetention requires exactly one of Days and Years');
  const count = Number(days ?? years);
  const unit = days === null ? 'Years' : 'Days';
  if (count <= 0 || count > MAX_RETENTION[unit])
    throw new S3Error('InvalidRetentionPeriod', `${unit} must be an integer from 1 to ${MAX_RETENTION[unit]}.`);
  return { mode, unit, count };
}

export const getBucketAcl = createGetHandler(({ owner, acl, access }) =>
  aclDocument(owner, access.hasAcls ? acl : null),
);

export const putBucketAcl: BucketHandler = async (request, _permit, bucket) => {
  const acl = await parseAclRequest(request, await request.body(MAX_CONFIGURATION_BODY_BYTES), bucket, bucket.owner);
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
  const text = (await request.body(MAX_POLICY_BYTES)).toString('utf8');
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

export const deletePolicy = createDeleteHandler({ policy: null, policyPrincipalIds: [] });

/** A bucket is public if its policy or its ACL grants public access. */
export const getPolicyStatus = createGetHandler(({ access: { policy, acl } }) => {
  const isPublic = isPublicAcl(acl) || (policy !== null && isPublicPolicy(policy));
  return ['PolicyStatus', [['IsPublic', isPublic]]];
});

const BLOCK_SETTINGS = [
  ['BlockPublicAcls', 'blockPublicAcls'],
  ['IgnorePublicAcls', 'ignorePublicAcls'],
  ['BlockPublicPolicy', 'blockPublicPolicy'],
  ['RestrictPublicBuckets', 'restrictPublicBuckets'],
] as const;

export const getPublicAccessBlock = createGetHandler(
  ({ publicAccessBlock }) =>
    publicAccessBlock === null
      ? null
      : [
          'PublicAccessBlockConfiguration',
          BLOCK_SETTINGS.map(([name, setting]): XmlNode => [name, publicAccessBlock[setting]]),
        ],
  ['NoSuchPublicAccessBlockConfiguration', 'The public access block configuration was not found'],
);

export const putPublicAccessBlock: BucketHandler = async (request, _permit, bucket) => {
  const root = await readConfiguration(request, 'PublicAccessBlockConfiguration');
  const [blockPublicAcls = false, ignorePublicAcls = false, blockPublicPolicy = false, restrictPublicBuckets = false] =
    BLOCK_SETTINGS.map(([name]) => root.textOf(name)?.toLowerCase() === 'true');
  const publicAccessBlock = { blockPublicAcls, ignorePublicAcls, blockPublicPolicy, restrictPublicBuckets };
  await updateConfiguration(request, bucket, () => ({ publicAccessBlock }));
};

export const deletePublicAccessBlock = createDeleteHandler({ publicAccessBlock: null });

export const getOwnership = createGetHandler(
  ({ ownership }) => (ownership === null ? null : ['OwnershipControls', [['Rule', [['ObjectOwnership', ownership]]]]]),
  ['OwnershipControlsNotFoundError', 'The bucket ownership controls were not found'],
);

export const putOwnership: BucketHandler = async (request, _permit, bucket) => {
  const root = await readConfiguration(request, 'OwnershipControls');
  const ownership = root.need('Rule').oneOf('ObjectOwnership', OBJECT_OWNERSHIPS);
  await updateConfiguration(request, bucket, ({ acl, owner }) => {
    checkOwnership(ownership, acl, owner);
    return { ownership };
  });
};

export const deleteOwnership = createDeleteHandler({ ownership: null });

/** The returned change throws MaxMessageLengthExceeded if it grows the settings beyond their limit. */
function withinSizeLimit(settings: Partial<BucketSettings>): (bucket: Bucket) => Partial<BucketSettings> {
  const measure = ({ lifecycle, cors, tags }: BucketSettings): number =>
    Buffer.byteLength(JSON.stringify([lifecycle, cors, tags]));
  return (bucket) => {
    if (measure({ ...bucket, ...settings }) <= Math.max(MAX_RULES_AND_TAGS_BYTES, measure(bucket))) return settings;
    throw new S3Error(
      'MaxMessageLengthExceeded',
      `The lifecycle rules, CORS rules and tags of a bucket are limited to ${MAX_RULES_AND_TAGS_BYTES} bytes in total.`,
    );
  };
}

export const getCors = createGetHandler(
  ({ cors }) => (cors.length === 0 ? null : corsDocument(cors)),
  ['NoSuchCORSConfiguration', 'The CORS configuration does not exist'],
);

export const putCors: BucketHandler = async (request, _permit, bucket) => {
  const cors = parseCors(await readConfiguration(request, 'CORSConfiguration'));
  await updateConfiguration(request, bucket, withinSizeLimit({ cors }));
};

export const deleteCors = createDeleteHandler({ cors: [] });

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
  const minimumSize = request.header(TRANSITION_SIZE_HEADER) || TRANSITION_SIZES[0];
  if (!TRANSITION_SIZES.some((size) => size === minimumSize))
    throw invalidArgument(TRANSITION_SIZE_HEADER, minimumSize, `The value must be ${TRANSITION_SIZES.join(' or ')}.`);
  const root = await readConfiguration(request, 'LifecycleConfiguration');
  let count = 0;
  const lifecycle = parseLifecycle(root, () => `${request.exchange.requestId}-${++count}`);
  await request.store.buckets.update(bucket, withinSizeLimit({ lifecycle, transitionMinimumSize: minimumSize }));
  request.answer(200, [TRANSITION_SIZE_HEADER, minimumSize]);
};

export const deleteLifecycle = createDeleteHandler({ lifecycle: [] });

export const getBucketTagging = createGetHandler(
  ({ tags }) => (tags.length === 0 ? null : taggingDocument(tags)),
  ['NoSuchTagSet', 'The TagSet does not exist'],
);

export const putBucketTagging: BucketHandler = async (request, _permit, bucket) => {
  const tags = parseTagging(await readConfiguration(request, 'Tagging'));
  checkTags(tags, BUCKET_TAGS_MAX);
  await updateConfiguration(request, bucket, withinSizeLimit({ tags }));
};

export const deleteBucketTagging = createDeleteHandler({ tags: [] });

const missing =
  (code: S3Code, message: string): BucketHandler =>
  () =>
    Promise.reject(new S3Error(code, message));

export const getEncryption = createGetHandler(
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
  const rule = (await readConfiguration(request, 'ServerSideEncryptionConfiguration')).need('Rule');
  if (rule.child('BlockedEncryptionTypes')?.children.some(({ text }) => text !== 'NONE') === true)
    throw new S3Error('NotImplemented', 'BlockedEncryptionTypes is not supported. Use a bucket policy instead.');
  const defaults = rule.need('ApplyServerSideEncryptionByDefault');
  const isKms = defaults.oneOf('SSEAlgorithm', ['AES256', NAMED]) === NAMED;
  const keyId = defaults.textOf('KMSMasterKeyID') ?? '';
  if (!isKms && keyId !== '')
    throw invalidArgument('KMSMasterKeyID', keyId, `KMSMasterKeyID is allowed only with the ${NAMED} algorithm.`);
  const encryption = {
    keyName: isKms ? parseKmsKeyId(keyId) : null,
    isBucketKeyEnabled: rule.textOf('BucketKeyEnabled') === 'true',
  };
  // Fails without a cluster secret, as every later PutObject would.
  await request.store.objects.newCipher(permit, encryption);
  await updateConfigurationOnAllNodes(request, bucket, () => ({ encryption }));
};

export const deleteEncryption = createDeleteHandler({ encryption: null });

/**
 * Handlers for unimplemented bucket configuration. They return the defaults of a new bucket, because some clients read
 * these at startup and fail on an error.
 */
export const UNSET = {
  accelerate: createGetHandler(() => ['AccelerateConfiguration', []]),
  logging: createGetHandler(() => ['BucketLoggingStatus', []]),
  notification: createGetHandler(() => ['NotificationConfiguration', []]),
  replication: missing('ReplicationConfigurationNotFoundError', 'The replication configuration was not found'),
  requestPayment: createGetHandler(() => ['RequestPaymentConfiguration', [['Payer', 'BucketOwner']]]),
  website: missing('NoSuchWebsiteConfiguration', 'The specified bucket does not have a website configuration'),
};
