/**
 * PUT and DELETE of an object. A body with a small Content-Length is buffered, which is faster. Any other body is
 * streamed.
 *
 * Invariants: an oversized body of known length is rejected before it is read. A truncated body, or one with a digest
 * mismatch, never becomes visible. Every failed write reports whether it may have been applied.
 */
import { MAX_INLINE_BODY_BYTES } from '../../../common/domain/limits.ts';
import type { WriteReceipt } from '../../../common/domain/registers/object-operation.ts';
import type { Authorization } from '../../../iam/access/decision.ts';
import type { ObjectModel } from '../../../model/object-model.ts';
import type { ObjectWriteResult } from '../../../model/objects/objects.ts';
import { NO_PROTECTION } from '../../../model/records/object-version.ts';
import { NULL_VERSION_ID } from '../../../model/records/seq.ts';
import type { BodyInput } from '../../../model/transaction/body-pipeline.ts';
import { getDeclaredSha256 } from '../../http/bodies/signed-body.ts';
import { getContentLength, collectBody } from '../../http/bodies/body-collector.ts';
import { HIDDEN_ADDRESS } from '../../http/errors/internal-addresses.ts';
import { withDigests } from './body-digest.ts';
import type { RequestContext } from '../../http/request/request-context.ts';
import { RequestBody } from '../../http/bodies/request-body.ts';
import { parsePutHeaders, parseWriteHeaders, type PutHeaders } from './write-headers.ts';

export async function putV1Object(
  context: RequestContext,
  store: ObjectModel,
  authz: Authorization,
  maxBytes: number,
): Promise<void> {
  const { req } = context;
  const parsedHeaders = parsePutHeaders(req.headers, context.user);
  if (typeof parsedHeaders === 'string') return context.reject('DHT_ERR_REQUEST_INVALID', parsedHeaders);
  const sha256 = getDeclaredSha256(req);
  const headers = sha256 === null ? parsedHeaders : withPayloadHash(parsedHeaders, sha256);
  const length = getContentLength(req);
  if (length === null && req.headers['transfer-encoding'] === undefined)
    return context.reject('DHT_ERR_LENGTH_REQUIRED', 'Content-Length or Transfer-Encoding is required.');
  if (length !== null && length > maxBytes) return rejectTooLarge(context, `Content-Length is ${length}`, maxBytes);
  if (length !== null && length <= MAX_INLINE_BODY_BYTES) {
    const body = await collectBody(req, context.res, MAX_INLINE_BODY_BYTES);
    if (body.kind !== 'body') return context.metrics?.recordAbort('upload');
    context.recordReceived(body.bytes.length);
    return sendPutResponse(context, await storeObject(context, store, authz, body.bytes, headers));
  }
  const source = new RequestBody(req, context.res, {
    maxBytes,
    onBytes: (count) => context.recordReceived(count),
    clock: context.clock,
  });
  const data = source.toSource(length, context);
  try {
    sendPutResponse(context, await storeObject(context, store, authz, data, headers).finally(() => source.detach()));
  } catch (error) {
    if (source.failure !== 'aborted' && source.failure !== 'too-large') throw error;
    if (source.failure === 'aborted') context.metrics?.recordAbort('upload');
    else rejectTooLarge(context, 'The body is too large', maxBytes);
  }
}

export async function deleteV1Object(context: RequestContext, store: ObjectModel, authz: Authorization): Promise<void> {
  const headers = parseWriteHeaders(context.req.headers, 'DELETE', context.user);
  if (typeof headers === 'string') return context.reject('DHT_ERR_REQUEST_INVALID', headers);
  const { marker } = await store.objects.delete(authz, { ...headers, isClientWaiting: context.isClientWaiting });
  if (marker !== null) context.audit?.set({ createdVersionId: marker.id, deleteMarker: true });
  context.respond(204, ['x-request-id', context.requestId], null);
}

/** Stores an object for a PUT or a form upload. */
export function storeObject(
  { isClientWaiting }: RequestContext,
  store: ObjectModel,
  authz: Authorization,
  data: BodyInput['data'],
  { metadata, digests, precondition = null, identity = null }: PutHeaders,
): Promise<ObjectWriteResult> {
  return store.objects.put(authz, {
    body: withDigests(data, digests),
    metadata,
    protection: NO_PROTECTION,
    encryption: null,
    precondition,
    identity,
    isClientWaiting,
  });
}

/** Returns the version ID to audit, which exists only if versioning is enabled. */
export function getCreatedVersionId({ version }: ObjectWriteResult): string | undefined {
  return version.id === NULL_VERSION_ID ? undefined : version.id;
}

/** Hides the names of the nodes from an anonymous client, unless authentication is disabled. */
function redactReceipt({ identity }: RequestContext, receipt: WriteReceipt): WriteReceipt {
  if (identity.principal.kind !== 'anonymous' && !identity.isPresigned) return receipt;
  const replicas = receipt.replicas.map(({ durable }) => ({ node: HIDDEN_ADDRESS, durable }));
  return { ...receipt, owner: HIDDEN_ADDRESS, replicas };
}

function sendPutResponse(context: RequestContext, result: ObjectWriteResult): void {
  const receipt = redactReceipt(context, result.receipt);
  context.audit?.set({ createdVersionId: getCreatedVersionId(result) });
  const responseBody = Buffer.from(`${JSON.stringify(receipt)}\n`);
  context.respond(
    result.isCreated ? 201 : 200,
    [
      'content-type',
      'application/json',
      'content-length',
      String(responseBody.length),
      'etag',
      receipt.etag,
      'x-dht-version',
      receipt.version,
      'x-request-id',
      context.requestId,
    ],
    responseBody,
  );
}

function rejectTooLarge(context: RequestContext, reason: string, maxBytes: number): void {
  context.metrics?.recordRejection('too_large');
  context.reject('DHT_ERR_TOO_LARGE', `${reason}. The maximum object size is ${maxBytes} bytes.`);
}

/** Adds the payload hash to the digests, so that a signature cannot be reused for another body. */
function withPayloadHash(headers: PutHeaders, sha256: string): PutHeaders {
  const base64 = Buffer.from(sha256, 'hex').toString('base64');
  return { ...headers, digests: [...headers.digests, { header: 'x-amz-content-sha256', algorithm: 'sha256', base64 }] };
}
