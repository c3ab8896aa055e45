/** Keeps the replication rules that dht can express, which all have one destination. */
import { hash } from 'node:crypto';
import { parseReplicationRules } from '../../../api/s3/operations/bucket-replication.ts';
import { parseXml } from '../../../api/s3/xml.ts';
import { findElements, getChildText, type ResponseElement } from '../../../common/s3-client/xml-response.ts';
import type { RemoteTarget } from '../../sources/minio-volume/minio-volume.ts';
import type { ScannedBucket } from '../../sources/minio-volume/volume-source.ts';
import {
  createElement,
  findRejection,
  formatDocument,
  isEnabled,
  nameRule,
  omitChildren,
  type RuleProblem,
  type RuleSelection,
} from './rule-selection.ts';

const ROOT = 'ReplicationConfiguration';
const SITE_RULE_PREFIX = 'site-repl-';
const UNKNOWN_TARGET = 'its remote target is missing, or needs the MINIO_KMS_SECRET_KEY that MinIO had';
const LOST_LOCKS =
  'it is kept, but without retentions and legal holds: only a default retention at the destination locks new copies';
const LOST_SYNC = 'it is kept, but is no longer synchronous: dht acknowledges a write before it is replicated';
const LOST_BACKLOG =
  'it is kept, but excludes existing objects, so what is PENDING or FAILED in MinIO would never be replicated: let ' +
  'MinIO finish, or add existing-objects to the rule';

export interface ReplicationSelection extends RuleSelection {
  /** The destination of `document`. */
  readonly target: RemoteTarget | null;
}

export function selectReplicationRules(root: ResponseElement, bucket: ScannedBucket): ReplicationSelection {
  const kept: ResponseElement[] = [];
  const problems: RuleProblem[] = [];
  let chosen = null as RemoteTarget | null;
  const add = (rule: ResponseElement): string | null => {
    if (getChildText(rule, 'ID').startsWith(SITE_RULE_PREFIX)) return 'dht has no site replication';
    // Releases before late 2021 name the target as the role.
    const arn = getChildText(root, 'Role') || findElements(rule, 'Bucket')[0]?.text;
    const target = bucket.remoteTargets?.find((candidate) => candidate.arn === arn);
    if (target === undefined) return UNKNOWN_TARGET;
    if (target !== (chosen ?? target))
      return `dht replicates a bucket to one destination, not also to ${target.endpoint}`;
    const translated = translateRule(rule, target);
    const document = formatDocument(ROOT, [...kept, translated]);
    const rejection = findRejection(() => parseReplicationRules(parseXml(document, ROOT), () => 0));
    if (rejection !== null) return rejection;
    chosen = target;
    kept.push(translated);
    return null;
  };
  const rules = [...root.children.filter(({ name }) => name === 'Rule').entries()];
  // A disabled rule must not decide the destination.
  for (const [index, rule] of rules.toSorted(([, a], [, b]) => Number(isEnabled(b)) - Number(isEnabled(a)))) {
    const reason = add(rule) ?? findLostProtection(rule, chosen, bucket);
    if (reason !== null) problems.push({ rule: nameRule(rule, index), reason, isLost: isEnabled(rule) });
  }
  return { document: chosen && formatDocument(ROOT, kept), target: chosen, problems };
}

function findLostProtection(rule: ResponseElement, target: RemoteTarget | null, bucket: ScannedBucket): string | null {
  const includesExisting = findElements(rule, 'ExistingObjectReplication').some(isEnabled);
  const reasons = [
    ...('object-lock' in bucket.settings ? [LOST_LOCKS] : []),
    ...(target?.isSynchronous === true ? [LOST_SYNC] : []),
    ...(bucket.hasBacklog === true && !includesExisting ? [LOST_BACKLOG] : []),
  ];
  return reasons.length === 0 ? null : reasons.join('; ');
}

/** Buckets with the same endpoint and access key share a target in dht. */
export function nameTarget({ endpoint, region, accessKey }: RemoteTarget): string {
  return `minio-${hash('sha256', JSON.stringify([endpoint, region, accessKey])).slice(0, 12)}`;
}

/** dht never deletes a version at the destination, so it has no DeleteReplication of its own. */
function translateRule(rule: ResponseElement, target: RemoteTarget): ResponseElement {
  const bucket = createElement('Bucket', `arn:aws:s3:::${nameTarget(target)}/${target.bucket}`);
  const children = omitChildren(rule, ['DeleteReplication']).children.map((child) =>
    child.name === 'Destination'
      ? createElement(child.name, [bucket, ...omitChildren(child, ['Bucket']).children])
      : child,
  );
  // Unlike in dht, its default is Disabled.
  if (!children.some(({ name }) => name === 'ExistingObjectReplication'))
    children.push(createElement('ExistingObjectReplication', [createElement('Status', 'Disabled')]));
  return createElement('Rule', children);
}
