/**
 * Parses, serializes and evaluates bucket CORS rules.
 * Source: [S3] "Using cross-origin resource sharing (CORS)"; [Fetch] "HTTP CORS protocol".
 */
import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import type { Bucket, CorsRule } from '../../model/buckets/bucket.ts';
import {
  CORS_METHODS,
  hasAtMostOneWildcard,
  MAX_ALLOWED_HEADERS,
  MAX_RESPONSE_LIST_BYTES,
} from '../../model/buckets/cors-rules.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import type { S3Request, S3Service } from './s3-request.ts';
import type { XmlElement, XmlNode } from './xml.ts';

/** Bounds the work of an unauthenticated preflight, which compares each header with every AllowedHeader. */
const MAX_PREFLIGHT_HEADERS = 100;
/**
 * Otherwise a cache would reuse the response to an <img> element, which has no CORS headers, for a script. Buckets
 * without rules send it too, because they may get some while the response is cached.
 * Source: [Fetch] "CORS protocol and HTTP caches".
 */
export const VARY_WITHOUT_ORIGIN: readonly string[] = ['vary', 'Origin'];
const VARY_WITH_ORIGIN = ['vary', 'Origin, Access-Control-Request-Headers, Access-Control-Request-Method'] as const;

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
      methods: parseAll('AllowedMethod', (text) => CORS_METHODS.includes(text), 'is an unsupported HTTP method'),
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

/**
 * A bucket's own configuration replaces the node's default rules.
 *
 * @param bucket - Null if the request addresses no existing bucket.
 */
export function selectCorsRules(service: Pick<S3Service, 'store'>, bucket: Bucket | null): readonly CorsRule[] {
  return bucket !== null && bucket.cors.length > 0 ? bucket.cors : service.store.getS3Defaults().cors;
}

/** Returns the CORS headers of any response but an approved preflight, as alternating names and values. */
export function buildCorsHeaders({ method, headers }: HttpRequest, rules: readonly CorsRule[]): readonly string[] {
  const { origin } = headers;
  if (origin === undefined) return VARY_WITHOUT_ORIGIN;
  if (method === 'OPTIONS') return VARY_WITH_ORIGIN;
  // As on AWS, Access-Control-Request-Method takes precedence over the actual method.
  const requested = headers['access-control-request-method'] ?? method ?? '';
  const rule = rules.find((candidate) => matchesOrigin(candidate, origin) && candidate.methods.includes(requested));
  return rule === undefined ? VARY_WITH_ORIGIN : [...VARY_WITH_ORIGIN, ...buildRuleHeaders(rule, origin)];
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
  const approval = evaluatePreflight(request.req, selectCorsRules(request.service, bucket));
  if (approval instanceof S3Error) throw approval;
  request.respond(200, approval);
}

/** Returns the headers that approve a preflight request, as alternating names and values, or why it is denied. */
export function evaluatePreflight({ headers }: HttpRequest, rules: readonly CorsRule[]): string[] | S3Error {
  const { origin, 'access-control-request-method': method } = headers;
  if (origin === undefined || method === undefined)
    return new S3Error('BadRequest', 'Insufficient information. Origin request header needed.');
  const requestedHeaders = (headers['access-control-request-headers'] ?? '')
    .split(',')
    .map((name) => name.trim().toLowerCase())
    .filter((name) => name !== '');
  if (requestedHeaders.length > MAX_PREFLIGHT_HEADERS)
    return new S3Error('BadRequest', `A preflight request may name at most ${MAX_PREFLIGHT_HEADERS} headers.`);
  const rule = rules.find(
    (candidate) =>
      matchesOrigin(candidate, origin) &&
      candidate.methods.includes(method) &&
      requestedHeaders.every((name) =>
        candidate.headers.some((pattern) => matchesPattern(name, pattern.toLowerCase())),
      ),
  );
  if (rule === undefined)
    return new S3Error('AccessForbidden', PREFLIGHT_DENIED, {
      details: { Method: method, ResourceType: 'BUCKET' },
    });
  const approval = buildRuleHeaders(rule, origin);
  if (requestedHeaders.length > 0) approval.push('access-control-allow-headers', requestedHeaders.join(', '));
  return approval;
}

function buildRuleHeaders(rule: CorsRule, origin: string): string[] {
  const allowsAnyOrigin = rule.origins.includes('*');
  const headers = ['access-control-allow-origin', allowsAnyOrigin ? '*' : origin];
  headers.push('access-control-allow-methods', rule.methods.join(', '));
  if (!allowsAnyOrigin) headers.push('access-control-allow-credentials', 'true');
  if (rule.exposedHeaders.length > 0) headers.push('access-control-expose-headers', rule.exposedHeaders.join(', '));
  if (rule.maxAgeSeconds !== null) headers.push('access-control-max-age', String(rule.maxAgeSeconds));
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
