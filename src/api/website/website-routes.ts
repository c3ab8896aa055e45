/**
 * The website endpoint. Requests are never authenticated, so they are anonymous even on a node whose other ports trust
 * every client. They share the gateway's admission control and GetObject's response path.
 * Source: [S3] "Website endpoints".
 */
import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import { assert } from '../../common/domain/errors/assert.ts';
import { createNoSuchBucketError } from '../../common/domain/errors/model-error.ts';
import type { Authorization } from '../../iam/access/decision.ts';
import { isBucketName } from '../../common/domain/identity/bucket-name.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import type { HostedWebsite } from '../../model/buckets/website.ts';
import type { Admission } from '../http/admission/admission.ts';
import { S3_OBJECT_ROUTE } from '../http/telemetry/gateway-metrics.ts';
import { getContext, type RequestContext } from '../http/request/request-context.ts';
import { getRequestHost, parseRequestTarget } from '../http/request/request-target.ts';
import { hasDuplicateHost } from '../http/routing/router.ts';
import { MAX_REDIRECT_BYTES } from '../http/request/header-values.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { buildCorsHeaders, evaluatePreflight } from '../s3/cors.ts';
import { toS3Error } from '../s3/error-mapping.ts';
import { openVersion } from '../s3/object-version.ts';
import { sendObject } from '../s3/operations/get-object.ts';
import { accessDenied, decodeText, parseKey, S3Request, type S3Service } from '../s3/s3-request.ts';
import { sendS3Error } from '../s3/s3-routes.ts';
import { HTML_ERROR } from './error-page.ts';
import { findRedirect, parseObjectRedirect, redirectToFolder, type PageAddress, type Redirect } from './redirects.ts';

/** The operation in metrics, traces and the audit log. */
export const WEBSITE_OPERATION = 'WebsiteRequest';

const METHODS = ['GET', 'HEAD', 'OPTIONS'];
const READ_HEADERS = ['range', 'if-range', 'if-match', 'if-none-match', 'if-modified-since', 'if-unmodified-since'];
const NO_QUERY: ReadonlyMap<string, string> = new Map();
const ERROR_PAGE_HEADERS = ['content-security-policy', "default-src 'none'", 'x-content-type-options', 'nosniff'];

export interface WebsiteRoutesDeps {
  readonly admission: Admission;
  readonly service: S3Service;
}

interface Visit {
  readonly context: RequestContext;
  readonly service: S3Service;
  /** The result of `ignoreAcls`. */
  readonly bucket: Bucket;
  readonly website: HostedWebsite;
  readonly page: PageAddress;
}

/** @param bucketName - The bucket that the Host header selects, or null if no site may be served under that name. */
export function handleWebsiteRequest(
  { admission, service }: WebsiteRoutesDeps,
  req: HttpRequest,
  bucketName: string | null,
): void {
  getContext(req).bucketName = bucketName ?? '';
  admission.begin(req, {
    route: S3_OBJECT_ROUTE,
    operation: WEBSITE_OPERATION,
    defersAuthentication: true,
    describe: () => ({ operation: WEBSITE_OPERATION, bucket: bucketName }),
    serve: (context) => serve(context, service, bucketName),
    reject: (context, { s3Error }) => sendErrorPage(context, s3Error),
    onError: sendErrorPage,
  });
}

async function serve(context: RequestContext, service: S3Service, bucketName: string | null): Promise<void> {
  const { req } = context;
  if (!METHODS.includes(req.method ?? ''))
    throw new S3Error('MethodNotAllowed', 'Websites are read-only.', { headers: ['allow', METHODS.join(', ')] });
  if (hasDuplicateHost(req)) throw new S3Error('BadRequest', 'The request has more than one Host header.');
  if (bucketName === null)
    throw new S3Error(
      'NoSuchBucket',
      'No website is served under an IP address, localhost, or a host name of the console or the S3 API.',
    );
  const bucket = isBucketName(bucketName) ? await service.store.buckets.find(bucketName) : null;
  if (bucket === null) throw createNoSuchBucketError(bucketName);
  const { website } = bucket;
  if (website === null)
    throw new S3Error('NoSuchWebsiteConfiguration', 'The specified bucket does not have a website configuration');
  context.browserHeaders = [];
  context.corsHeaders = buildCorsHeaders(req, bucket.cors);
  if (req.method === 'OPTIONS') return sendPreflight(context, bucket);
  const page = parsePage(context);
  context.audit?.set({ key: page.key });
  const redirect = findRedirect(website, page, null);
  if (redirect !== null) return sendRedirect(context, redirect);
  assert(!('redirectAll' in website), 'RedirectAllRequestsTo matches every request');
  const visit = { context, service, bucket: ignoreAcls(bucket), website, page };
  await sendPage(visit).catch((error: unknown) => handleFailure(visit, error));
}

function parsePage({ req, remote }: RequestContext): PageAddress {
  const { path, query } = parseRequestTarget(req.url ?? '');
  if (path !== '' && !path.startsWith('/')) throw new S3Error('InvalidURI', "Couldn't parse the specified URI.");
  return { scheme: remote.scheme, host: getRequestHost(req), key: parseKey(decodeText(path.slice(1))), query };
}

/** Only the bucket's policy publishes a site. Spreading the bucket would parse its policy and its compacted rules. */
function ignoreAcls(bucket: Bucket): Bucket {
  const access: unknown = Object.create(bucket.access, { hasAcls: { value: false } });
  return Object.create(bucket, { access: { value: access } }) as Bucket;
}

async function sendPage(visit: Visit): Promise<void> {
  const { context, bucket, website, page } = visit;
  const key = isFolder(page.key) ? page.key + website.indexSuffix : page.key;
  const request = await createRequest(visit, key, READ_HEADERS);
  context.audit?.set({ key: request.key });
  await sendDocument(request, bucket, await request.authorize('s3:GetObject', bucket, request.key), 200);
}

/** Responds with a redirect or the error document. Throws `error` if neither applies. */
async function handleFailure(visit: Visit, error: unknown): Promise<void> {
  const { context, bucket, website, page } = visit;
  const status = toS3Error(error, false)?.status;
  if (status === undefined || context.res.headersSent) throw error;
  if ((status === 403 || status === 404) && !isFolder(page.key) && (await hasIndexDocument(visit)))
    return sendRedirect(context, redirectToFolder(page));
  const redirect = findRedirect(website, page, status);
  if (redirect !== null) return sendRedirect(context, redirect);
  // A failed precondition or range is addressed to the browser, and not to the visitor.
  if (website.errorKey === null || ![400, 403, 404].includes(status)) throw error;
  try {
    const request = await createRequest(visit, website.errorKey, []);
    await sendDocument(request, bucket, await authorizeLookup(request, bucket), status);
  } catch (documentError) {
    throw isClientError(documentError) ? error : documentError;
  }
}

async function hasIndexDocument(visit: Visit): Promise<boolean> {
  try {
    const request = await createRequest(visit, `${visit.page.key}/${visit.website.indexSuffix}`, []);
    return (await request.store.reader.find(await authorizeLookup(request, visit.bucket), null)).kind === 'found';
  } catch (error) {
    if (isClientError(error)) return false;
    throw error;
  }
}

/** Returns a GetObject request that has no query, and of the visitor's headers only the named ones. */
function createRequest(
  { context, service, bucket }: Visit,
  key: string,
  headerNames: readonly string[],
): Promise<S3Request> {
  const headers = Object.fromEntries(headerNames.map((name) => [name, context.req.headers[name]]));
  const address = { bucket: bucket.name, key: parseKey(key) };
  return new S3Request(context, address, NO_QUERY, service, headers).withNormalizedKeys(bucket);
}

/** Authorizes a key that the visitor did not request. The audit log keeps the decision about the requested one. */
async function authorizeLookup(request: S3Request, bucket: Bucket): Promise<Authorization> {
  const { principal, conditionValues, context, store, key } = request;
  const query = { principal, conditionValues, action: 's3:GetObject', clientKey: context.client.key } as const;
  const authz = await store.authorizer.authorize(query, bucket, key);
  if (authz === null) throw accessDenied();
  return authz;
}

/**
 * Responds with the object, or with its redirect.
 *
 * @throws S3Error or ModelError InvalidRequest for SSE-KMS and SSE-C objects, as on AWS.
 */
async function sendDocument(request: S3Request, bucket: Bucket, authz: Authorization, status: number): Promise<void> {
  request.context.ticket.admit();
  const object = await openVersion(request, authz, request.req.method !== 'HEAD');
  if (object.version.content.encryption?.kind === 'sse-kms')
    throw new S3Error('InvalidRequest', 'Websites cannot serve objects that are encrypted with SSE-KMS.');
  const redirect = parseObjectRedirect(object.version.metadata.headers['website-redirect-location']);
  if (redirect === null) await sendObject(request, bucket, object, status);
  else sendRedirect(request.context, redirect);
}

function isFolder(key: string): boolean {
  return key === '' || key.endsWith('/');
}

function isClientError(error: unknown): boolean {
  return (toS3Error(error, false)?.status ?? 500) < 500;
}

function sendPreflight(context: RequestContext, { cors }: Bucket): void {
  const approval = evaluatePreflight(context.req, cors);
  if (approval instanceof S3Error) throw approval;
  sendEmpty(context, 200, approval);
}

function sendRedirect(context: RequestContext, { status, location }: Redirect): void {
  if (location.length > MAX_REDIRECT_BYTES)
    throw new S3Error('InvalidRequest', `The redirect URL is too long (limit ${MAX_REDIRECT_BYTES} bytes).`);
  sendEmpty(context, status, ['location', location]);
}

function sendEmpty(context: RequestContext, status: number, headers: readonly string[]): void {
  context.respond(status, ['x-amz-request-id', context.requestId, 'content-length', '0', ...headers], null);
}

function sendErrorPage(context: RequestContext, error: unknown): void {
  if (toS3Error(error, false)?.code === 'AccessDenied') context.metrics?.recordRejection('unauthorized');
  context.browserHeaders = ERROR_PAGE_HEADERS;
  sendS3Error(context, error, HTML_ERROR);
}
