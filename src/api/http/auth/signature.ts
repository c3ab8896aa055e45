/**
 * Verifies AWS Signature Version 4 and Version 2 in headers, presigned URLs and POST forms. The caller looks up the
 * secret key. The payload hash is verified later, when the body is read.
 *
 * Invariants: CPU time is linear in the size of the request line and headers, and no x-amz-* header or subresource
 * takes effect unless the signature covers it.
 *
 * Source: [S3] "Authenticating Requests (AWS Signature Version 4)", "Signing and authenticating REST requests".
 */
import { createHmac, hash } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { EMPTY_SHA256, type ChunkSigningContext } from '../../../common/domain/bodies/digests.ts';
import { constantTimeEqual } from '../../../common/encoding/constant-time.ts';
import { CHECKSUM_ALGORITHMS, startChecksum } from '../../../model/records/checksums.ts';
import { S3Error } from '../errors/s3-error.ts';
import { toHeaders } from '../request/header-values.ts';
import { normalizeHttpDate, parseHttpDate } from '../request/http-date.ts';
import { isApiPath } from '../request/request-target.ts';

export interface SignedRequest {
  readonly method: string;
  /** As on the request line, without the query. */
  readonly path: string;
  /** As on the request line, without "?". */
  readonly query: string;
  /** Trimmed, with repeated headers joined by ",". */
  readonly headers: IncomingHttpHeaders;
  /** The bucket of a virtual-hosted-style request, or "". */
  readonly hostBucket: string;
  /** Set only for a request to STS, whose clients sign the body's hex SHA-256 without sending it. */
  readonly stsBodyHash?: string | undefined;
}

/** How the signature covers the body. */
export type Payload =
  | { readonly kind: 'unsigned' }
  | { readonly kind: 'hashed'; readonly sha256: string }
  /** aws-chunked encoding. `chain` is null if the chunks are unsigned. */
  | { readonly kind: 'chunked'; readonly chain: ChunkSigningContext | null };

/** The values of the condition keys s3:authType, s3:signatureversion and s3:signatureAge. */
export interface SignatureAttributes {
  readonly authType: 'REST-HEADER' | 'REST-QUERY-STRING' | 'POST';
  readonly version: 'AWS' | typeof ALGORITHM;
  /** Only for URLs and forms. It is measured once, so that a long transfer passes its later access checks. */
  readonly ageMs?: number;
}

export interface Signature {
  readonly keyId: string;
  /** The signature itself. Only one spelling of it is valid. */
  readonly value: string;
  readonly isPresigned: boolean;
  readonly attributes: SignatureAttributes;
  /** The payload to assume when authentication is disabled. */
  readonly unverifiedPayload: Payload;
  /** The headers to act on once the signature is verified, including those sent as signed query parameters. */
  readonly headers: IncomingHttpHeaders;
  /** Returns null if the signature does not match. */
  verify(secret: string): Payload | null;
}

interface Parameter {
  /** Percent-decoded. */
  readonly name: string;
  readonly value: string;
  /** As on the request line. */
  readonly rawName: string;
  readonly rawValue: string;
}

/** Most clients sign the header bytes they send. Some send Latin-1 but sign the same text as UTF-8. */
const HEADER_ENCODINGS = ['latin1', 'utf8'] as const;
const ALGORITHM = 'AWS4-HMAC-SHA256';
export const UNSIGNED = 'UNSIGNED-PAYLOAD';
const STREAMING = /^STREAMING-(?:AWS4-HMAC-SHA256-PAYLOAD|UNSIGNED-PAYLOAD)(?:-TRAILER)?$/;
type ServerTimes = readonly [nowMs: number, listOthers: () => readonly number[]];

const MAX_SKEW_MS = 15 * 60_000;
const MAX_PRESIGNED_SECONDS = 7 * 24 * 3600;
const TIMESTAMP = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/;
export const SHA256 = /^[0-9a-f]{64}$/;
const MAX_REGION_LENGTH = 64;
const MAX_SIGNING_KEYS = 1024;
const signingKeys = new Map<string, Buffer>();
const MAX_MEMOIZED_TEXTS = 256;
const MAX_MEMOIZED_LENGTH = 512;
/** CloudFront, API Gateway and some browser libraries add these after signing. No operation reads them. */
export const TRANSIT_HEADER = /^x-amz-(?:cf-[\w-]+|apigw-id|user-agent)$/;
const NO_HEADERS: Readonly<IncomingHttpHeaders> = Object.freeze({});
const V4_HEADER: SignatureAttributes = { authType: 'REST-HEADER', version: ALGORITHM };
const V2_HEADER: SignatureAttributes = { authType: 'REST-HEADER', version: 'AWS' };

/** A cheap pre-check. Returns false only if the request is unsigned. */
export function isPossiblySigned({ headers, url = '' }: Pick<HttpRequest, 'headers' | 'url'>): boolean {
  return headers.authorization?.startsWith('AWS') === true || url.includes('Signature=');
}

/**
 * Parses the signature of a request.
 *
 * @param listOtherTimes - Further times that the date of a signed header may match. They never extend a presigned URL.
 * @returns Null if the request is unsigned.
 * @throws S3Error if the request is invalid regardless of the secret: malformed, expired, or with unsigned inputs.
 */
export function parseSignature(
  request: SignedRequest,
  nowMs: number,
  listOtherTimes: ServerTimes[1] = () => [],
): Signature | null {
  const { authorization = '' } = request.headers;
  const parameters = parseParameters(request.query);
  const has = (parameterName: string): boolean => parameters.some(({ name }) => name === parameterName);
  const isPresignedV4 = has('X-Amz-Signature');
  const isPresignedV2 = has('AWSAccessKeyId') && has('Signature');
  // In a header, the signature of a presigned URL would escape its expiry and every restriction on presigned URLs.
  const hasV4Query = isPresignedV4 || parameters.some(({ name }) => name.toLowerCase() === 'x-amz-credential');
  if (Number(authorization !== '') + Number(hasV4Query) + Number(isPresignedV2) > 1)
    throw new S3Error('InvalidArgument', 'Only one auth mechanism allowed: a query signature or Authorization.');
  if (isPresignedV4) return parseV4Query(request, parameters, nowMs);
  if (request.stsBodyHash !== undefined && (isPresignedV2 || authorization.startsWith('AWS ')))
    throw new S3Error('AuthorizationHeaderMalformed', 'STS requires Signature Version 4.');
  if (isPresignedV2) return parseV2Query(request, parameters, nowMs);
  if (authorization.startsWith(ALGORITHM))
    return parseV4Header(request, parameters, authorization, [nowMs, listOtherTimes]);
  if (authorization.startsWith('AWS '))
    return parseV2Header(request, parameters, authorization, [nowMs, listOtherTimes]);
  if (authorization.startsWith('AWS')) throw new S3Error('InvalidArgument', 'Unsupported authorization type.');
  return null;
}

// ---------------------------------------------------------------------------------------------------------- version 4

interface Scope {
  readonly keyId: string;
  readonly date: string;
  readonly region: string;
  readonly service: Service;
  /** DATE/REGION/SERVICE/aws4_request. */
  readonly text: string;
}

type Service = 's3' | 'sts';

interface SignedHeaders {
  /** Lower case, in the order in which they were signed. */
  readonly names: ReadonlySet<string>;
  /** The names joined by ";". */
  readonly text: string;
}

interface V4Fields {
  readonly scope: Scope;
  readonly timestamp: string;
  readonly signedHeaders: SignedHeaders;
  readonly signature: string;
  readonly payloadHash: string;
  readonly attributes: SignatureAttributes;
}

const OBJECT_HEADERS = /^(?:cache-control|content-(?:disposition|encoding|language|type))$/;
const V4_QUERY_FIELDS = /^x-amz-(?:algorithm|credential|date|expires|signedheaders|signature|content-sha256)$/;

const SIGNATURE_FIELD = /(?:^|,)\s*Signature\s*=([^,]*)/;
/** Matches a canonical request that has spaces to collapse, or more than one possible encoding. */
const IRREGULAR_TEXT = /[^\n -~]| {2}/;

const parseCredentialFieldsMemoized = memoize(parseCredentialFields);
const parseTimestampMemoized = memoize(parseTimestamp);

/** Parses the NAME=VALUE fields of an Authorization header besides Signature. Returns null if they are invalid. */
function parseCredentialFields(text: string): Pick<V4Fields, 'scope' | 'signedHeaders'> | null {
  const fields = new Map([['Signature', '']]);
  for (const field of text.split(',')) {
    const equalsIndex = field.indexOf('=');
    if (equalsIndex < 0) continue;
    const name = field.slice(0, equalsIndex).trim();
    if (fields.has(name)) return null;
    fields.set(name, field.slice(equalsIndex + 1).trim());
  }
  const scope = parseScope(fields.get('Credential') ?? '');
  const signedHeaders = parseSignedHeaders(fields.get('SignedHeaders') ?? '');
  return scope && signedHeaders && { scope, signedHeaders };
}

function parseV4Header(
  request: SignedRequest,
  parameters: readonly Parameter[],
  authorization: string,
  times: ServerTimes,
): Signature {
  const text = authorization.slice(ALGORITHM.length);
  const field = SIGNATURE_FIELD.exec(text);
  const signature = field?.[1]?.trim() ?? '';
  // Only the signature differs between a client's requests.
  const credential =
    field && parseCredentialFieldsMemoized(text.slice(0, field.index) + text.slice(field.index + field[0].length));
  const service = getService(request);
  if (credential?.scope.service !== service || !SHA256.test(signature))
    throw new S3Error(
      'AuthorizationHeaderMalformed',
      `The Authorization header needs Credential=KEY/DATE/REGION/${service}/aws4_request, SignedHeaders with host ` +
        'and without duplicates, and Signature.',
    );
  const { scope, signedHeaders } = credential;
  const { headers } = request;
  const timestamp = getRequestTimestamp(headers);
  const requestTimeMs = parseTimestampMemoized(timestamp);
  if (requestTimeMs === null)
    throw new S3Error('AccessDenied', 'Authentication requires a valid Date or x-amz-date header.');
  checkSkew(requestTimeMs, times);
  checkScopeDate(scope, timestamp);
  const hasBody = headers['transfer-encoding'] !== undefined || (headers['content-length'] ?? '0') !== '0';
  const payloadHash =
    request.stsBodyHash ?? getHeader(headers, 'x-amz-content-sha256') ?? (hasBody ? null : EMPTY_SHA256);
  if (payloadHash === null)
    throw new S3Error('InvalidRequest', 'Missing required header for this request: x-amz-content-sha256.');
  const parsed = { scope, timestamp, signedHeaders, signature, payloadHash, attributes: V4_HEADER };
  return createV4Signature(request, parameters, parsed);
}

function parseV4Query(request: SignedRequest, parameters: readonly Parameter[], nowMs: number): Signature {
  const fields = selectParameters(parameters, (name) => V4_QUERY_FIELDS.test(name));
  const field = (name: string): string => fields.get(name) ?? '';
  const invalid = (detail: string): S3Error => new S3Error('AuthorizationQueryParametersError', detail);
  const scope = parseScope(field('x-amz-credential'));
  const timestamp = field('x-amz-date');
  const requestTimeMs = parseTimestamp(timestamp);
  const seconds = /^\d{1,9}$/.test(field('x-amz-expires')) ? Number(field('x-amz-expires')) : NaN;
  if (field('x-amz-algorithm') !== ALGORITHM) throw invalid(`X-Amz-Algorithm only supports "${ALGORITHM}".`);
  const service = getService(request);
  if (scope?.service !== service) throw invalid(`X-Amz-Credential must be KEY/DATE/REGION/${service}/aws4_request.`);
  if (requestTimeMs === null) throw invalid('X-Amz-Date must be a timestamp such as 20261231T235959Z.');
  if (!(seconds > 0 && seconds <= MAX_PRESIGNED_SECONDS))
    throw new S3Error('AccessDenied', `X-Amz-Expires must be between 1 and ${MAX_PRESIGNED_SECONDS} seconds.`);
  if (requestTimeMs - nowMs > MAX_SKEW_MS) throw new S3Error('AccessDenied', 'Request is not valid yet');
  if (requestTimeMs + seconds * 1000 < nowMs) throw createExpiredError();
  checkScopeDate(scope, timestamp);
  const signedHeaders = parseSignedHeaders(field('x-amz-signedheaders'));
  if (signedHeaders === null) throw invalid('X-Amz-SignedHeaders must include host and have no duplicates.');
  const { headers } = request;
  const headerHash = getHeader(headers, 'x-amz-content-sha256');
  // If the x-amz-content-sha256 header is signed, it must match the query parameter. Otherwise the parameter wins.
  const signedHeaderHash = signedHeaders.names.has('x-amz-content-sha256') ? headerHash : null;
  const payloadHash = request.stsBodyHash ?? (field('x-amz-content-sha256') || (headerHash ?? UNSIGNED));
  if (signedHeaderHash !== null && signedHeaderHash !== payloadHash)
    throw conflictingValuesError('x-amz-content-sha256');
  const attributes = describePresigned('REST-QUERY-STRING', ALGORITHM, requestTimeMs, nowMs);
  const signature = createV4Signature(
    request,
    parameters.filter(({ name }) => name !== 'X-Amz-Signature'),
    { scope, timestamp, signedHeaders, signature: field('x-amz-signature'), payloadHash, attributes },
  );
  // These two headers may be unsigned, so the signed values replace them. The hash of an unsigned body is kept.
  const addedHash = payloadHash === UNSIGNED && SHA256.test(headerHash?.toLowerCase() ?? '') ? headerHash : null;
  const signedValues = { 'x-amz-content-sha256': addedHash ?? payloadHash, 'x-amz-date': timestamp };
  // The AWS SDK for JavaScript v2 moves object headers into the query. As in MinIO, an actual header takes precedence,
  // except for Content-MD5.
  const defaults = toHeaders([...selectParameters(parameters, (name) => OBJECT_HEADERS.test(name))]);
  const digest = toHeaders([...selectParameters(parameters, (name) => name === 'content-md5')]);
  return { ...signature, headers: { ...defaults, ...signature.headers, ...digest, ...signedValues } };
}

function createV4Signature(request: SignedRequest, parameters: readonly Parameter[], fields: V4Fields): Signature {
  const { scope, timestamp, signedHeaders, signature, payloadHash, attributes } = fields;
  const queryHeaders = selectV4QueryHeaders(parameters);
  rejectUnsignedHeaders(request, signedHeaders.names, queryHeaders);
  const isHashed = payloadHash === EMPTY_SHA256 || SHA256.test(payloadHash);
  if (!isHashed && payloadHash !== UNSIGNED && !STREAMING.test(payloadHash))
    throw new S3Error('InvalidArgument', `x-amz-content-sha256 must be a hex SHA-256, ${UNSIGNED} or STREAMING-...`);
  const unverifiedPayload: Payload = isHashed
    ? { kind: 'hashed', sha256: payloadHash }
    : payloadHash === UNSIGNED
      ? { kind: 'unsigned' }
      : { kind: 'chunked', chain: null };
  return {
    keyId: scope.keyId,
    value: signature,
    isPresigned: attributes !== V4_HEADER,
    attributes,
    unverifiedPayload,
    headers: addQueryHeaders(request.headers, queryHeaders),
    verify: (secret) => {
      const key = deriveSigningKey(secret, scope);
      const isSigned = (canonical: Buffer | string): boolean =>
        constantTimeEqual(signV4(key, canonical, timestamp, scope), signature);
      const headerLines = buildHeaderLines(request.headers, queryHeaders, signedHeaders);
      if (!matchesCanonicalRequest(request, parameters, headerLines, fields, isSigned)) return null;
      if (isHashed || !payloadHash.includes('HMAC')) return unverifiedPayload;
      return { kind: 'chunked', chain: { key, timestamp, scope: scope.text, signature } };
    },
  };
}

function selectV4QueryHeaders(parameters: readonly Parameter[]): IncomingHttpHeaders {
  if (parameters.length === 0) return NO_HEADERS;
  const isHeader = (name: string): boolean => name.startsWith('x-amz-') && !V4_QUERY_FIELDS.test(name);
  return toHeaders([...selectParameters(parameters, isHeader)]);
}

function buildHeaderLines(
  headers: IncomingHttpHeaders,
  queryHeaders: IncomingHttpHeaders,
  { names }: SignedHeaders,
): string {
  let lines = '';
  for (const name of names) {
    // The AWS SDK for JavaScript v2 signs x-amz-* headers that it then moves into the query.
    const value = getHeader(headers, name) ?? getHeader(queryHeaders, name);
    // Some clients sign the Expect header, but proxies strip it. Restore its only defined value.
    lines += `${name}:${value ?? (name === 'expect' ? '100-continue' : '')}\n`;
  }
  return lines;
}

/**
 * Tries each canonical request that a client might have signed, the most common first. Some clients sign the path and
 * query as sent, while others re-encode them per RFC 3986. Some collapse tabs as well as spaces.
 */
function matchesCanonicalRequest(
  { method, path }: SignedRequest,
  parameters: readonly Parameter[],
  headerLines: string,
  { signedHeaders, payloadHash }: V4Fields,
  isSigned: (canonical: Buffer | string) => boolean,
): boolean {
  const sentTarget = `${path}\n${buildCanonicalQuery(parameters, (text) => text)}`;
  const verbatim = `${method}\n${sentTarget}\n${headerLines}\n${signedHeaders.text}\n${payloadHash}`;
  if (!IRREGULAR_TEXT.test(verbatim) && isSigned(verbatim)) return true;
  const tail = `${headerLines.replace(/ {2,}/g, ' ')}\n${signedHeaders.text}\n${payloadHash}`;
  const tails = tail.includes('\t') ? [tail, tail.replace(/[ \t]+/g, ' ')] : [tail];
  const encodings = /[\x80-\xff]/.test(tail) ? HEADER_ENCODINGS : HEADER_ENCODINGS.slice(0, 1);
  const query = buildCanonicalQuery(parameters, (text) => normalizeEncoding(text.replaceAll('+', '%20')));
  const targets = [sentTarget, `${path.split('/').map(normalizeEncoding).join('/')}\n${query}`];
  // For ListenBucketNotification, minio-go signs the repeated parameter in the order sent instead of sorted by value.
  if (parameters.some(({ name }) => name === 'events'))
    targets.push(`${path}\n${buildCanonicalQuery(parameters, (text) => text, false)}`);
  return targets.some((target) =>
    tails.some((text) =>
      encodings.some((encoding) => isSigned(Buffer.from(`${method}\n${target}\n${text}`, encoding))),
    ),
  );
}

function buildCanonicalQuery(
  parameters: readonly Parameter[],
  encode: (text: string) => string,
  sortsValues = true,
): string {
  if (parameters.length === 0) return '';
  return parameters
    .map(({ rawName, rawValue }) => [encode(rawName), encode(rawValue)] as const)
    .sort(([a, x], [b, y]) => (a < b ? -1 : a > b ? 1 : !sortsValues ? 0 : x < y ? -1 : x > y ? 1 : 0))
    .map(([name, value]) => `${name}=${value}`)
    .join('&');
}

/** Re-encodes each byte per RFC 3986. Two different byte strings never get the same encoding. */
function normalizeEncoding(encoded: string): string {
  return encoded.replace(/%[\da-f]{2}|[^\w.~%-]/gi, (match) => {
    const byte = match.length === 1 ? match.charCodeAt(0) : parseInt(match.slice(1), 16);
    const character = String.fromCharCode(byte);
    return /[\w.~-]/.test(character) ? character : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
  });
}

/** Prevents the holder of a presigned URL from adding headers such as a copy source or an ACL. */
function rejectUnsignedHeaders(
  { headers, path, hostBucket }: SignedRequest,
  signedHeaders: ReadonlySet<string>,
  queryHeaders: IncomingHttpHeaders,
): void {
  const isApi = hostBucket === '' && isApiPath(path);
  const mustBeSigned = (name: string): boolean => name.startsWith('x-amz-') || (isApi && name.startsWith('x-dht-'));
  // The signature covers these two even if SignedHeaders omits them.
  const isImplicit = (name: string): boolean => name === 'x-amz-content-sha256' || name === 'x-amz-date';
  const extraHeaders = Object.keys(headers).filter(
    (name) => !isImplicit(name) && mustBeSigned(name) && headers[name] !== queryHeaders[name],
  );
  const unsigned = extraHeaders.filter((name) => !signedHeaders.has(name) && !TRANSIT_HEADER.test(name));
  if (unsigned.length > 0)
    throw new S3Error('AccessDenied', 'There were headers present in the request which were not signed', {
      details: { HeadersNotSigned: unsigned.join(', ') },
    });
  const conflictingName = extraHeaders.find((name) => queryHeaders[name] !== undefined);
  if (conflictingName !== undefined) throw conflictingValuesError(conflictingName);
}

/**
 * Returns null if the list lacks "host" or has duplicates, which could make the canonical request quadratic in size.
 */
function parseSignedHeaders(list: string): SignedHeaders | null {
  const text = list.toLowerCase();
  const listedNames = text.split(';');
  const names = new Set(listedNames);
  return names.has('host') && names.size === listedNames.length ? { names, text } : null;
}

/** The scope must name this service, so that a signature made for another one cannot be replayed. */
function getService({ stsBodyHash }: SignedRequest): Service {
  return stsBodyHash === undefined ? 's3' : 'sts';
}

/** Any region is accepted. */
function parseScope(credential: string): Scope | null {
  const parts = credential.split('/');
  // Only the access key ID may contain "/".
  const [date = '', region = '', service, terminator] = parts.slice(-4);
  const keyId = parts.slice(0, -4).join('/');
  const isValid = keyId !== '' && /^\d{8}$/.test(date) && region.length <= MAX_REGION_LENGTH;
  const isKnownService = service === 's3' || service === 'sts';
  return isValid && isKnownService && terminator === 'aws4_request' ? createScope(keyId, date, region, service) : null;
}

function createScope(keyId: string, date: string, region: string, service: Service): Scope {
  return { keyId, date, region, service, text: [date, region, service, 'aws4_request'].join('/') };
}

function checkScopeDate({ date }: Scope, timestamp: string): void {
  if (!timestamp.startsWith(date))
    throw new S3Error('AuthorizationHeaderMalformed', 'The credential date does not match the request date.');
}

function deriveSigningKey(secret: string, scope: Scope): Buffer {
  const name = `${scope.text}/${secret}`;
  let key = signingKeys.get(name);
  if (key === undefined) {
    key = Buffer.from(`AWS4${secret}`);
    for (const part of [scope.date, scope.region, scope.service, 'aws4_request'])
      key = createHmac('sha256', key).update(part).digest();
    if (signingKeys.size >= MAX_SIGNING_KEYS) signingKeys.clear();
    signingKeys.set(name, key);
  }
  return key;
}

function signV4(key: Buffer, canonical: Buffer | string, timestamp: string, scope: Scope): string {
  const text = `${ALGORITHM}\n${timestamp}\n${scope.text}\n${hash('sha256', canonical, 'hex')}`;
  return createHmac('sha256', key).update(text).digest('hex');
}

export interface PresignRequest {
  /** Percent-encoded. */
  readonly path: string;
  /** With its port, as browsers send it. */
  readonly host: string;
  readonly region: string;
  readonly seconds: number;
  readonly nowMs: number;
}

/** Returns the query string of a presigned GET URL. */
export function buildPresignedQuery(
  { id, secret, token }: { readonly id: string; readonly secret: string; readonly token?: string },
  { path, host, region, seconds, nowMs }: PresignRequest,
): string {
  const timestamp = formatTimestamp(nowMs);
  const scope = createScope(id, timestamp.slice(0, 8), region, 's3');
  const query = [
    `X-Amz-Algorithm=${ALGORITHM}`,
    `X-Amz-Credential=${encodeURIComponent(`${id}/${scope.text}`)}`,
    `X-Amz-Date=${timestamp}`,
    `X-Amz-Expires=${seconds}`,
    ...(token === undefined ? [] : [`X-Amz-Security-Token=${encodeURIComponent(token)}`]),
    'X-Amz-SignedHeaders=host',
  ].join('&');
  const canonical = Buffer.from(['GET', path, query, `host:${host}\n`, 'host', UNSIGNED].join('\n'));
  return `${query}&X-Amz-Signature=${signV4(deriveSigningKey(secret, scope), canonical, timestamp, scope)}`;
}

// ---------------------------------------------------------------------------------------------------------- version 2

/**
 * The query parameters that a Version 2 signature must cover: those that select an operation or its target, or override
 * a response header. Old SDKs do not sign recently added parameters, so they must use Version 4 for those operations.
 */
const V2_SUBRESOURCES: ReadonlySet<string> = new Set(
  (
    'abac accelerate acl analytics annotation annotationName attributes cors delete encryption intelligent-tiering ' +
    'inventory legal-hold lifecycle location logging metadataConfiguration metadataInventoryTable ' +
    'metadataJournalTable metadataTable metrics notification object-lock ownershipControls partNumber policy ' +
    'policyStatus publicAccessBlock renameObject replication requestPayment response-cache-control ' +
    'response-content-disposition response-content-encoding response-content-language response-content-type ' +
    'response-expires restore retention select select-type session tagging torrent uploadId uploads versionId ' +
    'versioning versions website events dht-import dht-import-batch dht-import-protection dht-import-upload ' +
    'dht-import-uploads'
  ).split(' '),
);

interface V2Fields {
  readonly keyId: string;
  readonly signature: string;
  /** The Date or Expires line of the string to sign. */
  readonly date: string;
  readonly attributes: SignatureAttributes;
}

function parseV2Header(
  request: SignedRequest,
  parameters: readonly Parameter[],
  authorization: string,
  times: ServerTimes,
): Signature {
  const [keyId = '', signature, extra] = authorization.slice('AWS '.length).split(':');
  if (signature === undefined || extra !== undefined)
    throw new S3Error('InvalidArgument', 'The Authorization header must be "AWS AccessKeyId:Signature".');
  const { date = '' } = request.headers;
  const amzDate = getHeader(request.headers, 'x-amz-date');
  const effectiveDate = normalizeHttpDate(amzDate ?? date);
  const requestTimeMs = parseHttpDate(effectiveDate) ?? parseTimestamp(effectiveDate);
  if (requestTimeMs === null)
    throw new S3Error('AccessDenied', 'Authentication requires a valid Date or x-amz-date header.');
  checkSkew(requestTimeMs, times);
  const fields = { keyId, signature, date: amzDate === null ? date : '', attributes: V2_HEADER };
  return createV2Signature(request, parameters, fields);
}

function parseV2Query(request: SignedRequest, parameters: readonly Parameter[], nowMs: number): Signature {
  const field = (parameterName: string): string => {
    const [first, second] = parameters.filter(({ name }) => name === parameterName);
    if (second !== undefined) throw conflictingValuesError(parameterName);
    // Some clients do not escape the "+" of base64.
    return decode((first?.rawValue ?? '').replaceAll('+', '%2B'));
  };
  const expires = field('Expires');
  if (!/^\d{1,12}$/.test(expires) || Number(expires) * 1000 < nowMs) throw createExpiredError();
  // The holder of a presigned listing could add this parameter, and read metadata with the signer's permissions.
  const isForBucket = request.hostBucket === '' ? /^\/[^/]*\/?$/.test(request.path) : request.path === '/';
  if (isForBucket && field('metadata').toLowerCase() === 'true')
    throw new S3Error('AccessDenied', 'Signature Version 2 does not cover the metadata parameter. Use Version 4.');
  const attributes = describePresigned('REST-QUERY-STRING', 'AWS', null, nowMs);
  const fields = { keyId: field('AWSAccessKeyId'), signature: field('Signature'), date: expires, attributes };
  return createV2Signature(request, parameters, fields);
}

function createV2Signature(request: SignedRequest, parameters: readonly Parameter[], fields: V2Fields): Signature {
  const { method, path, hostBucket } = request;
  if (hostBucket === '' && isApiPath(path))
    throw new S3Error('AccessDenied', 'Signature Version 2 does not cover the inputs of /v1. Use Version 4.');
  // boto3 copies the headers that it signs into the query of a presigned URL. They are verified like real headers.
  const isHeader = (name: string): boolean => /^(?:x-amz-|content-(?:type|md5)$)/.test(name);
  const queryHeaders = toHeaders([...selectParameters(parameters, isHeader)]);
  const headers = { ...queryHeaders, ...request.headers };
  const amzHeaders = Object.keys(headers)
    .filter((name) => name.startsWith('x-amz-'))
    .sort()
    .map((name) => `${name}:${getHeader(headers, name) ?? ''}\n`);
  const standardLines = [method, getHeader(headers, 'content-md5') ?? '', headers['content-type'] ?? '', fields.date];
  const clientHeaders = amzHeaders.filter((line) => !TRANSIT_HEADER.test(line.slice(0, line.indexOf(':'))));
  const heads = new Set([amzHeaders, clientHeaders].map((lines) => `${standardLines.join('\n')}\n${lines.join('')}`));
  const subresources = buildCanonicalSubresources(parameters);
  // Some clients sign "/bucket/" but send "/bucket".
  const paths = hostBucket !== '' ? [`/${hostBucket}${path}`] : path.includes('/', 1) ? [path] : [path, `${path}/`];
  const sha256 = getHeader(headers, 'x-amz-content-sha256') ?? '';
  const payload: Payload = SHA256.test(sha256) ? { kind: 'hashed', sha256 } : { kind: 'unsigned' };
  const matches = (secret: string, resource: string): boolean =>
    heads
      .values()
      .some((head) =>
        HEADER_ENCODINGS.some((encoding) =>
          constantTimeEqual(
            createHmac('sha1', secret).update(head, encoding).update(resource).digest('base64'),
            fields.signature,
          ),
        ),
      );
  return {
    keyId: fields.keyId,
    value: fields.signature,
    isPresigned: fields.attributes !== V2_HEADER,
    attributes: fields.attributes,
    unverifiedPayload: payload,
    headers: addQueryHeaders(request.headers, queryHeaders),
    verify: (secret) => (paths.some((signedPath) => matches(secret, signedPath + subresources)) ? payload : null),
  };
}

function buildCanonicalSubresources(parameters: readonly Parameter[]): string {
  const subresources = parameters
    .filter(({ name }) => V2_SUBRESOURCES.has(name))
    .sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0));
  for (const [i, { name, value }] of subresources.entries()) {
    if (name === subresources[i - 1]?.name && value !== subresources[i - 1]?.value) throw conflictingValuesError(name);
    // Values are decoded before signing, so "partNumber=1%26uploadId=x" would have the same signature as two
    // parameters.
    const embedded = value.split('&').slice(1);
    if (embedded.some((part) => V2_SUBRESOURCES.has(part.split('=', 1)[0] ?? '')))
      throw new S3Error('AccessDenied', `The value of ${name} is ambiguous in Signature Version 2. Use Version 4.`);
  }
  const text = subresources.map(({ name, value }) => (value === '' ? name : `${name}=${value}`)).join('&');
  return text === '' ? '' : `?${text}`;
}

// -------------------------------------------------------------------------------------------------------------- forms

/**
 * Parses the signature over the policy of a POST Object form.
 *
 * @param field - Returns a form field by its lower-case name, or null.
 * @returns Null if the form is unsigned.
 * @throws S3Error InvalidArgument if the signature fields are incomplete or mix both versions.
 */
export function parseFormSignature(
  field: (name: string) => string | null,
  nowMs: number,
): Pick<Signature, 'keyId' | 'value' | 'attributes' | 'verify'> | null {
  const policy = field('policy') ?? '';
  const toUnsignedPayloadIfValid = (isValid: boolean): Payload | null => (isValid ? { kind: 'unsigned' } : null);
  const isV2 = field('awsaccesskeyid') !== null || field('signature') !== null;
  const isV4 = field('x-amz-credential') !== null || field('x-amz-signature') !== null;
  if (isV2 && isV4) throw new S3Error('InvalidArgument', 'Only one auth mechanism allowed in a form.');
  if (!isV2 && !isV4) return null;
  const signature = field(isV2 ? 'signature' : 'x-amz-signature');
  if (signature === null) throw new S3Error('InvalidArgument', 'The form has an access key but no signature.');
  if (isV2) {
    const keyId = field('awsaccesskeyid');
    if (keyId === null) throw new S3Error('InvalidArgument', 'The form has a signature but no AWSAccessKeyId.');
    const sign = (secret: string): string => createHmac('sha1', secret).update(policy).digest('base64');
    return {
      keyId,
      value: signature,
      attributes: describePresigned('POST', 'AWS', null, nowMs),
      verify: (secret) => toUnsignedPayloadIfValid(constantTimeEqual(sign(secret), signature)),
    };
  }
  const scope = parseScope(field('x-amz-credential') ?? '');
  if (scope?.service !== 's3' || field('x-amz-algorithm') !== ALGORITHM)
    throw new S3Error('InvalidArgument', 'Invalid x-amz-credential or x-amz-algorithm.');
  const sign = (secret: string): string =>
    createHmac('sha256', deriveSigningKey(secret, scope)).update(policy).digest('hex');
  return {
    keyId: scope.keyId,
    value: signature,
    attributes: describePresigned('POST', ALGORITHM, parseTimestamp(field('x-amz-date') ?? ''), nowMs),
    verify: (secret) => toUnsignedPayloadIfValid(constantTimeEqual(sign(secret), signature)),
  };
}

// ------------------------------------------------------------------------------------------------------------- shared

/** Neither a missing date, as in Version 2, nor one in the future evades a limit on the age. */
function describePresigned(
  authType: SignatureAttributes['authType'],
  version: SignatureAttributes['version'],
  signedMs: number | null,
  nowMs: number,
): SignatureAttributes {
  return { authType, version, ageMs: Math.round(Math.abs(nowMs - (signedMs ?? 0))) };
}

/** Caches the results of a pure parser, for the inputs that a client repeats in every request. */
function memoize<T extends object | number | null>(parse: (text: string) => T): (text: string) => T {
  const results = new Map<string, T>();
  return (text) => {
    if (text.length > MAX_MEMOIZED_LENGTH) return parse(text);
    let result = results.get(text);
    if (result === undefined) {
      if (results.size >= MAX_MEMOIZED_TEXTS) results.clear();
      results.set(text, (result = parse(text)));
    }
    return result;
  };
}

const EMPTY_BODY_CHECKSUMS = new Map(
  CHECKSUM_ALGORITHMS.map((algorithm) => [
    `x-amz-checksum-${algorithm.toLowerCase()}`,
    startChecksum(algorithm).digest().toString('base64'),
  ]),
);

/**
 * Adds the headers that were sent as signed query parameters. Omits the placeholder checksum (that of an empty body)
 * which the AWS SDK for JavaScript adds to presigned uploads.
 */
function addQueryHeaders(headers: IncomingHttpHeaders, queryHeaders: IncomingHttpHeaders): IncomingHttpHeaders {
  if (queryHeaders === NO_HEADERS) return headers;
  const isPlaceholder = (name: string, value: string): boolean =>
    name === 'x-amz-sdk-checksum-algorithm' || EMPTY_BODY_CHECKSUMS.get(name) === value;
  const added = Object.entries(queryHeaders).filter(([name, value]) => !isPlaceholder(name, String(value)));
  return added.length === 0 ? headers : { ...Object.fromEntries(added), ...headers };
}

function parseParameters(query: string): readonly Parameter[] {
  if (query === '') return [];
  return query
    .split('&')
    .filter((parameter) => parameter !== '')
    .map((parameter) => {
      const equalsIndex = parameter.indexOf('=');
      const rawName = equalsIndex < 0 ? parameter : parameter.slice(0, equalsIndex);
      const rawValue = equalsIndex < 0 ? '' : parameter.slice(equalsIndex + 1);
      return { name: decode(rawName), value: decode(rawValue), rawName, rawValue };
    });
}

/** Returns the selected parameters by lower-case name. Their order is not signed, so duplicates must agree. */
function selectParameters(
  parameters: readonly Parameter[],
  isSelected: (lowerCaseName: string) => boolean,
): ReadonlyMap<string, string> {
  const selected = new Map<string, string>();
  for (const parameter of parameters) {
    const name = parameter.name.toLowerCase();
    if (!isSelected(name)) continue;
    if ((selected.get(name) ?? parameter.value) !== parameter.value) throw conflictingValuesError(name);
    selected.set(name, parameter.value);
  }
  return selected;
}

function conflictingValuesError(name: string): S3Error {
  return new S3Error('InvalidArgument', 'The request has conflicting values for one parameter.', {
    details: { ArgumentName: name },
  });
}

/** Percent-decodes leniently: invalid escapes become U+FFFD or are kept. The handler rejects such a query later. */
function decode(text: string): string {
  return text
    .replaceAll('+', ' ')
    .replace(/(?:%[\da-f]{2})+/gi, (escapes) => Buffer.from(escapes.replaceAll('%', ''), 'hex').toString());
}

function getHeader(headers: IncomingHttpHeaders, name: string): string | null {
  const value = Object.hasOwn(headers, name) ? headers[name] : undefined;
  return value === undefined ? null : Array.isArray(value) ? value.join(',') : value;
}

function getRequestTimestamp(headers: IncomingHttpHeaders): string {
  const headerValue = getHeader(headers, 'x-amz-date') ?? headers.date ?? '';
  const requestTimeMs = TIMESTAMP.test(headerValue) ? null : parseHttpDate(normalizeHttpDate(headerValue));
  return requestTimeMs === null ? headerValue : formatTimestamp(requestTimeMs);
}

function formatTimestamp(ms: number): string {
  return new Date(ms).toISOString().replace(/[-:]|\.\d{3}/g, '');
}

function parseTimestamp(text: string): number | null {
  const match = TIMESTAMP.exec(text);
  if (match === null) return null;
  const [year = 0, month = 0, day = 0, hour = 0, minute = 0, second = 0] = match.slice(1).map(Number);
  const ms = Date.UTC(year, month - 1, day, hour, minute, second);
  return Number.isNaN(ms) ? null : ms;
}

function checkSkew(requestTimeMs: number, [nowMs, listOthers]: ServerTimes): void {
  const isNear = (ms: number): boolean => Math.abs(requestTimeMs - ms) <= MAX_SKEW_MS;
  if (isNear(nowMs) || listOthers().some(isNear)) return;
  throw new S3Error(
    'RequestTimeTooSkewed',
    "The difference between the request's time and the server's is too large.",
    {
      details: { RequestTime: new Date(requestTimeMs).toISOString(), ServerTime: new Date(nowMs).toISOString() },
    },
  );
}

/** AWS's exact message. The code is only AccessDenied, so upload libraries test the text before they sign again. */
function createExpiredError(): S3Error {
  return new S3Error('AccessDenied', 'Request has expired');
}
