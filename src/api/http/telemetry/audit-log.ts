/**
 * The audit log: one JSON line per write and per denied request, and optionally per read.
 *
 * Authentication, authorization and handlers add fields to the request's `RequestAudit`. The entry is written when the
 * outcome is known, before the response is sent, and whether or not the client is still connected.
 *
 * @see docs/operations/audit-log.md
 */
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import type { Action } from '../../../iam/access/actions.ts';
import { ROOT_USER } from '../../../iam/access/principal.ts';
import type { WallMs } from '../../../common/domain/instant.ts';
import { GetMetrics } from '../../../common/operations/process.ts';
import { splitName } from '../../../model/buckets/bucket.ts';
import type { AppliedChange } from '../../../services/declaration/pass.ts';
import type { LifecycleAction } from '../../../model/jobs/lifecycle.ts';
import { parseRequestTarget } from '../request/request-target.ts';
import type { RemoteClient } from '../request/remote-client.ts';

export interface AuditLogDeps {
  /** Takes a whole line, including its newline. Must not throw or block. */
  readonly write: (line: string) => void;
  readonly wallNow: () => WallMs;
  /** The node's name, if several nodes share the output. */
  readonly node?: string | undefined;
}

/** The principal, operation and resource of an entry. Null and undefined values are omitted. */
export type AuditFields = {
  readonly [Name in (typeof TEXT_FIELDS)[number] | 'user']?: string | null | undefined;
} & { readonly deleteMarker?: boolean | undefined; readonly dryRun?: true; readonly omittedItems?: number };

export interface AuditResult {
  readonly requestId: string;
  /** The HTTP status, or null if no response was produced. */
  readonly status: number | null;
  readonly error?: string | undefined;
  /** Whether a failed write took effect, if known. */
  readonly outcome?: 'not-applied' | 'unknown' | undefined;
  /** The error's message. Only a trace shows it. */
  readonly detail?: string | undefined;
}

export interface AuditSummary {
  readonly fields: AuditFields;
  /** Null if the request has no outcome yet. */
  readonly result: AuditResult | null;
  readonly isDenied: boolean;
  readonly isRevoked: boolean;
  /** The objects of a batch that were denied, or that failed before they were authorized. */
  readonly rejectedCount: number;
}

export interface AuditListener {
  onDecision(isAllowed: boolean): void;
  onRejectedItem(): void;
  onFinish(): void;
}

type AuditEntry = AuditFields & {
  readonly decision: 'allow' | 'deny' | null;
  readonly outcome: 'success' | 'error' | 'unknown';
};

const TEXT_FIELDS = [
  'accessKeyId',
  'sessionName',
  'parentAccessKeyId',
  'provider',
  'subject',
  'operation',
  'action',
  'bucket',
  'key',
  'versionId',
  'createdVersionId',
  'uploadId',
  'sourceBucket',
  'sourceKey',
  'sourceVersionId',
  'targetUser',
  'exemptHosts',
  'targetGroup',
  'targetPolicy',
  'targetAccessKeyId',
  'expiration',
  'targetKmsKey',
  'replicationTarget',
  'webhook',
  'member',
  'change',
] as const;

/** For each kind of declared entry, the noun of its operations and the field that names it. */
const DECLARED_KINDS = {
  policy: ['Policy', 'targetPolicy'],
  group: ['Group', 'targetGroup'],
  user: ['User', 'targetUser'],
  'access-key': ['AccessKey', 'targetAccessKeyId'],
  bucket: ['Bucket', 'bucket'],
} as const;
const DECLARED_VERBS = { create: 'Create', update: 'Update', delete: 'Delete' } as const;

const CREATING_OPERATIONS = [
  'PutObject',
  'PostObject',
  'CopyObject',
  'CompleteMultipartUpload',
  'DeleteObject',
  'ImportObject',
  'ImportDeleteMarker',
  'CompleteImportUpload',
];
const READ_METHODS: readonly string[] = ['GET', 'HEAD', 'OPTIONS'];
/** Errors with status 403 that are not authorization decisions. */
const NON_DENIAL_ERRORS: readonly string[] = ['QuotaExceeded', 'InvalidObjectState'];
/** Longer strings are truncated. The limit exceeds the length of any valid bucket name plus object key. */
const MAX_TEXT_LENGTH = 1100;
/** Per batch. One further entry counts the rest, so that a caller without permissions cannot flood the log. */
export const MAX_REJECTED_ITEMS = 3;
const MAX_PARAMETERS = 20;
/** The length limit keeps signatures out of the log, since a malformed query can turn one into a parameter name. */
const PARAMETER_NAME = /^[\w-]{1,39}$/;
/** JSON allows these unescaped, but terminals interpret them and some tools split lines at them. */
const UNSAFE_CHARACTERS = /[\x7f-\x9f\u2028-\u202e\u2066-\u2069]/g;
const SIGNATURE_KEY_ID = /(?:Credential=|AWSAccessKeyId=|^AWS )([\w.@-]{1,128})/;

interface AuditedRequest {
  readonly req: HttpRequest;
  readonly remote: RemoteClient;
  readonly isConsole: boolean;
}

export class AuditLog {
  readonly includesReads: boolean;
  readonly #deps: AuditLogDeps;
  #sequence = 0;

  constructor(deps: AuditLogDeps, { includesReads = false } = {}) {
    this.#deps = deps;
    this.includesReads = includesReads;
  }

  recordLifecycleAction(action: LifecycleAction): void {
    this.write({ user: null, via: 'lifecycle', decision: 'allow', ...action });
  }

  recordDeclaredChange({ kind, name, action, fields, revision, outcome }: AppliedChange): void {
    const [noun, field] = DECLARED_KINDS[kind];
    const operation = DECLARED_VERBS[action] + noun;
    const change = fields.join(', ') || null;
    this.write({
      user: null,
      via: 'declaration',
      revision,
      operation,
      [field]: name,
      change,
      decision: 'allow',
      outcome,
    });
  }

  /** @param member - The name that the host has given for itself. */
  recordEnrollment(member: string, remote: string): void {
    const operation = 'GrantClusterSecret';
    this.write({
      user: ROOT_USER,
      via: 'enrollment',
      remote,
      operation,
      member,
      decision: 'allow',
      outcome: 'success',
    });
  }

  write(entry: AuditEntry & Readonly<Record<string, unknown>>): void {
    const time = new Date(this.#deps.wallNow()).toISOString();
    const line = JSON.stringify(
      { time, node: this.#deps.node, sequence: ++this.#sequence, ...entry },
      (name, value: unknown) => {
        if (value === null && TEXT_FIELDS.some((field) => field === name)) return undefined;
        return typeof value === 'string' ? truncate(value, entry.decision === 'allow') : value;
      },
    );
    this.#deps.write(`${escapeUnsafe(line)}\n`);
  }
}

export class RequestAudit {
  readonly #log: AuditLog | null;
  readonly #listener: AuditListener | undefined;
  readonly #req: HttpRequest;
  readonly #remoteAddress: string | null;
  readonly #isConsole: boolean;
  #fields: AuditFields = {};
  #isAuthorized = false;
  #deniedAction: Action | undefined;
  #hasFailedAuthentication = false;
  #hasInvalidSession = false;
  #isRevoked = false;
  #hasLoggedItems = false;
  #rejectedCount = 0;
  /** Stands for the rejected items that have no entry. It is a denial if any of them is. */
  #omittedResult: AuditResult | null = null;
  #result: AuditResult | null = null;
  #isSensitiveRead = false;

  /**
   * Create it while the socket is still open.
   *
   * @param log - Null if the request is only traced.
   */
  constructor(log: AuditLog | null, { req, remote, isConsole }: AuditedRequest, listener?: AuditListener) {
    this.#log = log;
    this.#listener = listener;
    this.#req = req;
    this.#remoteAddress = remote.address;
    this.#isConsole = isConsole;
  }

  set(fields: AuditFields): void {
    this.#fields = { ...this.#fields, ...fields };
  }

  /** Causes any error response, including throttling, to be logged as a denial. */
  recordAuthenticationFailure(): void {
    this.#hasFailedAuthentication = true;
  }

  /** Logs the request as a denial regardless of status, because `/session` returns 200 for an invalid cookie. */
  recordInvalidSession(): void {
    this.#hasFailedAuthentication = true;
    this.#hasInvalidSession = true;
  }

  /** Logs the request as a denial because access was revoked while it was in flight. */
  recordRevocation(): void {
    this.#isRevoked = true;
  }

  /** Logs the request even if reads are omitted. */
  recordSensitiveRead(): void {
    this.#isSensitiveRead = true;
  }

  /** Records an authorization decision. The entry lists the first action checked or, on denial, the denied action. */
  recordDecision(isAllowed: boolean, action?: Action): void {
    if (isAllowed) this.#isAuthorized = true;
    else this.#deniedAction = action;
    this.#listener?.onDecision(isAllowed);
    this.set({ action: this.#fields.action ?? action });
  }

  /** @param headers - Response header names and values, alternating. */
  recordResponseHeaders(headers: readonly string[]): void {
    this.set(describeVersion(this.#fields, headers));
  }

  /**
   * Writes the entry for one object of a batch. Beyond MAX_REJECTED_ITEMS, an object that was denied, or that failed
   * before it was authorized, is only counted.
   *
   * @param isAuthorized - The authorization decision for that object.
   */
  finishItem(fields: AuditFields, isAuthorized: boolean, result: AuditResult): void {
    this.#hasLoggedItems = true;
    const isRejected = !isAuthorized || isDenial(result);
    if (isRejected) this.#listener?.onRejectedItem();
    if (!isRejected || ++this.#rejectedCount <= MAX_REJECTED_ITEMS)
      this.#write({ ...this.#fields, ...fields }, isAuthorized, result);
    else if (this.#omittedResult === null || !isDenial(this.#omittedResult)) this.#omittedResult = result;
  }

  /** Writes the request's entry, unless `finishItem` has already logged each object. Later calls are ignored. */
  finish(result: AuditResult): void {
    if (this.#result !== null) return;
    this.#result = result;
    this.#listener?.onFinish();
    if (this.#omittedResult !== null) {
      const omittedItems = this.#rejectedCount - MAX_REJECTED_ITEMS;
      this.#write({ ...this.#fields, omittedItems }, false, this.#omittedResult);
    }
    if (this.#hasLoggedItems && result.status !== null && result.status !== 500) return;
    const action = (isDenial(result) ? this.#deniedAction : undefined) ?? this.#fields.action;
    this.#write({ ...this.#fields, action }, this.#isAuthorized || this.#hasLoggedItems, result);
  }

  summarize(): AuditSummary {
    const [fields, result] = [this.#fields, this.#result];
    const isDenied = result !== null && this.#isDenied(result);
    return {
      fields: { ...fields, accessKeyId: this.#getAccessKeyId(fields, isDenied) },
      result,
      isDenied,
      isRevoked: this.#isRevoked,
      rejectedCount: this.#rejectedCount,
    };
  }

  #isSuccess({ status }: AuditResult): boolean {
    return status !== null && status < 400 && !this.#hasInvalidSession;
  }

  #isDenied(result: AuditResult): boolean {
    return isDenial(result) || ((this.#hasFailedAuthentication || this.#isRevoked) && !this.#isSuccess(result));
  }

  /** An expired or malformed signature is rejected before the access key lookup, so this returns the claimed key ID. */
  #getAccessKeyId({ accessKeyId, user }: AuditFields, isDenied: boolean): string | null {
    return accessKeyId ?? (isDenied && !user ? getClaimedKeyId(this.#req) : null);
  }

  #write(fields: AuditFields, isAuthorized: boolean, result: AuditResult): void {
    if (this.#log === null) return;
    const { method = '', url = '', headers } = this.#req;
    const { path, query } = parseRequestTarget(url);
    const { requestId, status } = result;
    // STS also issues credentials in response to a GET.
    const isRead = READ_METHODS.includes(method) && fields.expiration === undefined;
    const isSuccess = this.#isSuccess(result);
    const error = this.#isRevoked && !isSuccess ? 'AccessRevoked' : result.error;
    const isDenied = this.#isDenied(result);
    const isScrape = fields.operation === GetMetrics.name;
    if (isRead && !isDenied && !this.#isSensitiveRead && (!this.#log.includesReads || isScrape)) return;

    const parameters = query
      .split('&', MAX_PARAMETERS)
      .map((parameter) => parameter.split('=', 1)[0] ?? '')
      .filter((name) => PARAMETER_NAME.test(name));
    this.#log.write({
      requestId,
      user: null,
      ...(this.#isConsole && { via: 'console' }),
      remote: this.#remoteAddress,
      method,
      path,
      ...(parameters.length > 0 && { parameters }),
      ...fields,
      accessKeyId: this.#getAccessKeyId(fields, isDenied),
      decision: isDenied ? 'deny' : isAuthorized || isSuccess ? 'allow' : null,
      outcome: isSuccess ? 'success' : !isRead && isAuthorized && mayHaveApplied(result) ? 'unknown' : 'error',
      error,
      status,
      bytes: Number(headers['x-amz-decoded-content-length'] ?? headers['content-length'] ?? 0),
    });
  }
}

/** In an entry that any client can cause, the limit applies to the escaped text, which can be six times as long. */
function truncate(text: string, isAllowed: boolean): string {
  let kept = text.slice(0, MAX_TEXT_LENGTH);
  if (!isAllowed)
    while (Buffer.byteLength(escapeUnsafe(JSON.stringify(kept))) - '""'.length > MAX_TEXT_LENGTH)
      kept = kept.slice(0, Math.floor(0.8 * kept.length));
  return kept.length === text.length ? text : `${kept.toWellFormed()}…`;
}

function escapeUnsafe(json: string): string {
  return json.replace(UNSAFE_CHARACTERS, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** Returns the audit fields for the version ID in an S3 response, which is either newly created or already existed. */
function describeVersion({ operation, versionId }: AuditFields, headers: readonly string[]): AuditFields {
  const header = (name: string): string | undefined => headers.find((_, i) => i % 2 === 1 && headers[i - 1] === name);
  const reportedVersionId = header('x-amz-version-id');
  if (reportedVersionId === undefined) return {};
  const isCreated = CREATING_OPERATIONS.includes(operation ?? '') && !(operation === 'DeleteObject' && versionId);
  return {
    ...(isCreated ? { createdVersionId: reportedVersionId } : { versionId: versionId ?? reportedVersionId }),
    ...(header('x-amz-delete-marker') === 'true' && { deleteMarker: true }),
  };
}

function isDenial({ status, error = '' }: AuditResult): boolean {
  return status === 401 || (status === 403 && !NON_DENIAL_ERRORS.includes(error));
}

function mayHaveApplied({ status, outcome }: AuditResult): boolean {
  return outcome === undefined ? status === 500 || status === 503 || status === 504 : outcome === 'unknown';
}

/**
 * Redacts an unrecognized access key ID, which could be a secret typed into the wrong field. The ID is truncated unless
 * it has the form of a generated ID or is too short to be a secret.
 */
export function redactKeyId(id: string): string {
  return /^(?:[A-Z\d]{20}|.{0,7})$/.test(id) ? id : `${id.slice(0, 4).toWellFormed()}…`;
}

function getClaimedKeyId({ headers: { authorization = '' }, url = '' }: HttpRequest): string | null {
  const text = authorization.startsWith('AWS') ? authorization : parseRequestTarget(url).query;
  const id = SIGNATURE_KEY_ID.exec(text)?.[1];
  return id === undefined ? null : redactKeyId(id);
}

/** Splits a /v1 object name into bucket and key. A name without a valid bucket prefix yields only a key. */
export function describeName(name: string): AuditFields {
  return splitName(name) ?? { key: name };
}

/** The result of a request whose client disconnected before its body had arrived, or while it was queued. */
export function createDisconnectResult(requestId: string): AuditResult {
  return { requestId, status: null, error: 'ClientDisconnected' };
}
