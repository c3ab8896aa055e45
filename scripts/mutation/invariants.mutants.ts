/** Mutants for the other routes to a denied effect, for what listings and counts reveal, and for sign-in links. */
import { createMutants, type Mutant } from './mutant.ts';

const EFFECTS = ['test/integration/auth/deny-effects.test.ts'];
const CURSORS = ['test/integration/v1/listing-cursor.test.ts'];
const ADMIN = ['test/integration/auth/admin-effects.test.ts'];
const USAGE = ['test/integration/v1/v1-buckets.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/api/http/auth/gate.ts', ADMIN, [
    ['the admin role overrides a Deny', 'if (!denied) return;', 'return;'],
    ['an operation that spans buckets names them', "[...effects, 's3:ListAllMyBuckets']", 'effects'],
  ]),
  ...createMutants('src/model/objects/authorizer.ts', CURSORS, [
    ['a listing that spans buckets names them', 'hidesBuckets ||', ''],
  ]),
  ...createMutants('src/api/v1/bucket-handlers.ts', ADMIN, [
    ["a restore reads a denied bucket's copy", "{ effects: ['s3:ListBucket', 's3:GetObject'] }", '{}'],
  ]),
  ...createMutants('src/api/v1/configuration-handlers.ts', ADMIN, [
    ["a replaced webhook receives a denied bucket's events", 'if (replace)', 'if (false)'],
    ["a replaced target receives a denied bucket's objects", 'if (body.replace)', 'if (false)'],
  ]),
  ...createMutants('src/api/admin/status-handlers.ts', ADMIN, [
    ["a viewer searches a node's keys", 'node.files(null, 1)', 'node.files(cursor ?? null, 1)'],
    ["a node's keys ignore a Deny", "{ effects: ['s3:ListBucket'] }", '{}'],
  ]),
  ...createMutants(
    'src/compat/minio/admin/admin-api.ts',
    ['test/unit/compat/minio/admin/admin-api.test.ts'],
    [['mc admin ignores a Deny', 'checkEffects(call.access,', 'checkEffects({},']],
  ),
  ...createMutants('src/model/objects/authorizer.ts', USAGE, [
    ['usage ignores a Deny of listing', "['s3:ListBucket', 's3:ListBucketVersions'], scope", '[], scope'],
    ['usage needs no permission', "return isGranted('s3:ListBucketVersions') ||", 'return true ||'],
    [
      'a permission for a prefix reveals usage',
      'this.authorizeVersion({ ...query, action }, bucket, null, null) !== null',
      'this.filterAllowed({ ...query, conditionValues: () => undefined }, bucket, null, [action]).length > 0',
    ],
    ['reading the quota reveals the usage', "isGranted('s3:ListBucket') &&", ''],
  ]),
  ...createMutants(
    'src/api/console/sign-in-links.ts',
    ['test/unit/api/console/sign-in-links.test.ts'],
    [
      ['a link outlives its secret key', 'toKeyParent(key).fingerprint === link.creator.fingerprint', 'true'],
      ['a link outlives the admin role', '&& isAdmin(key.user)', ''],
    ],
  ),
  ...createMutants('src/iam/access/decision.ts', EFFECTS, [
    ['the effects of an operation are not authorized', 'request.effects === undefined', 'true'],
    [
      'a conditional Deny does not stop an effect',
      "evaluatePolicy(policy, request) !== 'none'",
      "evaluatePolicy(policy, request) === 'deny'",
    ],
    ['the bucket policy does not stop an effect', ', bucketPolicy ?? []]', ']'],
  ]),
  ...createMutants('src/iam/access/policy.ts', EFFECTS, [
    ['a Deny below a prefix does not stop an effect', 'this.#request.isPrefix !== true', 'true'],
    ['one excluded key excludes a prefix', 'pattern.at(-1)?.length === 0 &&', ''],
  ]),
  ...createMutants('src/api/s3/operations/import.ts', EFFECTS, [
    ["completing an import ignores the upload's lock", 'await authorizeCompletion(request, bucket, upload);', ''],
    ['an import replaces a protected null version', 'versionId === NULL_VERSION_ID &&', 'false &&'],
    ['an import removes a legal hold by omitting it', 'lock.legalHold === null', 'false'],
    [
      'an import skips the default retention despite a Deny',
      "checkEffects(['s3:PutObjectRetention'],",
      'checkEffects([],',
    ],
  ]),
  ...createMutants('src/api/v1/bucket-handlers.ts', EFFECTS, [
    ['a resumed lifecycle rule ignores a Deny', 'lifecycle: bucket.lifecycle, ', ''],
  ]),
  ...createMutants('src/maintenance/config-backup/config-backup.ts', EFFECTS, [
    ['imported rules ignore a Deny', 'authorizeRules(name, settings)', 'authorizeRules(name, {})'],
  ]),
  ...createMutants('src/api/s3/operations/bucket-lifecycle.ts', EFFECTS, [
    ['a lifecycle rule ignores a Deny', '{ lifecycle: changedRules }', '{}'],
  ]),
  ...createMutants('src/api/s3/operations/bucket-replication.ts', EFFECTS, [
    ['a replication rule ignores a Deny', '{ replication: config }', '{}'],
    ['a destination is a denied bucket', 'bucket.name === destinationName ||', ''],
    ["a destination is a denied bucket's copy", '|| bucket.replication?.destination.bucket === destinationName', ''],
  ]),
  ...createMutants('src/api/s3/operations/bucket-notification.ts', EFFECTS, [
    ['a notification rule ignores a Deny', '{ notifications: rules }', '{}'],
  ]),
  ...createMutants('src/api/s3/operations/object-tagging.ts', EFFECTS, [
    ['an empty tag set ignores a Deny', 'tags.length === 0', 'false'],
  ]),
  ...createMutants('src/model/objects/listings.ts', CURSORS, [
    ['a listing shows denied buckets', '!hidden.has(getBucketPrefix(name))', 'true'],
    ['a common prefix reveals a denied bucket', '(await this.#findNames(authz, probe)).length > 0', 'true'],
    [
      'a continuation token searches behind a common prefix',
      'resolvePosition(request.after, request)',
      'request.after',
    ],
    ['a cursor searches behind a common prefix', 'resolvePosition(position, request)', 'position'],
    ['a version marker reveals keys outside the prefix', 'isListed && canExist', 'canExist'],
  ]),
];
