/** Carries the lifecycle, notification and replication rules of MinIO's buckets, and records the lost ones. */
import {
  LOST_RULE_KINDS,
  MAX_LOST_RULE_BUCKETS,
  type LostMinioRulesJson,
} from '../../../common/domain/http/migration-types.ts';
import { webhookListSchema } from '../../../common/domain/http/webhook-types.ts';
import { parseXmlResponse, type ResponseElement } from '../../../common/s3-client/xml-response.ts';
import { forEach } from '../../copy/bucket-import.ts';
import { attemptStep, retry, type ImportRun } from '../../copy/run.ts';
import type { RemoteTarget } from '../../sources/minio-volume/minio-volume.ts';
import type { ScannedBucket } from '../../sources/minio-volume/volume-source.ts';
import { selectLifecycleRules } from './lifecycle-selection.ts';
import { selectNotificationRules } from './notification-selection.ts';
import { nameTarget, selectReplicationRules } from './replication-selection.ts';
import type { RuleSelection } from './rule-selection.ts';

type RuleKind = (typeof LOST_RULE_KINDS)[number];
type Selection = RuleSelection & { readonly target?: RemoteTarget | null };

const REPLICATION_NOTE =
  'it is held, together with the lifecycle rules of the bucket, until you run "dht replication resume BUCKET". dht ' +
  'copies only current versions, asynchronously and without a bandwidth limit. If the rule includes existing ' +
  'objects, it uploads each once more. If it includes deletes, dht also replicates lifecycle expirations, but keeps ' +
  'the copies that MinIO wrote';

/** Whether a problem's `setting` names such rules, or one of them. */
export function isRuleSetting(setting: string): boolean {
  return LOST_RULE_KINDS.some((kind) => setting === kind || setting.startsWith(`${kind} rule `));
}

/**
 * Replaces the rules in dht, and marks the cluster as converted. No object may be written while they are set, because
 * it would be announced and replicated.
 */
export async function carryRules(run: ImportRun, buckets: readonly ScannedBucket[]): Promise<void> {
  const { body } = await retry(run, () => run.target.send('GET', { path: 'v1/webhooks' }));
  const targetIds = new Set(webhookListSchema.parse(JSON.parse(body.toString())).webhooks.map(({ name }) => name));
  const selectors: Record<RuleKind, (root: ResponseElement, bucket: ScannedBucket) => Selection> = {
    replication: selectReplicationRules,
    lifecycle: selectLifecycleRules,
    notification: (root) => selectNotificationRules(root, targetIds),
  };
  const lostRules: LostMinioRulesJson = [];
  for (const kind of LOST_RULE_KINDS) {
    const names: string[] = [];
    await forEach(run, buckets.values(), async (bucket) => {
      const document = bucket.settings[kind];
      const root = document && parseXmlResponse(document);
      if (root && !(await applyRules(run, bucket.name, kind, selectors[kind](root, bucket)))) names.push(bucket.name);
    });
    if (names.length > 0)
      lostRules.push({ kind, bucketCount: names.length, buckets: names.sort().slice(0, MAX_LOST_RULE_BUCKETS) });
  }
  await putJson(run, 'v1/minio-conversion', { lostRules });
}

/** Returns whether no rule is lost. */
async function applyRules(run: ImportRun, bucket: string, kind: RuleKind, selection: Selection): Promise<boolean> {
  const { document, problems, target } = selection;
  for (const { rule, reason, isLost } of problems)
    run.report.addProblem({ bucket, setting: `${kind} rule ${rule}` }, reason, isLost ? 'omission' : 'difference');
  const subject = { bucket, setting: kind };
  const apply = async (body: Buffer): Promise<void> => {
    if (target) await registerTarget(run, target);
    await retry(run, () => run.target.send('PUT', { path: bucket, query: { [kind]: '' }, body }));
    if (target) run.report.addProblem(subject, REPLICATION_NOTE, 'difference');
  };
  const isApplied = document === null || (await attemptStep(run, subject, () => apply(document)));
  return isApplied && !problems.some(({ isLost }) => isLost);
}

function registerTarget(run: ImportRun, target: RemoteTarget): Promise<void> {
  const { endpoint, region, accessKey, secretKey } = target;
  return putJson(run, `v1/targets/${nameTarget(target)}`, { endpoint, region, accessKey, secretKey, replace: true });
}

async function putJson(run: ImportRun, path: string, value: object): Promise<void> {
  const message = { path, headers: { 'content-type': 'application/json' }, body: Buffer.from(JSON.stringify(value)) };
  await retry(run, () => run.target.send('PUT', message));
}
