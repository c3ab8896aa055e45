/**
 * Every action that an S3 request needs is either one that MinIO requires too, or one whose lack `dht import` reports.
 * When a new check fails a test here, compare it with MinIO's handler, and add a rule if dht is stricter.
 */
import { globSync, readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { expect, test } from '@jest/globals';
import { S3_OPERATIONS } from '../../../../src/api/s3/s3-operations.ts';
import { listLostRequests } from '../../../../src/migration/iam/lost-permissions.ts';
import { RESOURCE_ACTIONS } from '../../../../src/iam/access/actions.ts';
import { parseStoredIdentityPolicy } from '../../../../src/iam/access/identity-policy.ts';

/** MinIO requires each for the same operations. */
const SHARED_ACTIONS =
  'CreateBucket DeleteBucket GetBucketLocation GetBucketVersioning PutBucketVersioning GetBucketPolicy ' +
  'GetBucketObjectLockConfiguration PutBucketObjectLockConfiguration PutBucketPolicy DeleteBucketPolicy ' +
  'GetBucketPolicyStatus GetBucketCORS GetLifecycleConfiguration PutLifecycleConfiguration GetBucketTagging ' +
  'GetEncryptionConfiguration PutEncryptionConfiguration GetReplicationConfiguration PutReplicationConfiguration ' +
  'GetBucketNotification PutBucketNotification ListenBucketNotification GetObjectAttributes GetObjectRetention ' +
  'GetObjectLegalHold ListMultipartUploadParts ListBucketMultipartUploads';
/** MinIO lacks their operations. */
const OWN_ACTIONS =
  'GetBucketPublicAccessBlock PutBucketPublicAccessBlock GetBucketOwnershipControls PutBucketCORS ImportObject ' +
  'PutBucketWebsite DeleteBucketWebsite';

/** Stands for a check that MinIO has too, that is part of an operation which MinIO lacks, or that fails no request. */
const NO_LOSS = '';

/** The actions that each file checks besides the operation's own, by the start of the report about them. */
const SECONDARY_CHECKS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'authorization.ts': {
    [NO_LOSS]: 'GetObjectAttributes PutObject',
    'uploading or copying with tags': 'PutObjectTagging',
    'uploading with an ACL that takes effect': 'PutObjectAcl',
    'uploading with a legal hold': 'PutObjectLegalHold',
    'uploading a form with a retention': 'PutObjectRetention',
    'uploading with If-Match': 'GetObject',
    'deleting with If-Match': 'GetObject',
    'reading by version ID': 'GetObjectVersion',
  },
  'bucket-replication.ts': { 'setting replication rules': 'ListBucket GetObject PutObject DeleteObject' },
  'copy-object.ts': { [NO_LOSS]: 'GetObject', 'copying a tagged object': 'GetObjectTagging GetObjectVersionTagging' },
  'copy-source.ts': { [NO_LOSS]: 'GetObject', 'reading by version ID': 'GetObjectVersion' },
  'create-bucket.ts': {
    [NO_LOSS]: 'PutBucketVersioning PutBucketObjectLockConfiguration',
    'creating a bucket with': 'PutBucketAcl PutBucketOwnershipControls PutBucketTagging',
  },
  'delete-object.ts': { 'sending x-amz-bypass': 'BypassGovernanceRetention' },
  'delete-objects.ts': { [NO_LOSS]: 'DeleteObject', 'deleting by version ID': 'DeleteObjectVersion' },
  'import-batch.ts': { [NO_LOSS]: 'ImportObject PutObject DeleteObject' },
  'import.ts': {
    [NO_LOSS]:
      'PutObjectLegalHold PutObjectRetention DeleteObjectVersion GetObject GetObjectVersion GetObjectTagging ' +
      'GetObjectVersionTagging GetObjectRetention GetObjectLegalHold',
  },
  'listen-bucket-notification.ts': { 'watching a bucket': 'ListBucket' },
  'listing-request.ts': {
    [NO_LOSS]:
      'GetObject GetObjectTagging ImportObject GetObjectVersionTagging GetObjectVersionAcl GetObjectRetention ' +
      'GetObjectLegalHold GetObjectVersion',
  },
  'object-headers.ts': { [NO_LOSS]: 'ImportObject GetObjectTagging GetObjectRetention GetObjectLegalHold' },
  'object-retention.ts': { 'sending x-amz-bypass': 'BypassGovernanceRetention' },
  'object-tagging.ts': { 'setting an empty tag set': 'DeleteObjectTagging DeleteObjectVersionTagging' },
  'post-object.ts': { [NO_LOSS]: 'PutObject' },
  'put-object.ts': { [NO_LOSS]: 'ImportObject' },
  'rule-effects.ts': {
    'setting lifecycle rules': 'DeleteObject DeleteObjectVersion AbortMultipartUpload',
    'setting notification rules': 'ListBucket',
    'setting replication rules': 'ListBucket GetObject GetObjectVersion GetObjectTagging',
  },
  's3-routes.ts': { [NO_LOSS]: 'ImportObject' },
};

const toActions = (names: string): string[] => names.split(' ').map((name) => `s3:${name}`);

/** Returns the reports that name the action, for an administrator who lacks only that one or is denied it. */
function listReports(action: string): readonly string[] {
  const allowOthers = { Effect: 'Allow', NotAction: action, Resource: '*' };
  return [[allowOthers], [allowOthers, { Effect: 'Deny', Action: action, Resource: '*' }]]
    .flatMap((Statement) => listLostRequests('anna', [parseStoredIdentityPolicy(JSON.stringify({ Statement }))], true))
    .filter((report) => report.split(/[ )]/).includes(action));
}

test("the lack of an operation's action is reported, unless MinIO requires it too or lacks the operation", () => {
  const exempt = toActions(`${SHARED_ACTIONS} ${OWN_ACTIONS}`);
  const actions = S3_OPERATIONS.flatMap(({ handler }) => ('action' in handler ? handler.action : []));
  expect(actions.filter((action) => !exempt.includes(action) && listReports(action).length === 0)).toEqual([]);
});

test('every secondary permission check is classified', () => {
  const paths = globSync(['src/api/s3/**/*.ts', 'src/model/buckets/rule-effects.ts']);
  const found = paths
    .filter((path) => basename(path) !== 's3-operations.ts')
    .flatMap((path) => {
      const source = readFileSync(path, 'utf8');
      return RESOURCE_ACTIONS.filter((action) => source.includes(`'${action}'`)).map(
        (action) => `${basename(path)} ${action}`,
      );
    });
  const classified = Object.entries(SECONDARY_CHECKS).flatMap(([file, checks]) =>
    Object.values(checks).flatMap((names) => toActions(names).map((action) => `${file} ${action}`)),
  );
  expect(new Set(found)).toEqual(new Set(classified));
});

test('every secondary permission check that MinIO lacks is reported', () => {
  const unreported = Object.values(SECONDARY_CHECKS)
    .flatMap((checks) => Object.entries(checks))
    .filter(([request]) => request !== NO_LOSS)
    .flatMap(([request, names]) => toActions(names).map((action) => ({ request, action })))
    .filter(({ request, action }) => !listReports(action).some((report) => report.startsWith(request)));
  expect(unreported).toEqual([]);
});
