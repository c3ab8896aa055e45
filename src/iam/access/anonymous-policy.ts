import { getResourceType, type Action } from './actions.ts';

const ANONYMOUS_ACTIONS = {
  list: ['s3:ListBucket', 's3:GetBucketLocation'],
  read: ['s3:GetObject'],
  write: ['s3:PutObject', 's3:AbortMultipartUpload', 's3:ListMultipartUploadParts'],
  delete: ['s3:DeleteObject'],
} as const satisfies Record<string, readonly Action[]>;

type AnonymousPermission = keyof typeof ANONYMOUS_ACTIONS;

const DOWNLOAD: readonly Action[] = ['s3:GetBucketLocation', 's3:ListBucket', 's3:GetObject'];
const UPLOAD: readonly Action[] = [
  's3:GetBucketLocation',
  's3:ListBucketMultipartUploads',
  's3:AbortMultipartUpload',
  's3:DeleteObject',
  's3:ListMultipartUploadParts',
  's3:PutObject',
];

/** The actions that each policy of `mc anonymous set` allows. */
export const CANNED_POLICIES: ReadonlyMap<string, readonly Action[]> = new Map([
  ['none', []],
  ['private', []],
  ['download', DOWNLOAD],
  ['upload', UPLOAD],
  ['public', [...new Set([...DOWNLOAD, ...UPLOAD])]],
]);

/** Returns a bucket policy that allows everyone these requests, or null if there are none. */
export function toAnonymousPolicy(name: string, permissions: readonly AnonymousPermission[]): string | null {
  const statements = permissions.map((permission) => ({
    Effect: 'Allow',
    Principal: '*',
    Action: ANONYMOUS_ACTIONS[permission],
    Resource: `arn:aws:s3:::${name}${permission === 'list' ? '' : '/*'}`,
  }));
  return statements.length === 0 ? null : JSON.stringify({ Version: '2012-10-17', Statement: statements });
}

/** Returns one statement per resource, the only form that `mc anonymous get` recognizes, or null without actions. */
export function toCannedPolicy(name: string, actions: readonly Action[]): string | null {
  const statements = ['bucket', 'object'].map((type) => ({
    Effect: 'Allow',
    Principal: { AWS: ['*'] },
    Action: actions.filter((action) => getResourceType(action) === type),
    Resource: [`arn:aws:s3:::${name}${type === 'bucket' ? '' : '/*'}`],
  }));
  return actions.length === 0 ? null : JSON.stringify({ Version: '2012-10-17', Statement: statements });
}
