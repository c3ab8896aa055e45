/**
 * Maps /v1 requests to operation names for the audit log. Uses only the request line, so it works before
 * authentication.
 */
import { splitName } from '../../model/buckets/bucket.ts';
import { percentDecode } from './object-name.ts';

type Fields = Readonly<Record<string, string>>;

/**
 * Named capture groups become fields of the audit entry.
 */
const OPERATIONS: readonly (readonly [RegExp, string])[] = [
  [/^GET \/v1\/objects\/(?<name>.*)$/s, 'GetObject'],
  [/^HEAD \/v1\/objects\/(?<name>.*)$/s, 'HeadObject'],
  [/^PUT \/v1\/objects\/(?<name>.*)$/s, 'PutObject'],
  [/^DELETE \/v1\/objects\/(?<name>.*)$/s, 'DeleteObject'],
  [/^GET \/v1\/objects$/, 'ListObjects'],
  [/^POST \/v1\/objects$/, 'PostObject'],
  [/^GET \/v1\/buckets$/, 'ListBuckets'],
  [/^GET \/v1\/buckets\/(?<bucket>[^/]+)\/permissions$/, 'GetBucketPermissions'],
  [/^GET \/v1\/buckets\/(?<bucket>[^/]+)\/quota$/, 'GetBucketQuota'],
  [/^PUT \/v1\/buckets\/(?<bucket>[^/]+)\/quota$/, 'PutBucketQuota'],
  [/^DELETE \/v1\/buckets\/(?<bucket>[^/]+)\/quota$/, 'DeleteBucketQuota'],
  [/^PUT \/v1\/buckets\/(?<bucket>[^/]+)\/owner$/, 'PutBucketOwner'],
  [/^GET \/v1\/users$/, 'ListUsers'],
  [/^GET \/v1\/users\/(?<targetUser>[^/]+)$/, 'GetUser'],
  [/^PUT \/v1\/users\/(?<targetUser>[^/]+)$/, 'PutUser'],
  [/^DELETE \/v1\/users\/(?<targetUser>[^/]+)$/, 'DeleteUser'],
  [/^POST \/v1\/users\/(?<targetUser>[^/]+)\/trust$/, 'ChangeUserTrust'],
  [/^GET \/v1\/keys$/, 'ListAccessKeys'],
  [/^POST \/v1\/users\/(?<targetUser>[^/]+)\/keys$/, 'CreateAccessKey'],
  [/^DELETE \/v1\/keys\/(?<targetAccessKeyId>[^/]+)$/, 'DeleteAccessKey'],
  [/^PATCH \/v1\/users\/(?<targetUser>[^/]+)$/, 'UpdateUser'],
  [/^PATCH \/v1\/keys\/(?<targetAccessKeyId>[^/]+)$/, 'UpdateAccessKey'],
  [/^GET \/v1\/policies$/, 'ListPolicies'],
  [/^GET \/v1\/policies\/(?<targetPolicy>[^/]+)$/, 'GetPolicy'],
  [/^PUT \/v1\/policies\/(?<targetPolicy>[^/]+)$/, 'PutPolicy'],
  [/^DELETE \/v1\/policies\/(?<targetPolicy>[^/]+)$/, 'DeletePolicy'],
  [/^GET \/v1\/groups$/, 'ListGroups'],
  [/^GET \/v1\/groups\/(?<targetGroup>[^/]+)$/, 'GetGroup'],
  [/^PUT \/v1\/groups\/(?<targetGroup>[^/]+)$/, 'PutGroup'],
  [/^PATCH \/v1\/groups\/(?<targetGroup>[^/]+)$/, 'UpdateGroup'],
  [/^DELETE \/v1\/groups\/(?<targetGroup>[^/]+)$/, 'DeleteGroup'],
  [/^GET \/v1\/kms\/keys$/, 'ListKmsKeys'],
  [/^PUT \/v1\/kms\/keys\/(?<targetKmsKey>[^/]+)$/, 'CreateKmsKey'],
  [/^POST \/v1\/kms\/keys\/(?<targetKmsKey>[^/]+)\/rotate$/, 'RotateKmsKey'],
  [/^POST \/v1\/kms\/keys\/(?<targetKmsKey>[^/]+)\/disable$/, 'DisableKmsKey'],
  [/^POST \/v1\/kms\/keys\/(?<targetKmsKey>[^/]+)\/enable$/, 'EnableKmsKey'],
  [/^GET \/v1\/fsck$/, 'CheckObjects'],
  [/^GET \/v1\/fsck\/results$/, 'GetCheckResults'],
  [/^POST \/v1\/fsck\/results$/, 'RecordCheckResults'],
  [/^GET \/v1\/targets$/, 'ListReplicationTargets'],
  [/^PUT \/v1\/targets\/(?<replicationTarget>[^/]+)$/, 'PutReplicationTarget'],
  [/^DELETE \/v1\/targets\/(?<replicationTarget>[^/]+)$/, 'DeleteReplicationTarget'],
  [/^POST \/v1\/buckets\/(?<bucket>[^/]+)\/replication\/verify$/, 'VerifyBucketReplication'],
  [/^POST \/v1\/buckets\/(?<bucket>[^/]+)\/replication\/missing$/, 'ListRestorableObjects'],
  [/^POST \/v1\/buckets\/(?<bucket>[^/]+)\/replication\/restore$/, 'RestoreReplicatedObject'],
  [/^POST \/v1\/buckets\/(?<bucket>[^/]+)\/replication\/resume$/, 'ResumeBucketReplication'],
  [/^GET \/v1\/webhooks$/, 'ListWebhooks'],
  [/^PUT \/v1\/webhooks\/(?<webhook>[^/]+)$/, 'PutWebhook'],
  [/^DELETE \/v1\/webhooks\/(?<webhook>[^/]+)$/, 'DeleteWebhook'],
  [/^POST \/v1\/webhooks\/(?<webhook>[^/]+)\/test$/, 'TestWebhook'],
  [/^POST \/v1\/config\/export$/, 'ExportConfig'],
  [/^POST \/v1\/config\/import$/, 'ImportConfig'],
  [/^GET \/v1\/declaration$/, 'GetDeclarationStatus'],
  [/^POST \/v1\/declaration\/validate$/, 'ValidateDeclaration'],
  [/^POST \/v1\/node\/join$/, 'JoinCluster'],
  [/^POST \/v1\/node\/leave$/, 'LeaveCluster'],
  [/^POST \/v1\/ring\/remove$/, 'RemoveMember'],
  [/^POST \/v1\/ring\/topology$/, 'ChangeTopology'],
  [/^POST \/v1\/ring\/recover$/, 'RecoverCluster'],
  [/^POST \/v1\/sign-in-link$/, 'CreateSignInLink'],
];

/** Returns `operation` and the resources named in the path, or no fields for an unknown route. */
export function describeApiRequest(method: string, path: string): Fields {
  for (const [pattern, operation] of OPERATIONS) {
    const match = pattern.exec(`${method} ${path}`);
    if (match === null) continue;
    const decoded = Object.entries(match.groups ?? {}).map(([field, text]) => [field, decode(text)] as const);
    const { name, ...fields } = Object.fromEntries(decoded);
    return { operation, ...fields, ...(name !== undefined && describeName(name)) };
  }
  return {};
}

/** Splits a /v1 object name into bucket and key. A name without a valid bucket prefix yields only a key. */
export function describeName(name: string): Fields {
  return splitName(name) ?? { key: name };
}

function decode(text: string): string {
  const bytes = percentDecode(text);
  return typeof bytes === 'string' ? text : bytes.toString();
}
