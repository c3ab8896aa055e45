/**
 * Parses, serializes and evaluates bucket CORS rules.
 * Source: [S3] "Using cross-origin resource sharing (CORS)"; [Fetch] "HTTP CORS protocol".
 */
import type { Bucket, CorsRule } from '../../model/buckets/bucket.ts';
import { S3Error } from '../http/s3-error.ts';
import type { S3Request } from './s3-request.ts';
import type { XmlElement, XmlNode } from './xml.ts';

/** Bounds the work of an unauthenticated preflight, which compares each header with every AllowedHeader. */
const MAX_PREFLIGHT_HEADERS = 100;
/** In all rules together, for the same reason. */
const MAX_ALLOWED_HEADERS = 1000;
/** Limits the size of a rule's AllowedMethod and ExposeHeader lists, which every matching response includes. */
const MAX_RESPONSE_LIST_BYTES = 4096;
const METHODS = ['GET', 'PUT', 'POST', 'DELETE', 'HEAD'];

/** @throws S3Error InvalidRequest. */
export function parseCors(root: XmlElement): readonly CorsRule[] {
  const rules = root.childrenNamed('CORSRule');
  if (rules.flatMap((rule) => rule.childrenNamed('AllowedHeader')).length > MAX_ALLOWED_HEADERS)
    throw new S3Error('InvalidRequest', `The rules have more than ${MAX_ALLOWED_HEADERS} AllowedHeader values.`);
  return rules.map((rule): CorsRule => {
    const parseAll = (name: string, isValid: (text: string) => boolean, requirement: string): readonly string[] =>
      rule.childrenNamed(name).map(({ text }) => {
        if (isValid(text)) return text;
        throw new S3Error('InvalidRequest', `${name} "${text.slice(0, 100)}" ${requirement}.`);
      });
    const hasAtMostOneWildcard = (text: string): boolean => text.indexOf('*') === text.lastIndexOf('*');
    const headerValues = [...rule.childrenNamed('AllowedMethod'), ...rule.childrenNamed('ExposeHeader')]
      .map(({ text }) => text)
      .join(', ');
    if (headerValues.length > MAX_RESPONSE_LIST_BYTES)
      throw new S3Error(
        'InvalidRequest',
        `The AllowedMethod and ExposeHeader values of a rule exceed ${MAX_RESPONSE_LIST_BYTES} bytes.`,
      );
    return {
      id: rule.childText('ID'),
      origins: parseAll('AllowedOrigin', hasAtMostOneWildcard, 'can not have more than one wildcard'),
      methods: parseAll('AllowedMethod', (text) => METHODS.includes(text), 'is an unsupported HTTP method'),
      headers: parseAll('AllowedHeader', hasAtMostOneWildcard, 'can not have more than one wildcard'),
      // These values are sent in a response header, so they must be printable ASCII.
      exposedHeaders: parseAll('ExposeHeader', (text) => /^[\x20-\x7e]*$/.test(text), 'is not a header name'),
      maxAgeSeconds: rule.childInteger('MaxAgeSeconds', 0),
    };
  });
}

export function buildCorsDocument(rules: readonly CorsRule[]): XmlNode {
  const toNodes = (name: string, texts: readonly string[]): readonly XmlNode[] =>
    texts.map((text): XmlNode => [name, text]);
  return [
    'CORSConfiguration',
    rules.map(({ id, origins, methods, headers, exposedHeaders, maxAgeSeconds }): XmlNode => [
      'CORSRule',
      [
        id === null ? null : ['ID', id],
        ...toNodes('AllowedMethod', methods),
        ...toNodes('AllowedOrigin', origins),
        ...toNodes('AllowedHeader', headers),
        ...toNodes('ExposeHeader', exposedHeaders),
        maxAgeSeconds === null ? null : ['MaxAgeSeconds', maxAgeSeconds],
      ],
    ]),
  ];
}

/** A bucket's own configuration replaces the node's default rules. */
function selectRules({ service }: Pick<S3Request, 'service'>, bucket: Bucket | null): readonly CorsRule[] {
  return bucket !== null && bucket.cors.length > 0 ? bucket.cors : (service.defaultCors ?? []);
}

/** @param bucket - Null if the request addresses no existing bucket. */
export function applyCorsHeaders(
  request: Pick<S3Request, 'header' | 'context' | 'req' | 'service'>,
  bucket: Bucket | null,
): void {
  const origin = request.header('origin');
  if (origin === null) return;
  // As on AWS, Access-Control-Request-Method takes precedence over the actual method.
  const method = request.header('access-control-request-method') ?? request.req.method ?? '';
  const rule = selectRules(request, bucket).find(
    (candidate) => matchesOrigin(candidate, origin) && candidate.methods.includes(method),
  );
  if (rule === undefined) return;
  const { res } = request.context;
  for (const [name, value] of buildCorsHeaders(rule, origin)) res.setHeader(name, value);
}

/** AWS's message, including its typo, because client test suites match it. */
const PREFLIGHT_DENIED =
  'CORSResponse: This CORS request is not allowed. This is usually because the evalution of Origin, request method / ' +
  "Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the resource's CORS spec.";

/**
 * Responds to a CORS preflight request.
 *
 * @throws S3Error BadRequest, or AccessForbidden if no rule matches.
 */
export function handlePreflight(request: S3Request, bucket: Bucket | null): void {
  const origin = request.header('origin');
  const method = request.header('access-control-request-method');
  if (origin === null || method === null)
    throw new S3Error('BadRequest', 'Insufficient information. Origin request header needed.');
  const requestedHeaders = (request.header('access-control-request-headers') ?? '')
    .split(',')
    .map((name) => name.trim().toLowerCase())
    .filter((name) => name !== '');
  if (requestedHeaders.length > MAX_PREFLIGHT_HEADERS)
    throw new S3Error('BadRequest', `A preflight request may name at most ${MAX_PREFLIGHT_HEADERS} headers.`);
  const rule = selectRules(request, bucket).find(
    (candidate) =>
      matchesOrigin(candidate, origin) &&
      candidate.methods.includes(method) &&
      requestedHeaders.every((name) =>
        candidate.headers.some((pattern) => matchesPattern(name, pattern.toLowerCase())),
      ),
  );
  if (rule === undefined)
    throw new S3Error('AccessForbidden', PREFLIGHT_DENIED, {
      details: { Method: method, ResourceType: 'BUCKET' },
    });
  const headers = buildCorsHeaders(rule, origin).flat();
  if (requestedHeaders.length > 0) headers.push('access-control-allow-headers', requestedHeaders.join(', '));
  request.respond(200, headers);
}

function buildCorsHeaders(rule: CorsRule, origin: string): [string, string][] {
  const allowsAnyOrigin = rule.origins.includes('*');
  const headers: [string, string][] = [
    ['access-control-allow-origin', allowsAnyOrigin ? '*' : origin],
    ['access-control-allow-methods', rule.methods.join(', ')],
    ['vary', 'Origin, Access-Control-Request-Headers, Access-Control-Request-Method'],
  ];
  if (!allowsAnyOrigin) headers.push(['access-control-allow-credentials', 'true']);
  if (rule.exposedHeaders.length > 0) headers.push(['access-control-expose-headers', rule.exposedHeaders.join(', ')]);
  if (rule.maxAgeSeconds !== null) headers.push(['access-control-max-age', String(rule.maxAgeSeconds)]);
  return headers;
}

function matchesOrigin({ origins }: CorsRule, origin: string): boolean {
  return origins.some((pattern) => matchesPattern(origin, pattern));
}

/** Matches a pattern that contains at most one "*" wildcard. */
function matchesPattern(text: string, pattern: string): boolean {
  const wildcardIndex = pattern.indexOf('*');
  if (wildcardIndex < 0) return text === pattern;
  const suffix = pattern.slice(wildcardIndex + 1);
  return text.length >= pattern.length - 1 && text.startsWith(pattern.slice(0, wildcardIndex)) && text.endsWith(suffix);
}
