/** The parsed S3 request that handlers receive, with helpers to authorize it, read its body and respond. */
import type { IncomingHttpHeaders } from 'node:http';
import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import { decodeHeaderText } from '../../common/domain/http/header-text.ts';
import { MAX_OBJECT_KEY_BYTES } from '../../common/domain/limits.ts';
import type { Action } from '../../iam/access/actions.ts';
import { REQUEST_TAG, REQUEST_TAG_KEYS } from '../../iam/access/condition-keys.ts';
import { findDeniedEffect, type Authorization } from '../../iam/access/decision.ts';
import type { ConditionValues } from '../../iam/access/policy.ts';
import { ACCOUNT_ID } from '../../iam/access/account.ts';
import { getCanonicalId, retainLimits, type Principal, type User } from '../../iam/access/principal.ts';
import type { Budget } from '../../iam/access/wildcard.ts';
import type { ResolvedAccessKey } from '../../iam/identity/identities.ts';
import type { Sessions } from '../../iam/sts/sessions.ts';
import type { Notifications } from '../../services/notifications/notifications.ts';
import type { BucketReplication } from '../../services/bucket-replication/bucket-replication.ts';
import { retainPolicy, type Bucket } from '../../model/buckets/bucket.ts';
import { listRuleEffects, type BucketRules } from '../../model/buckets/rule-effects.ts';
import type { AccessQuery } from '../../model/objects/authorizer.ts';
import { DAY_MS } from '../../model/buckets/lifecycle-rules.ts';
import type { ObjectModel } from '../../model/object-model.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { discardBody } from '../../common/pacing/socket-progress.ts';
import { hasRequestBody } from '../http/bodies/body-collector.ts';
import type { RequestContext, RequestIdentity } from '../http/request/request-context.ts';
import { toValueList, createConditionValues } from '../http/auth/condition-values.ts';
import { KEEP_ALIVE_INTERVAL_MS } from '../http/bodies/keep-alive.ts';
import type { Sandbox } from '../http/browser/sandbox.ts';
import type { SignInThrottle } from '../http/auth/sign-in-throttle.ts';
import { percentDecode } from '../http/request/object-name.ts';
import { parseExpectedChecksum, type ExpectedChecksum } from './checksum-headers.ts';
import { formatIsoDate, parseIsoDate } from './dates.ts';
import { rejectQueryHeaders, selectInputs } from './operation-inputs.ts';
import { readDocument } from './upload-body.ts';
import { XML_DECLARATION, XML_TYPE, serializeXml, type XmlNode } from './xml.ts';

export interface Address {
  readonly bucket: string | null;
  readonly key: string | null;
  /** See `S3Request`. */
  readonly source?: string | null;
}

export type Query = ReadonlyMap<string, string>;

export interface S3Service {
  readonly store: ObjectModel;
  readonly replication: BucketReplication;
  readonly notifications: Notifications;
  readonly region: string;
  /** Returns the user with this name, or null. */
  readonly findUser: (name: string) => Promise<User | null>;
  /** Returns the user name for a canonical user ID, or the ID itself if it is unknown. */
  readonly getDisplayName: (id: string) => Promise<string>;
  readonly findAccessKey: (id: string) => Promise<ResolvedAccessKey | null>;
  /** If absent, no session token is valid. */
  readonly sessions?: Pick<Sessions, 'find'>;
  /** Rate-limits POST Object requests with invalid signatures. No limit applies if omitted. */
  readonly throttle?: SignInThrottle;
  /** If omitted, no object can be embedded or run. */
  readonly sandbox?: Sandbox;
}

/** Early headers cannot carry a new version's ID, so they wait for as long as a 30-second client timeout allows. */
const VERSIONED_KEEP_ALIVE_DELAY_MS = 20_000;
/** Limits the `checkEffects` calls of a request, of which 1,000 lifecycle rules make as many, to about 100 ms. */
const MAX_EFFECT_STEPS = 40_000_000;
/** The only parameter that is repeated to form a list. */
const LIST_PARAMETER = 'events';
const EMPTY_QUERY: Query = new Map();
/** Printable ASCII except "#" and "%", which decodes to itself. */
const UNESCAPED_TEXT = /^[ !"$&-~]*$/;
const ESCAPED_TEXT = /^[ !"$-~]*$/;
const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export class S3Request {
  readonly context: RequestContext;
  readonly store: ObjectModel;
  readonly bucket: string;
  readonly key: string;
  /** The copy source as "bucket/key", once `withNormalizedKeys` has been applied. Null if there is none. */
  readonly source: string | null;
  readonly query: Query;
  readonly region: string;
  /** The request headers or, for POST Object, the form fields. */
  readonly headers: IncomingHttpHeaders;
  readonly service: S3Service;
  #conditionValues: ConditionValues | undefined;
  #batch: { readonly principal: Principal; readonly budget: Budget; bucket?: Bucket } | undefined;

  constructor(
    context: RequestContext,
    { bucket, key, source = null }: Address,
    query: Query,
    service: S3Service,
    headers: IncomingHttpHeaders = context.req.headers,
  ) {
    this.context = context;
    this.headers = headers;
    this.service = service;
    this.store = service.store;
    this.bucket = bucket ?? '';
    this.key = key ?? '';
    this.source = source;
    this.query = query;
    this.region = service.region;
  }

  get req(): HttpRequest {
    return this.context.req;
  }

  get identity(): RequestIdentity {
    return this.context.identity;
  }

  get principal(): Principal {
    return this.#batch?.principal ?? this.identity.principal;
  }

  /** Undefined before `startBatch`. */
  get sharedBudget(): Budget | undefined {
    return this.#batch?.budget;
  }

  /**
   * Makes all further authorizations share a budget of policy evaluation steps, and parse each policy once even if the
   * caches overflow. The caller must have reserved `estimatePolicyBytes`. Later calls are ignored.
   */
  startBatch(steps: number): void {
    this.#batch ??= { principal: retainLimits(this.principal), budget: { steps } };
  }

  #retainInBatch(bucket: Bucket): Bucket {
    const batch = this.#batch;
    if (batch === undefined) return bucket;
    if (batch.bucket?.generation !== bucket.generation || batch.bucket.name !== bucket.name)
      batch.bucket = retainPolicy(bucket);
    return batch.bucket;
  }

  /** The client's canonical user ID. */
  get user(): string {
    return getCanonicalId(this.principal) ?? 'anonymous';
  }

  readonly header = (name: string): string | null => {
    const value = this.headers[name];
    return value === undefined ? null : Array.isArray(value) ? value.join(',') : value;
  };

  /**
   * Returns this request with only the inputs that the operation declares.
   *
   * @param encodedQuery - The query string as received, in which repeated parameters are still visible.
   * @throws S3Error if an input can be neither honored nor ignored, or is repeated with different values.
   */
  restrictTo(operation: Parameters<typeof selectInputs>[0], encodedQuery: string): S3Request {
    const { context, identity, bucket, key, service } = this;
    if (identity.payload === null) rejectQueryHeaders(operation, this);
    const { headers, query } = selectInputs(operation, this);
    if (this.query.size > 0)
      for (const [name, value] of parseParameters(encodedQuery))
        if (this.query.get(name) !== value && operation.inputs.has(`?${name}`) && name !== LIST_PARAMETER)
          throw invalidArgument(name, value, `${name} has conflicting values.`);
    return new S3Request(context, { bucket, key }, query, service, headers);
  }

  /** @throws S3Error AccessDenied unless the header is absent, the account ID or the bucket owner's canonical ID. */
  checkExpectedOwner(header: string, bucket: Bucket): void {
    if (![null, ACCOUNT_ID, bucket.owner].includes(this.header(header))) throw accessDenied();
  }

  /**
   * Returns a boolean header or "?parameter"; false if it is absent or empty.
   *
   * @throws S3Error InvalidArgument for any value other than true or false.
   */
  parseFlag(input: string): boolean {
    const text = this.#getInput(input);
    if (!/^(?:true|false|)$/i.test(text)) throw invalidArgument(input, text, 'The value must be true or false.');
    return text.toLowerCase() === 'true';
  }

  #getInput(input: string): string {
    return (input.startsWith('?') ? this.query.get(input.slice(1)) : this.header(input)) ?? '';
  }

  /** Returns this request with its key and its copy source's key normalized. Call it before authorization. */
  async withNormalizedKeys(bucket: Bucket): Promise<S3Request> {
    const { context, store, query, service, headers } = this;
    const key = await store.keyNames.normalize(bucket, this.key);
    const header = this.header('x-amz-copy-source');
    const source = header === null ? null : await store.keyNames.normalizeName(splitCopySource(header).path);
    if (key === this.key && source === null) return this;
    if (key !== this.key) context.audit?.set({ key });
    return new S3Request(context, { bucket: this.bucket, key, source }, query, service, headers);
  }

  withHeader(name: string, value: string): S3Request {
    const { context, query, service, headers } = this;
    return new S3Request(context, this, query, service, { ...headers, [name]: value });
  }

  /** @throws S3Error AccessDenied unless the client may perform the action. */
  async authorize(
    action: Action,
    bucket: Bucket,
    key: string | null,
    versionId: string | null = null,
    options: Partial<AccessQuery> = {},
  ): Promise<Authorization> {
    const { principal, store, conditionValues, sharedBudget } = this;
    const accessRequest = {
      principal,
      action,
      conditionValues,
      versionId,
      clientKey: this.context.client.key,
      onDenial: this.context.trace?.recordCause,
      ...options,
    };
    const authz = await store.authorizer.authorize(
      sharedBudget ? { ...accessRequest, sharedBudget } : accessRequest,
      bucket,
      key,
    );
    this.context.audit?.recordDecision(authz !== null, action);
    if (authz === null) throw accessDenied();
    const isAllowed = async (): Promise<boolean> =>
      (await store.authorizer.authorize(accessRequest, await this.reloadBucket(bucket), key)) !== null;
    this.context.accessChecks.register(action, isAllowed);
    return authz;
  }

  /**
   * For a request that affects the objects under a prefix without needing permission on them, such as a lifecycle rule.
   *
   * @throws S3Error AccessDenied if a Deny covers one of the actions for any of these objects, or if the request's
   *   checks have exhausted their CPU budget.
   */
  checkEffects(effects: readonly Action[], bucket: Bucket, prefix: string): void {
    this.startBatch(MAX_EFFECT_STEPS);
    const { name, access } = this.#retainInBatch(bucket);
    const { principal, conditionValues, sharedBudget } = this;
    const caller = { principal, conditionValues, sharedBudget };
    const denied = findDeniedEffect(caller, effects, { bucket: name, prefix, settings: access });
    if (denied === null) return;
    this.context.audit?.recordDecision(false, denied);
    throw new S3Error('AccessDenied', `The request has the effect of ${denied}, which a policy denies.`);
  }

  /** @throws S3Error AccessDenied if a Deny covers what one of the rules would do. */
  async checkRuleEffects(bucket: Bucket, rules: BucketRules): Promise<void> {
    for (const { effects, prefix } of listRuleEffects(rules)) {
      await this.context.pace();
      this.checkEffects(effects, bucket, prefix);
    }
  }

  /** Returns the bucket's current settings, or `bucket` itself if it has since been deleted or recreated. */
  async reloadBucket(bucket: Bucket): Promise<Bucket> {
    const current = await this.store.buckets.find(bucket.name);
    return this.#retainInBatch(current?.id === bucket.id ? current : bucket);
  }

  /** The request's values for policy condition keys. */
  readonly conditionValues: ConditionValues = (name) => {
    this.#conditionValues ??= createConditionValues(
      this.context,
      createS3ConditionValues(this, () => this.store.clusterTime.getEstimate()),
    );
    const values = this.#conditionValues(name);
    if (name !== 's3:x-amz-copy-source' || this.source === null) return values;
    // A condition must not miss the source because of its spelling.
    return [...new Set([this.source, ...(values ?? [])])];
  };

  /**
   * Returns an integer query parameter, or `fallback` if it is absent or empty.
   *
   * @throws S3Error InvalidArgument unless it is within [min, max].
   */
  parseIntegerParameter(name: string, fallback: number, min: number, max: number): number {
    return parseInteger(name, this.query.get(name) ?? '', min, max) ?? fallback;
  }

  /**
   * Reads and verifies an XML or JSON request body.
   *
   * @param checksum - Overridden by CompleteMultipartUpload, whose checksum header describes the object.
   * @param estimateWorkBytes - Memory to reserve for the operation, in addition to that for a body of that length.
   */
  readBody(
    maxBytes: number,
    {
      checksum = parseExpectedChecksum(this, null),
      estimateWorkBytes = () => 0,
    }: { checksum?: ExpectedChecksum | null; estimateWorkBytes?: (length: number) => number } = {},
  ): Promise<Buffer> {
    return readDocument(this, maxBytes, checksum, estimateWorkBytes);
  }

  /** @param headers - Alternating names and values. */
  respond(status: number, headers: readonly string[] = [], body: Buffer | null = null): void {
    const allHeaders = this.getCommonHeaders();
    if (body !== null || (status !== 204 && status !== 304))
      allHeaders.push('content-length', String(body?.length ?? 0));
    allHeaders.push(...headers);
    this.context.respond(status, allHeaders, body);
    if (!this.req.complete && hasRequestBody(this.req)) discardBody(this.req);
  }

  respondXml(root: XmlNode, headers: readonly string[] = []): void {
    this.respond(200, ['content-type', XML_TYPE, ...headers], serializeXml(root));
  }

  /**
   * Keeps the connection alive during a long copy or multipart completion. If the handler has not responded after a few
   * seconds, the client gets status 200 and whitespace. The document of `respondXml`, or an Error document if the
   * handler throws, then follows in the body. Call it after the request has been read, validated and authorized.
   *
   * @param headers - The response headers that are already known. Any others are lost if the response starts early.
   * @param createsVersion - The response would have an x-amz-version-id header, which only the commit determines.
   */
  keepAlive(headers: readonly string[], { createsVersion = false } = {}): void {
    this.context.keepAlive({
      delayMs: createsVersion ? VERSIONED_KEEP_ALIVE_DELAY_MS : KEEP_ALIVE_INTERVAL_MS,
      headers: [...this.getCommonHeaders(), 'content-type', XML_TYPE, ...headers],
      prologue: XML_DECLARATION,
    });
  }

  getCommonHeaders(): string[] {
    return ['x-amz-request-id', this.context.requestId];
  }
}

/**
 * Returns the value of a decimal integer input, or null if `text` is empty.
 *
 * @throws S3Error InvalidArgument unless it is within [min, max].
 */
export function parseInteger(name: string, text: string, min: number, max: number): number | null {
  if (text === '') return null;
  const value = /^\d{1,15}$/.test(text) ? Number(text) : NaN;
  if (value >= min && value <= max) return value;
  throw invalidArgument(name, text, `${name} must be an integer from ${min} to ${max}.`);
}

export function invalidArgument(input: string, value: string, message: string): S3Error {
  const details = { ArgumentName: input.replace(/^\?/, ''), ArgumentValue: value };
  return new S3Error('InvalidArgument', message, { details });
}

/**
 * Returns a request's values for the `s3:` policy condition keys, normalized in the same way as in the handlers.
 *
 * @param nowMs - Returns the time from which the remaining retention is measured.
 */
export function createS3ConditionValues(
  request: Pick<S3Request, 'header' | 'query'>,
  nowMs: () => number,
): ConditionValues {
  // Parsed once: a policy can test hundreds of tag keys, and the header can have thousands of entries.
  let tags: Query | undefined;
  return (key) => {
    if (key !== REQUEST_TAG_KEYS && !key.startsWith(REQUEST_TAG)) return getInputValues(request, key, nowMs());
    tags ??= parseQuery(request.header('x-amz-tagging') ?? '');
    return key === REQUEST_TAG_KEYS ? [...tags.keys()] : toValueList(tags.get(key.slice(REQUEST_TAG.length)));
  };
}

function getInputValues(
  { header, query }: Pick<S3Request, 'header' | 'query'>,
  key: string,
  nowMs: number,
): readonly string[] {
  const name = key.slice('s3:'.length);
  if (['prefix', 'delimiter', 'max-keys'].includes(name)) return toValueList(query.get(name));
  if (name.startsWith('object-lock-ret') || name === 'object-lock-remaining-retention-days') {
    const untilMs = parseIsoDate(header('x-amz-object-lock-retain-until-date') ?? '');
    if (untilMs === null) return [];
    return [name.endsWith('days') ? String(Math.ceil((untilMs - nowMs) / DAY_MS)) : formatIsoDate(untilMs)];
  }
  const value = header(name.startsWith('object-lock-') ? `x-amz-${name}` : name) ?? '';
  if (value === '') return [];
  return [name === 'x-amz-copy-source' ? splitCopySource(value).path : decodeHeaderText(value)];
}

/**
 * Splits x-amz-copy-source into the decoded "bucket/key" and the version ID.
 *
 * @throws S3Error InvalidURI.
 */
export function splitCopySource(header: string): { readonly path: string; readonly versionId: string | null } {
  const separatorIndex = header.lastIndexOf('?versionId=');
  const path = decodeText(
    (separatorIndex < 0 ? header : header.slice(0, separatorIndex)).replaceAll('+', '%20'),
  ).replace(/^\//, '');
  return {
    path,
    versionId: separatorIndex < 0 ? null : parseQuery(header.slice(separatorIndex + 1)).get('versionId') || null,
  };
}

export function accessDenied(): S3Error {
  return new S3Error('AccessDenied', 'Access Denied');
}

/**
 * Parses the bucket and key from a request path.
 *
 * @param hostBucket - The bucket of a virtual-hosted-style request; "" for path style.
 * @throws S3Error InvalidURI or KeyTooLongError.
 */
export function parseBucketAndKey(path: string, hostBucket: string): Address {
  if (hostBucket === '' && path.startsWith('//')) throw new S3Error('InvalidURI', "Couldn't parse the specified URI.");
  const separatorIndex = path.indexOf('/', 1);
  const bucket =
    hostBucket !== '' ? hostBucket : decodeText(separatorIndex < 0 ? path.slice(1) : path.slice(1, separatorIndex));
  const key = hostBucket !== '' ? path.slice(1) : separatorIndex < 0 ? '' : path.slice(separatorIndex + 1);
  return { bucket: bucket === '' ? null : bucket, key: key === '' ? null : parseKey(decodeText(key)) };
}

export function parseKey(key: string, maxBytes = MAX_OBJECT_KEY_BYTES): string {
  // Row names use NUL to end the key, so such a key could collide with the rows of another object.
  if (key.includes('\0')) throw new S3Error('InvalidArgument', 'An object key must not contain NUL.');
  const byteCount = Buffer.byteLength(key);
  if (byteCount > maxBytes)
    throw new S3Error('KeyTooLongError', 'Your key is too long.', {
      details: { Size: String(byteCount), MaxSizeAllowed: String(maxBytes) },
    });
  return key;
}

export function parseQuery(query: string): Query {
  return query === '' ? EMPTY_QUERY : new Map(parseParameters(query));
}

/** Returns the decoded parameters in order, including repeated ones. */
export function parseParameters(query: string): readonly (readonly [name: string, value: string])[] {
  return query
    .split('&')
    .filter((part) => part !== '')
    .map((part) => {
      const separatorIndex = part.indexOf('=');
      const decode = (text: string): string => decodeText(text.replaceAll('+', '%20'));
      return separatorIndex < 0
        ? [decode(part), '']
        : [decode(part.slice(0, separatorIndex)), decode(part.slice(separatorIndex + 1))];
    });
}

/**
 * Percent-decodes UTF-8 text once.
 *
 * @throws S3Error InvalidURI.
 */
export function decodeText(encoded: string): string {
  if (UNESCAPED_TEXT.test(encoded)) return encoded;
  // A query can have thousands of names and values, and this is several times as fast.
  if (ESCAPED_TEXT.test(encoded) && !encoded.includes('%00'))
    try {
      return decodeURIComponent(encoded);
    } catch {
      // The code below says what is wrong.
    }
  const bytes = percentDecode(encoded);
  if (typeof bytes === 'string') throw new S3Error('InvalidURI', bytes);
  if (bytes.includes(0)) throw new S3Error('InvalidURI', 'The URI contains a NUL byte.');
  try {
    return UTF8.decode(bytes);
  } catch {
    throw new S3Error('InvalidURI', 'The URI is not valid UTF-8 after percent-decoding.');
  }
}

/** Handles an operation that has been authorized on a bucket or object. */
export type ResourceHandler = (request: S3Request, authz: Authorization, bucket: Bucket) => Promise<void>;
