/** Source: [S3] PutBucketReplication, "Replication configuration file elements". */
import { hasIdentityPolicies } from '../../../iam/access/principal.ts';
import { isBucketName } from '../../../common/domain/identity/bucket-name.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import {
  prefixesOverlap,
  type ReplicationConfig,
  type ReplicationRule,
} from '../../../model/buckets/replication-rules.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { createGetHandler, readConfiguration } from '../bucket-configuration.ts';
import { invalidArgument, type ResourceHandler, type S3Request } from '../s3-request.ts';
import { malformedXml, type XmlElement, type XmlNode } from '../xml.ts';

const ARN_PREFIX = 'arn:aws:s3:::';
const DESTINATION_ARN = /^arn:aws:s3:::([^/]+)\/(.+)$/;
/** MinIO's ID of the remote target stands for the target's name. */
const MINIO_DESTINATION_ARN = /^arn:minio:replication:[\w-]*:([^:]+):(.+)$/;
const MAX_ID_LENGTH = 255;
/** All bucket settings share one size-limited record. */
const MAX_CONFIG_BYTES = 8 * 1024;
/** Replication writes to the destination, and a restore reads from it. */
const DESTINATION_EFFECTS = ['s3:ListBucket', 's3:GetObject', 's3:PutObject', 's3:DeleteObject'] as const;

export const getBucketReplication = createGetHandler(
  ({ replication }) =>
    replication && [
      'ReplicationConfiguration',
      [['Role', replication.role], ...replication.rules.map((rule) => formatRule(rule, replication))],
    ],
  ['ReplicationConfigurationNotFoundError', 'The replication configuration was not found'],
);

export const putBucketReplication: ResourceHandler = async (request, _authz, bucket) => {
  const root = await readConfiguration(request, 'ReplicationConfiguration', bucket);
  const configuredMs = request.store.clusterTime.getEstimate();
  // Editing or pausing a rule must not leave out the objects that were written since it was first set.
  const getSinceMs = (prefix: string): number => {
    const previous = (bucket.replication?.rules ?? []).filter((rule) => prefixesOverlap(rule.prefix, prefix));
    return Math.min(configuredMs, ...previous.map(({ sinceMs }) => sinceMs ?? configuredMs));
  };
  const { destination, rules } = parseReplicationRules(root, getSinceMs);
  const config = { role: root.childText('Role') ?? '', destination, rules, configuredMs };
  await request.checkRuleEffects(bucket, { replication: config });
  await checkDestinationEffects(request, bucket, destination.bucket);
  if (Buffer.byteLength(JSON.stringify(config)) > MAX_CONFIG_BYTES)
    throw new S3Error('MaxMessageLengthExceeded', `The replication rules are limited to ${MAX_CONFIG_BYTES} bytes.`);
  await request.service.replication.configure(bucket, config);
  request.respond(200);
};

export const deleteBucketReplication: ResourceHandler = async (request, _authz, bucket) => {
  await request.service.replication.unconfigure(bucket);
  request.respond(204);
};

/** A target can be this cluster or hold its backups, so the destination can be another bucket or that bucket's copy. */
async function checkDestinationEffects(request: S3Request, source: Bucket, destinationName: string): Promise<void> {
  if (!hasIdentityPolicies(request.principal)) return;
  const replicatedNames = [...(await request.service.replication.targets.listBuckets()).values()].flat();
  await request.store.buckets.scan([destinationName, ...replicatedNames], (bucket) => {
    const isAffected = bucket.name === destinationName || bucket.replication?.destination.bucket === destinationName;
    if (isAffected && bucket.name !== source.name) request.checkEffects(DESTINATION_EFFECTS, bucket, '');
  });
}

/** @param getSinceMs - Returns `ReplicationRule.sinceMs` for a rule that omits existing objects. @throws S3Error */
export function parseReplicationRules(
  root: XmlElement,
  getSinceMs: (prefix: string) => number,
): Pick<ReplicationConfig, 'destination' | 'rules'> {
  const elements = root.childrenNamed('Rule');
  const destination = parseDestination(elements);
  const rules = elements.map((element) => parseRule(element, getSinceMs));
  checkRules(rules);
  return { destination, rules };
}

function parseDestination(rules: readonly XmlElement[]): ReplicationConfig['destination'] {
  const [arn = '', ...others] = new Set(
    rules.map((rule) => rule.requireChild('Destination').childText('Bucket') ?? ''),
  );
  if (others.length > 0) throw new S3Error('NotImplemented', 'All replication rules must have the same destination.');
  const [, target = '', bucket = ''] = DESTINATION_ARN.exec(arn) ?? MINIO_DESTINATION_ARN.exec(arn) ?? [];
  if (!isBucketName(bucket))
    throw invalidArgument('Bucket', arn, `The destination must have the form ${ARN_PREFIX}TARGET/BUCKET.`);
  return { target, bucket };
}

function parseRule(rule: XmlElement, getSinceMs: (prefix: string) => number): ReplicationRule {
  const filter = rule.child('Filter');
  if (filter !== null && rule.child('Prefix') !== null) throw malformedXml('A rule cannot have both Prefix and Filter');
  const prefixes = [filter ?? rule, filter?.child('And')].flatMap((scope) => scope?.childText('Prefix') || []);
  if (new Set(prefixes).size > 1) throw new S3Error('InvalidRequest', 'The rule has conflicting prefixes.');
  const [prefix = ''] = prefixes;
  const id = rule.childText('ID') || null;
  if (id !== null && id.length > MAX_ID_LENGTH)
    throw invalidArgument('ID', id, `A rule ID has at most ${MAX_ID_LENGTH} characters.`);
  const deletes = rule.child('DeleteMarkerReplication');
  const existing = rule.child('ExistingObjectReplication');
  const replicatesDeletes = deletes !== null && parseOption(deletes);
  // MinIO has a separate option for the deletion of versions. Here, one option covers both kinds of deletion.
  const versionDeletes = rule.child('DeleteReplication');
  if (versionDeletes?.child('Status') && parseStatus(versionDeletes) !== replicatesDeletes)
    throw new S3Error('NotImplemented', 'DeleteReplication and DeleteMarkerReplication must have the same status.');
  return {
    id,
    priority: rule.childInteger('Priority', 0) ?? 0,
    isEnabled: parseStatus(rule),
    prefix,
    replicatesDeletes,
    sinceMs: existing === null || parseOption(existing) ? null : getSinceMs(prefix),
  };
}

function parseStatus(element: XmlElement): boolean {
  return element.childEnum('Status', ['Enabled', 'Disabled']) === 'Enabled';
}

/** As in MinIO, an option without a status is disabled. */
function parseOption(element: XmlElement): boolean {
  return element.child('Status') !== null && parseStatus(element);
}

function checkRules(rules: readonly ReplicationRule[]): void {
  for (const [index, a] of rules.entries())
    for (const b of rules.slice(0, index)) {
      if (a.id !== null && a.id === b.id) throw invalidArgument('ID', a.id, 'Rule IDs must be unique.');
      if (a.priority === b.priority && prefixesOverlap(a.prefix, b.prefix))
        throw new S3Error('InvalidRequest', 'Rules with overlapping prefixes must have different priorities.');
    }
}

function formatRule(rule: ReplicationRule, { destination }: ReplicationConfig): XmlNode {
  const formatStatus = (isEnabled: boolean): XmlNode => ['Status', isEnabled ? 'Enabled' : 'Disabled'];
  return [
    'Rule',
    [
      rule.id === null ? null : ['ID', rule.id],
      ['Priority', rule.priority],
      ['Filter', [['Prefix', rule.prefix]]],
      formatStatus(rule.isEnabled),
      ['ExistingObjectReplication', [formatStatus(rule.sinceMs === null)]],
      ['Destination', [['Bucket', `${ARN_PREFIX}${destination.target}/${destination.bucket}`]]],
      ['DeleteMarkerReplication', [formatStatus(rule.replicatesDeletes)]],
    ],
  ];
}
