import { S3Error } from '../http/errors/s3-error.ts';
import type { AuditFields } from '../http/telemetry/audit-log.ts';
import { parseCopySource } from './copy-source.ts';
import type { RequestInputs } from './operation-inputs.ts';
import { findOperation } from './s3-operations.ts';
import type { Address } from './s3-request.ts';

/** Extracts the audit log fields of an S3 request. For a malformed request, returns the fields parsed so far. */
export function describeS3Request(
  method: string,
  parseAddress: () => Address,
  parseInputs: () => RequestInputs,
): AuditFields {
  const fields: { -readonly [Name in keyof AuditFields]: AuditFields[Name] } = { operation: null };
  try {
    const address = parseAddress();
    Object.assign(fields, address);
    const inputs = parseInputs();
    fields.versionId = inputs.query.get('versionId');
    fields.uploadId = inputs.query.get('uploadId');
    fields.operation = findOperation(method, address, inputs).name;
    if (fields.operation === 'CopyObject' || fields.operation === 'UploadPartCopy') {
      const source = parseCopySource(String(inputs.headers['x-amz-copy-source']));
      Object.assign(fields, {
        sourceBucket: source.bucketName,
        sourceKey: source.key,
        sourceVersionId: source.versionId,
      });
    }
  } catch (error) {
    if (!(error instanceof S3Error)) throw error;
  }
  return fields;
}
