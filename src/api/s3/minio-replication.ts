/**
 * Refuses to be the target of a MinIO server's replication. It dictates version IDs and dates through private headers,
 * so its writes would fail, unnoticed by the user. The checks that MinIO makes beforehand therefore fail too.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Log } from '../../common/ports/log.ts';
import { S3Error } from '../http/errors/s3-error.ts';

const RULE_AGENT = 'minio-replication-target/';
const BATCH_AGENT = 'minio-batch-jobs/';
const ADVICE =
  'Run "dht import" on a schedule to copy all versions, or "mc mirror --watch --overwrite" to copy current objects ' +
  'continuously.';
const RULE_REFUSAL = `dht cannot be a target of MinIO's replication. ${ADVICE}`;

export function rejectMinioReplication(
  { name, isWrite }: { readonly name: string; readonly isWrite: boolean },
  { 'user-agent': agent = '' }: IncomingHttpHeaders,
): void {
  const isCheck = name === 'GetBucketVersioning';
  if ((isCheck || isWrite) && agent.includes(RULE_AGENT)) throw new S3Error('NotImplemented', RULE_REFUSAL);
  // MinIO reports a batch job as completed even if every write fails. This check is the same for all types of job.
  if (isCheck && agent.includes(BATCH_AGENT))
    throw new S3Error('NotImplemented', `dht does not support MinIO's batch replication. ${ADVICE}`);
}

/**
 * Fails the HeadBucket with which MinIO begins to check a new target. MinIO reports every error but NoSuchBucket as an
 * outage, which `mc replicate add` retries for minutes. It drops the message, so the reason is logged.
 */
export function rejectMinioTargetCheck(bucket: string, headers: IncomingHttpHeaders, log: Log): void {
  if (headers['user-agent']?.includes(RULE_AGENT) !== true) return;
  log.warn('Refused a replication rule of MinIO, which reports that its remote target does not exist', {
    bucket,
    detail: RULE_REFUSAL,
  });
  throw new S3Error('NoSuchBucket', RULE_REFUSAL);
}
