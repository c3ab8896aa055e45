import type { Action } from './actions.ts';

const ANONYMOUS_ACTIONS = {
  list: ['s3:ListBucket', 's3:GetBucketLocation'],
  read: ['s3:GetObject'],
  write: ['s3:PutObject', 's3:AbortMultipartUpload', 's3:ListMultipartUploadParts'],
  delete: ['s3:DeleteObject'],
} as const satisfies Record<string, readonly Action[]>;

export type AnonymousPermission = keyof typeof ANONYMOUS_ACTIONS;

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
