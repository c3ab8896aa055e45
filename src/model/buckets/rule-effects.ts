/** What a bucket's rules do to its objects. Every route that puts a rule into effect obeys a Deny of these actions. */
import type { Action } from '../../iam/access/actions.ts';
import type { BucketSettings } from './bucket.ts';
import type { LifecycleRule } from './lifecycle-rules.ts';

export type BucketRules = Partial<Pick<BucketSettings, 'lifecycle' | 'notifications' | 'replication'>>;

export interface RuleEffects {
  readonly effects: readonly Action[];
  /** Of the affected keys. */
  readonly prefix: string;
}

const COPY_EFFECTS = ['s3:ListBucket', 's3:GetObject', 's3:GetObjectVersion', 's3:GetObjectTagging'] as const;
/** Events reveal what a listing does. */
const EVENT_EFFECTS: RuleEffects = { effects: ['s3:ListBucket'], prefix: '' };

/** Omits disabled rules. */
export function listRuleEffects({ lifecycle = [], notifications = [], replication }: BucketRules): RuleEffects[] {
  return [
    ...lifecycle.flatMap((rule) => (rule.isEnabled ? { effects: listDeletions(rule), prefix: rule.prefix } : [])),
    ...(replication?.rules ?? []).flatMap(({ isEnabled, prefix }) =>
      isEnabled ? { effects: COPY_EFFECTS, prefix } : [],
    ),
    ...(notifications.length > 0 ? [EVENT_EFFECTS] : []),
  ];
}

function listDeletions({ expiration, noncurrent, abortUploadsDays }: LifecycleRule): readonly Action[] {
  const effects: Action[] = [];
  if (expiration !== null) effects.push('markers' in expiration ? 's3:DeleteObjectVersion' : 's3:DeleteObject');
  if (noncurrent !== null) effects.push('s3:DeleteObjectVersion');
  if (abortUploadsDays !== null) effects.push('s3:AbortMultipartUpload');
  return effects;
}
