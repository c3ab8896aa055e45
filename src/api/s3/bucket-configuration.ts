import type { Bucket, BucketSettings } from '../../model/buckets/bucket.ts';
import { estimateXmlTreeBytes, estimatePolicyBytes } from '../http/admission/request-memory.ts';
import { S3Error, type S3Code } from '../http/errors/s3-error.ts';
import type { ResourceHandler, S3Request } from './s3-request.ts';
import { parseXmlBody } from './upload-body.ts';
import type { XmlDocumentName } from './xml-schemas.ts';
import type { XmlElement, XmlNode } from './xml.ts';

export const MAX_CONFIGURATION_BODY_BYTES = 1024 * 1024;
/**
 * Limit on the combined JSON size of lifecycle rules, CORS rules, tags and the website. All bucket settings share one
 * size-limited record, so the limit leaves space in that record for a policy and an ACL.
 */
export const MAX_RULES_AND_TAGS_BYTES = 64 * 1024;

/** @param rulesOf - The bucket, if the handler calls `checkRuleEffects`, whose memory is then reserved too. */
export async function readConfiguration(
  request: S3Request,
  name: XmlDocumentName,
  rulesOf?: Bucket,
): Promise<XmlElement> {
  const policyBytes = rulesOf === undefined ? 0 : estimatePolicyBytes(request.principal, rulesOf.policy);
  const estimateWorkBytes = (length: number): number => estimateXmlTreeBytes(length) + policyBytes;
  const bytes = await request.readBody(MAX_CONFIGURATION_BODY_BYTES, { estimateWorkBytes });
  if (bytes.length === 0) throw new S3Error('MissingRequestBodyError', 'Request Body is empty');
  return await parseXmlBody(request, bytes, name);
}

export async function updateConfiguration(
  request: S3Request,
  bucket: Bucket,
  change: (bucket: Bucket) => Partial<BucketSettings>,
  status = 200,
): Promise<void> {
  await request.store.buckets.update(bucket, change);
  request.respond(status);
}

/** Like `updateConfiguration`, but responds only once the change applies to new writes on every node. */
export async function updateConfigurationOnAllNodes(
  request: S3Request,
  bucket: Bucket,
  change: (bucket: Bucket) => Partial<BucketSettings>,
): Promise<void> {
  await request.store.buckets.updateOnAllNodes(bucket, change);
  request.respond(200);
}

/** Responds with the document, or throws the `notFound` error if it is null. */
function sendConfiguration(
  request: S3Request,
  root: XmlNode,
  notFound: readonly [S3Code, string] | null,
): Promise<void> {
  if (root === null && notFound !== null) throw new S3Error(notFound[0], notFound[1]);
  request.respondXml(root);
  return Promise.resolve();
}

export const createGetHandler =
  (toXml: (bucket: Bucket) => XmlNode, notFound: readonly [S3Code, string] | null = null): ResourceHandler =>
  (request, _authz, bucket) =>
    sendConfiguration(request, toXml(bucket), notFound);

export const createDeleteHandler =
  (settings: Partial<BucketSettings>): ResourceHandler =>
  (request, _authz, bucket) =>
    updateConfiguration(request, bucket, () => settings, 204);

/** Returns an update function that throws MaxMessageLengthExceeded if it would grow the settings beyond the limit. */
export function createSizeLimitedChange(
  settings: Partial<BucketSettings>,
): (bucket: Bucket) => Partial<BucketSettings> {
  const getJsonSize = ({ lifecycle, cors, tags, website }: BucketSettings): number =>
    Buffer.byteLength(JSON.stringify([lifecycle, cors, tags, ...(website ? [website] : [])]));
  return (bucket) => {
    if (getJsonSize({ ...bucket, ...settings }) <= Math.max(MAX_RULES_AND_TAGS_BYTES, getJsonSize(bucket)))
      return settings;
    throw new S3Error(
      'MaxMessageLengthExceeded',
      `A bucket's lifecycle, CORS, tag and website settings are limited to ${MAX_RULES_AND_TAGS_BYTES} bytes in total.`,
    );
  };
}
