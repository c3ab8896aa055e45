/**
 * POST Object: a browser uploads a file with an HTML form whose fields carry the key, the metadata and the signature.
 *
 * @see S3 API Reference, "POST Object"
 */
import { getPrincipalLabel } from '../../../iam/access/principal.ts';
import { describeSubject } from '../../http/auth/credentials.ts';
import { createHash } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import type { BodyDigests, BodyInput } from '../../../model/transaction/body-pipeline.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { abortOnKeyRevocation } from '../../http/auth/authenticator.ts';
import { redactKeyId } from '../../http/telemetry/audit-log.ts';
import { admitBody } from '../../http/admission/admission.ts';
import { createSessionFinder, findAndAuditSession, SESSION_TOKEN_HEADER } from '../../http/auth/credentials.ts';
import { MAX_REDIRECT_BYTES, toHeaders } from '../../http/request/header-values.ts';
import { parseFormSignature } from '../../http/auth/signature.ts';
import { declaresAwsChunked, getDeclaredSha256, parseSha256 } from '../../http/bodies/signed-body.ts';
import { RequestBody } from '../../http/bodies/request-body.ts';
import type { RequestIdentity } from '../../http/request/request-context.ts';
import { estimateDocumentBytes } from '../../http/admission/request-memory.ts';
import { buildChecksumHeaders, parseExpectedChecksum } from '../checksum-headers.ts';
import { parseEncryptionRequest } from '../encryption-headers.ts';
import { buildNewVersionHeaders, parseObjectHeaders } from '../object-headers.ts';
import { buildObjectUrl } from '../object-url.ts';
import { selectInputs, type InputSet } from '../operation-inputs.ts';
import { conflictingFieldError, readPostForm, type PostForm } from '../post-form.ts';
import { checkPostPolicy, getLengthRange, parsePostPolicy } from '../post-policy.ts';
import { rejectDroppedProtection } from '../protection-headers.ts';
import { invalidArgument, parseKey, S3Request } from '../s3-request.ts';
import { checkTags, encodeTagQuery, parseTagging, TAGS_HEADER } from '../tag-document.ts';
import { parseContentMd5, verifyChecksum, verifyContentMd5, verifySha256 } from '../upload-body.ts';
import { parseXml, XML_TYPE, serializeXml } from '../xml.ts';
import { MAX_PUT_BYTES } from './put-object.ts';

const HEADER_FIELD = /^(?:x-amz-|x-minio-|content-|if-|cache-control$|expires$)/;

type Fields = PostForm['fields'];
interface SuccessAction {
  readonly redirect: URL | null;
  readonly status: string | undefined;
}
/** Reads the rest of the request, and throws unless it has the digests in the request's headers. */
type VerifyRequest = (fileDigests: BodyDigests) => Promise<void>;

/** @param inputs - The headers that this operation supports. Form fields with the same names are treated as headers. */
export async function postObject(request: S3Request, bucket: Bucket, inputs: InputSet): Promise<void> {
  const { context, req } = request;
  if (declaresAwsChunked(req)) throw new S3Error('InvalidRequest', 'POST Object does not support aws-chunked bodies.');
  const [expectedSha256, expectedMd5] = [getDeclaredSha256(req), req.headers['content-md5']?.toString() ?? null];
  const sha256 = expectedSha256 === null ? null : createHash('sha256');
  const md5 = expectedMd5 === null ? null : createHash('md5');
  context.ticket.expectBody();
  const body = new RequestBody(req, context.res, {
    maxBytes: 2 * MAX_PUT_BYTES,
    onBytes: (count) => context.recordReceived(count),
    onChunk: (bytes) => {
      sha256?.update(bytes);
      md5?.update(bytes);
    },
  });
  const verifyRequest: VerifyRequest = async (fileDigests) => {
    if (sha256 === null && md5 === null) return;
    while ((await body.next()) !== null);
    verifySha256(expectedSha256, sha256?.copy().digest('hex') ?? null);
    // A script cannot know how the browser encodes the form, so it sends the MD5 of the file.
    if (md5?.copy().digest('base64') !== expectedMd5) verifyContentMd5(expectedMd5, fileDigests);
  };
  try {
    const form = await readPostForm(req.headers, body, MAX_PUT_BYTES, () => context.pace());
    context.memory.recharge(estimateFieldBytes(form.fields));
    await context.waitToParse(measureFields(form.fields));
    // Reload the bucket, because its policy or ACL may have changed while the form fields were being received.
    await storeFile(request, await request.reloadBucket(bucket), inputs, form, verifyRequest);
  } catch (error) {
    if (body.failure === 'aborted') return context.metrics?.recordAbort('upload');
    throw error;
  } finally {
    body.detach();
  }
}

async function storeFile(
  request: S3Request,
  bucket: Bucket,
  inputs: InputSet,
  form: PostForm,
  verifyRequest: VerifyRequest,
): Promise<void> {
  const { fields, file } = form;
  const { context, service, store } = request;
  if (!fields.get('key')) throw invalidArgument('key', '', 'Bucket POST must contain a field named "key".');
  context.audit?.set({ key: fields.get('key') });
  context.identity = await authenticate(request, fields);
  const { principal } = context.identity;
  context.audit?.set({ user: getPrincipalLabel(principal), ...describeSubject(principal) });
  context.memory.recharge(estimateFieldBytes(fields));
  const requestedKey = parseKey(fields.get('key') ?? '');
  const policy = fields.has('policy') ? parsePostPolicy(fields.get('policy') ?? '') : null;
  if (policy !== null) checkPostPolicy(policy, new Map([...fields, ['bucket', bucket.name]]), context.wallNow());
  if ((fields.get('bucket') ?? bucket.name) !== bucket.name) throw conflictingFieldError('bucket');
  const key = await store.keyNames.normalize(bucket, requestedKey);
  context.audit?.set({ key });
  // Use only the form fields, because the signed policy covers neither the query nor the request headers.
  const formInputs = { headers: fieldsToHeaders(fields), query: new Map<string, string>() };
  const { headers, query } = selectInputs({ name: 'PostObject', isWrite: true, inputs }, formInputs);
  const ignored = [...Object.entries(request.req.headers), ...file.headers.all];
  rejectDroppedProtection(ignored, headers, 'Send it as a form field.');
  const upload = new S3Request(context, { bucket: bucket.name, key }, query, service, headers);
  upload.checkExpectedOwner('x-amz-expected-bucket-owner', bucket);
  const authz = await upload.authorize('s3:PutObject', bucket, key);
  const redirect = parseRedirect(fields);
  await admitBody(context);
  const objectHeaders = await parseObjectHeaders(upload, authz, bucket);
  const sizes = policy === null ? { min: 0, max: Infinity } : getLengthRange(policy);
  const { version } = await store.objects.put(authz, {
    ...objectHeaders,
    encryption: parseEncryptionRequest(upload),
    body: createFileBody(upload, form, sizes, verifyRequest),
    event: 'ObjectCreated:Post',
    isClientWaiting: context.isClientWaiting,
  });
  const { etag, checksum } = version.content;
  const responseHeaders = [...buildNewVersionHeaders(upload, bucket, version), ...buildChecksumHeaders(checksum)];
  respond(request, { redirect, status: fields.get('success_action_status') }, key, `"${etag}"`, responseHeaders);
}

function estimateFieldBytes(fields: Fields): number {
  return estimateDocumentBytes(measureFields(fields));
}

function measureFields(fields: Fields): number {
  return [...fields].reduce((sum, [name, value]) => sum + name.length + value.length, 0);
}

function fieldsToHeaders(fields: Fields): IncomingHttpHeaders {
  const headers = new Map([...fields].filter(([name]) => HEADER_FIELD.test(name)));
  const add = (name: string, value: string): void => {
    if ((headers.get(name) ?? value) !== value) throw conflictingFieldError(name);
    headers.set(name, value);
  };
  const acl = fields.get('acl');
  if (acl !== undefined) add('x-amz-acl', acl);
  const tagging = fields.get('tagging') ?? '';
  if (tagging !== '') {
    const tags = parseTagging(parseXml(Buffer.from(tagging), 'Tagging'));
    checkTags(tags);
    add(TAGS_HEADER, encodeTagQuery(tags));
  }
  return toHeaders([...headers]);
}

/** Returns the signer of the form's policy, or the request's own identity if the form is unsigned. */
async function authenticate({ identity, service, req, context }: S3Request, fields: Fields): Promise<RequestIdentity> {
  const signature = parseFormSignature((name) => fields.get(name) ?? null, context.wallNow());
  if (signature === null) return identity;
  if (!fields.has('policy')) throw new S3Error('InvalidArgument', 'The form has a signature but no policy.');
  if (identity.payload !== null)
    throw new S3Error('InvalidArgument', 'Only one auth mechanism allowed: sign either the form or the request.');
  const { keyId, attributes, value: signatureValue } = signature;
  const token = fields.get(SESSION_TOKEN_HEADER) ?? '';
  const key = await (token === ''
    ? service.findAccessKey(keyId)
    : findAndAuditSession(req, service.sessions, { id: keyId, token }));
  // If authentication is disabled, every request already has a user principal, and any access key is accepted.
  if ((key === null || key instanceof S3Error) && identity.principal.kind === 'user') return identity;
  if (key instanceof S3Error) {
    context.audit?.recordAuthenticationFailure();
    throw key;
  }
  context.audit?.set({ user: null, accessKeyId: key?.id ?? redactKeyId(keyId) });
  if (key === null) throw new S3Error('InvalidAccessKeyId', 'The access key ID does not exist.');
  const isValid = signature.verify(key.secret) !== null;
  if (token === '') await service.throttle?.check(req, { mechanism: 'signature', keyId, isValid, isDelegated: true });
  if (!isValid) throw new S3Error('SignatureDoesNotMatch', 'The signature of the policy does not match.');
  abortOnKeyRevocation(req, key, token === '' ? service.findAccessKey : createSessionFinder(service.sessions, token));
  return {
    kind: 'accepted',
    principal: key.user,
    payload: null,
    isPresigned: true,
    signature: attributes,
    signatureValue,
  };
}

/** As on AWS, an invalid URL is ignored. @throws S3Error InvalidArgument if the URL is too long. */
function parseRedirect(fields: Fields): URL | null {
  const text = fields.get('success_action_redirect') ?? fields.get('redirect') ?? '';
  const url = /^https?:/i.test(text) ? URL.parse(text) : null;
  if (url !== null && url.href.length > MAX_REDIRECT_BYTES)
    throw new S3Error('InvalidArgument', `The redirect URL is too long (limit ${MAX_REDIRECT_BYTES} bytes).`);
  return url;
}

function respond(
  request: S3Request,
  { redirect, status }: SuccessAction,
  key: string,
  etag: string,
  headers: readonly string[],
): void {
  const { bucket } = request;
  if (redirect !== null) {
    const url = new URL(redirect);
    const query = new URLSearchParams({ bucket, key, etag }).toString();
    url.search = url.search === '' ? query : `${url.search.slice(1)}&${query}`;
    return request.respond(303, ['location', url.href, 'etag', etag, ...headers]);
  }
  const location = buildObjectUrl(request, key);
  const responseHeaders = ['location', location, 'etag', etag, ...headers];
  if (status !== '201') return request.respond(status === '200' ? 200 : 204, responseHeaders);
  const elements = Object.entries({ Location: location, Bucket: bucket, Key: key, ETag: etag });
  request.respond(201, ['content-type', XML_TYPE, ...responseHeaders], serializeXml(['PostResponse', elements]));
}

/**
 * Streams the uploaded file and verifies its size and digests.
 *
 * @param sizes - Limits in bytes.
 */
function createFileBody(
  upload: S3Request,
  { fields, file, finish }: PostForm,
  sizes: { readonly min: number; readonly max: number },
  verifyRequest: VerifyRequest,
): BodyInput {
  const md5 = parseContentMd5(upload);
  const sha256 = parseSha256(fields.get('x-amz-content-sha256'));
  const header = (name: string): string | null => upload.header(name) ?? upload.req.headers[name]?.toString() ?? null;
  const checksum = parseExpectedChecksum({ header }, null);
  const next = async (): Promise<Buffer | null> => {
    const chunk = await file.next();
    if (file.byteCount > sizes.max)
      throw new S3Error('EntityTooLarge', 'Your proposed upload exceeds the maximum allowed size');
    return chunk;
  };
  return {
    data: { next },
    checksumAlgorithm: checksum?.algorithm ?? null,
    needsSha256: sha256 !== null,
    verify: async (digests) => {
      await finish();
      await verifyRequest(digests);
      if (digests.size < sizes.min)
        throw new S3Error('EntityTooSmall', 'Your proposed upload is smaller than the minimum allowed size');
      verifySha256(sha256, digests.sha256);
      verifyContentMd5(md5, digests);
      verifyChecksum(checksum?.value ?? null, digests);
    },
  };
}
