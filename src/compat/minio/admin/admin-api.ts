/**
 * The subset of MinIO's admin API that init scripts use. Every call requires an administrator's long-term access key,
 * unless it manages the caller's own keys, which the session of a federated user may also do.
 *
 * @see docs/reference/minio-differences.md#mc-admin
 */
import { hash } from 'node:crypto';
import type { HttpListener, HttpRequest, HttpResponse } from '../../../common/ports/http-exchange.ts';
import { createDisconnectResult } from '../../../api/http/telemetry/audit-log.ts';
import type { Authenticator } from '../../../api/http/auth/authenticator.ts';
import { discardBody } from '../../../common/pacing/socket-progress.ts';
import { hasRequestBody } from '../../../api/http/bodies/body-collector.ts';
import { addOperations, type Implementation } from '../../../api/http/routing/dispatcher.ts';
import {
  authorize,
  authorizeKeys,
  checkEffects,
  describeCaller,
  getSelfServiceUser,
} from '../../../api/http/auth/gate.ts';
import { createListener, createRouter, sendText } from '../../../api/http/routing/router.ts';
import { validate } from '../../../api/http/routing/json-requests.ts';
import { parseRequestTarget } from '../../../api/http/request/request-target.ts';
import { S3Error } from '../../../api/http/errors/s3-error.ts';
import { getContext, type RequestContext } from '../../../api/http/request/request-context.ts';
import { collectDocument } from '../../../api/http/bodies/signed-body.ts';
import type { AccessRule } from '../../../common/operations/operation.ts';
import type { User } from '../../../iam/access/principal.ts';
import { ADMIN_KEY, type AdminCall, type AdminServices } from './admin-call.ts';
import { AdminError, createNotImplementedError, toErrorResponse, toInfoError } from './admin-error.ts';
import { BodyCipher, type BodyCipherDeps } from './body-cipher.ts';
import { GROUP_CALLS } from './group-calls.ts';
import { POLICY_CALLS } from './policy-calls.ts';
import { QUOTA_CALLS } from './quota-calls.ts';
import { INFO_CALLS } from './server-info.ts';
import { SERVICE_ACCOUNT_CALLS } from './service-account-calls.ts';
import { SERVICE_CALLS } from './service-calls.ts';
import { TRACE_CALLS } from './trace-call.ts';
import { USER_CALLS } from './user-calls.ts';

export interface AdminApiDeps extends BodyCipherDeps {
  readonly access: Authenticator;
  readonly services: AdminServices;
}

/** Keyed by method and the path that follows the API version. */
export const CALLS: ReadonlyMap<string, AdminCall> = new Map(
  Object.entries({
    ...INFO_CALLS,
    ...USER_CALLS,
    ...SERVICE_ACCOUNT_CALLS,
    ...POLICY_CALLS,
    ...GROUP_CALLS,
    ...QUOTA_CALLS,
    ...SERVICE_CALLS,
    ...TRACE_CALLS,
  }),
);

const CALL_PATH = /^\/minio\/(?:admin\/v(\d+)\/)?(.*)$/s;
const API_VERSION = '3';
const MAX_BODY_BYTES = 64 * 1024;
/** For these, `mc` discards the body of an error and then reports that it cannot parse it. */
const BODY_IGNORING_CALLS = ['export-iam', 'export-bucket-metadata', 'metrics', 'trace'];
const MC_AGENT = /madmin-go\/\S+ +mc/;

interface Caller {
  readonly user: User;
  readonly secret: string;
  /** The signed SHA-256 of the body, in hex. */
  readonly sha256: string;
}

/** @param iamImport - Not a call of MinIO, but served under the same path. */
export function createAdminApi(deps: AdminApiDeps, iamImport: Implementation): HttpListener {
  const dispatcher = new CallDispatcher(deps);
  const router = createRouter();
  addOperations(router, [iamImport], { access: deps.access });
  router.use((req) => getContext(req).runHandler(() => dispatcher.serve(getContext(req))));
  return createListener(router);
}

class CallDispatcher {
  readonly #deps: AdminApiDeps;
  readonly #cipher: BodyCipher;

  constructor(deps: AdminApiDeps) {
    this.#deps = deps;
    this.#cipher = new BodyCipher(deps);
  }

  async serve(context: RequestContext): Promise<void> {
    const { req } = context;
    const { path, query } = parseRequestTarget(req.url ?? '');
    const [, version, name = ''] = CALL_PATH.exec(path) ?? [];
    const call = CALLS.get(`${String(req.method)} ${name}`);
    context.beginAudit()?.set({ operation: call?.operation });
    try {
      const caller = await this.#authorize(context, call?.access ?? ADMIN_KEY);
      if (call === undefined) throw createNotImplementedError(name, query);
      // Newer clients try version 4 first, and repeat the call with version 3 on this error.
      if (version !== API_VERSION) throw new AdminError('XMinioAdminVersionMismatch', 'Use admin API version 3.');
      await this.#run(call, caller, context);
    } catch (error) {
      sendCallError(context, name === 'info' ? toInfoError(error) : error, name);
    }
  }

  async #authorize(context: RequestContext, rule: AccessRule): Promise<Caller> {
    const rejection = await authorize(this.#deps.access, context, rule);
    if (rejection !== null) throw rejection.s3Error;
    // The protocol encrypts bodies with the secret key, so it needs a signature even if authentication is disabled.
    const { key, payload } = context.identity;
    if (key === undefined || payload?.kind !== 'hashed')
      throw new AdminError('AccessDenied', 'The admin API requires a Signature Version 4 header that covers the body.');
    context.audit?.recordDecision(true);
    return { user: key.user, secret: key.secret, sha256: payload.sha256 };
  }

  async #run(call: AdminCall, caller: Caller, context: RequestContext): Promise<void> {
    const { req, res, requestId, audit, isClientWaiting } = context;
    const client = context.client.key;
    context.requireStarted();
    const ticket = context.issueTicket();
    if ((await ticket.enter()) === false) return audit?.finish(createDisconnectResult(requestId));
    ticket.admit();
    const { services } = this.#deps;
    const query = validate(call.query, parseQuery(req));
    await context.memory.reserve(call.memoryBytes ?? 0);
    const bytes = await readBody(res, caller.sha256);
    if (bytes === null) return audit?.finish(createDisconnectResult(requestId));
    // PBKDF2 runs on the event loop.
    if (call.isRequestEncrypted === true) await context.pace();
    const body =
      call.isRequestEncrypted === true
        ? await this.#cipher.decrypt(caller.secret, bytes, { client, isClientWaiting })
        : bytes;
    // Decryption may have been queued for seconds.
    if (!(await context.accessChecks.recheck())) throw new AdminError('AccessDenied', 'Access was revoked.');
    checkEffects(call.access, context, query as object);
    const result = await call.run({
      services,
      context,
      caller: caller.user,
      selfServiceUser: getSelfServiceUser(context),
      authorizeKeys: (scope) => authorizeKeys(services.identities, context, scope),
      conditionValues: describeCaller(context).conditionValues,
      isClientWaiting,
      query,
      body,
      audit: (fields) => audit?.set(fields),
    });
    if (call.isStreamed === true) return;
    const json = Buffer.from(result === undefined ? '' : JSON.stringify(result));
    context.holdResponse(200, json.length);
    if (call.isResponseEncrypted !== true) return sendText(context, call.status ?? 200, 'application/json', json);
    // A write must be audited with its outcome.
    const recipient = req.method === 'GET' ? { client, isClientWaiting } : { client };
    sendText(context, 200, 'application/octet-stream', await this.#cipher.encrypt(caller.secret, json, recipient));
  }
}

function sendCallError(context: RequestContext, error: unknown, name: string): void {
  const { req, requestId, audit, log } = context;
  const known = toErrorResponse(context.redactError(error), req.method !== 'GET');
  if (known === null)
    log.error('Request failed', {
      requestId,
      error: error instanceof Error ? error.stack : String(error),
    });
  const { status, code, message } = known ?? new S3Error('InternalError', 'See the node log for details.');
  audit?.finish({ requestId, status, error: code, detail: message });
  const shown = context.redact(message, status);
  const text = JSON.stringify({ Code: code, Message: shown, RequestId: requestId });
  const isBodyIgnored = BODY_IGNORING_CALLS.includes(name) && MC_AGENT.test(req.headers['user-agent'] ?? '');
  if (isBodyIgnored && code !== 'XMinioAdminVersionMismatch') return sendInTrailer(context, status, text, shown);
  sendText(context, status, 'application/json', text);
  if (hasRequestBody(req)) discardBody(req);
}

/** `mc` quotes a trailer line that has no colon, which is the only way to make it print the message. */
function sendInTrailer({ req, res }: RequestContext, status: number, body: string, message: string): void {
  const line = message.replaceAll('"', "'").replace(/[^ -9;-~]/g, ',');
  res.writeHead(status, { 'content-type': 'application/json', 'transfer-encoding': 'chunked', connection: 'close' });
  res.write(body, () => {
    req.socket.write(`0\r\n${line}\r\n\r\n`);
    req.socket.destroySoon();
  });
}

/** Returns null if the client has disconnected. */
async function readBody(res: HttpResponse, sha256: string): Promise<Buffer | null> {
  const outcome = await collectDocument(res.req, res, MAX_BODY_BYTES);
  if (outcome.kind === 'aborted') return null;
  if (outcome.kind === 'too-large')
    throw new S3Error('EntityTooLarge', `Request body too large (limit ${MAX_BODY_BYTES} bytes).`);
  if (hash('sha256', outcome.bytes, 'hex') !== sha256)
    throw new S3Error('XAmzContentSHA256Mismatch', 'The body does not match x-amz-content-sha256.');
  return outcome.bytes;
}

/** A repeated parameter becomes an array, which a schema for a single value rejects. */
function parseQuery({ url = '' }: HttpRequest): Record<string, string | string[]> {
  const parameters = new URLSearchParams(parseRequestTarget(url).query);
  return Object.fromEntries(
    [...Map.groupBy(parameters, ([name]) => name)].map(([name, entries]) => {
      const values = entries.map(([, value]) => value);
      return [name, values.length === 1 ? values.join() : values];
    }),
  );
}
