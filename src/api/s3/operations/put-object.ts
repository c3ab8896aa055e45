import { hash } from 'node:crypto';
import type { Authorization } from '../../../model/access/decision.ts';
import { encodeAttributes } from '../../../model/objects/attributes.ts';
import type { Bucket } from '../../../model/objects/bucket.ts';
import { parseChecksum } from '../../../model/objects/checksums.ts';
import { toS3WriteError, toS3Error } from '../../../model/objects/failures.ts';
import type { ObjectPutOutcome } from '../../../model/objects/objects.ts';
import { toChecksumHeaderName } from '../checksum-headers.ts';
import { parseWriteCondition } from '../conditions.ts';
import { buildCipherHeaders, createObjectCipher } from '../encryption-headers.ts';
import { buildExpirationHeader, parseObjectHeaders, buildVersionHeader } from '../object-headers.ts';
import type { S3Request } from '../s3-request.ts';
import { UploadBody } from '../upload-body.ts';

/** The S3 limit for a single PUT. Larger objects require a multipart upload. */
export const MAX_PUT_BYTES = 5 * 2 ** 30;

export async function putObject(request: S3Request, authz: Authorization, bucket: Bucket): Promise<void> {
  const { condition, isIfMatch } = parseWriteCondition(request);
  const headers = await parseObjectHeaders(request, authz, bucket);
  const cipher = await createObjectCipher(request, authz, bucket);
  const body = UploadBody.forObject(request, MAX_PUT_BYTES);
  const outcome = await storeBody(request, authz, body, { ...headers, condition, cipher });
  if (outcome === null) return;
  if (outcome.kind !== 'stored') throw body.error ?? toS3WriteError(outcome, isIfMatch);
  request.respond(200, [
    ...buildStoredBodyHeaders(body),
    ...buildVersionHeader(outcome.versionId),
    ...buildCipherHeaders(cipher),
    ...buildExpirationHeader(request, bucket, headers, outcome.receipt.size),
  ]);
}

export function buildStoredBodyHeaders(body: UploadBody): string[] {
  const { etag = '', checksum = null } = body.attributes();
  const parsed = parseChecksum(checksum);
  const checksumFields =
    parsed === null ? [] : [toChecksumHeaderName(parsed.algorithm), parsed.value, 'x-amz-checksum-type', parsed.type];
  return ['etag', `"${etag ?? ''}"`, ...checksumFields];
}

type PutOptions = Parameters<S3Request['store']['objects']['put']>[1];

/** Stores the request body. If the client disconnects, stores nothing and returns null. */
async function storeBody(
  request: S3Request,
  authz: Authorization,
  body: UploadBody,
  write: Pick<PutOptions, 'contentType' | 'meta' | 'condition' | 'cipher'>,
): Promise<ObjectPutOutcome | null> {
  const { exchange, store } = request;
  const { isClientWaiting } = exchange;
  const fields = { ...write, opId: null, isClientWaiting };
  if (body.isInlineSized) {
    const bytes = await body.readInlineBody();
    if (bytes === null) {
      exchange.metrics.recordAbort('upload');
      return null;
    }
    const sha256 = sha256Hex(bytes);
    const rejection = body.verify(() => sha256);
    if (rejection !== null) throw body.error ?? toS3Error(rejection.code, rejection.detail);
    const meta = [...write.meta, ...encodeAttributes(body.attributes())];
    return await store.objects.put(authz, { ...fields, meta, body: bytes, sha256 });
  }
  try {
    return await store.objects.putStream(authz, {
      ...fields,
      source: body,
      expectedSize: null,
      verify: body.verify,
      deriveMeta: () => encodeAttributes(body.attributes()),
    });
  } finally {
    body.release();
  }
}

function sha256Hex(bytes: Buffer): string {
  return hash('sha256', bytes, 'hex');
}
