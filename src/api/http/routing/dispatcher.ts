/**
 * Serves declared operations: routes a request, passes it through the gate and admission control, validates it and
 * calls its handler.
 */
import type { Request, Router } from 'express';
import * as z from 'zod';
import { assertDefined } from '../../../common/domain/errors/assert.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../../common/domain/errors/model-error.ts';
import {
  KEEP_ALIVE_HEADER,
  type AccessRule,
  type Operation,
  type Output,
  type ValidInput,
} from '../../../common/operations/operation.ts';
import type { Action } from '../../../iam/access/actions.ts';
import type { Identities } from '../../../iam/identity/identities.ts';
import type { Bucket } from '../../../model/buckets/bucket.ts';
import type { ObjectModel } from '../../../model/object-model.ts';
import { createDisconnectResult } from '../telemetry/audit-log.ts';
import { sendJson, sendNoContent, sendProblem } from './router.ts';
import {
  authorize,
  authorizeAction,
  authorizeKeys,
  checkEffects,
  type CallerSource,
  type KeyScope,
} from '../auth/gate.ts';
import { invalidRequest, parseJsonBody, validate } from './json-requests.ts';
import { parseQueryText } from '../request/object-name.ts';
import { toDhtError } from '../errors/problem.ts';
import { getContext, type RequestContext } from '../request/request-context.ts';
import { checkUnknownParameters, getRawQueryValue, parseRequestTarget } from '../request/request-target.ts';
import { checkS3Headers } from '../request/s3-headers.ts';
import { collectSignedBody } from '../bodies/signed-body.ts';

const MAX_JSON_BYTES = 64 * 1024;
/** Starts after a request to an unresponsive target has timed out, and before clients and reverse proxies do. */
const KEEP_ALIVE = {
  delayMs: 25_000,
  headers: ['content-type', 'application/json', 'cache-control', 'no-store', 'x-accel-buffering', 'no'],
  prologue: ' ',
};
const READ_PRECONDITIONS = ['if-match', 'if-unmodified-since'];
const WRITE_PRECONDITIONS = [...READ_PRECONDITIONS, 'if-none-match'];
const EMPTY_BODY = z.strictObject({}).optional();

/** A handler of an operation with an `outputType` sends the response itself. */
type Result<O extends Operation> = O extends { readonly outputType: string } ? void : Output<O>;
/** The bucket on which the gate has authorized the operation's S3 action. */
type AuthorizedBucket<O> = O extends {
  readonly permission: `s3:${string}`;
  readonly route: `${string}:bucket${string}`;
}
  ? Bucket
  : null;

export type Handler<O extends Operation> = (
  input: ValidInput<O>,
  context: RequestContext,
  bucket: AuthorizedBucket<O>,
) => Result<O> | Promise<Result<O>>;

export interface Implementation {
  readonly operation: Operation;
  readonly handle: (input: object, context: RequestContext, bucket: Bucket | null) => unknown;
}

/**
 * @param handle - May throw a DhtError or a ModelError, which is sent as problem details. It selects one of the
 *   operation's `otherStatuses` by assigning `context.res.statusCode`.
 */
export function implement<O extends Operation>(operation: O, handle: Handler<O>): Implementation {
  return { operation, handle: handle as Implementation['handle'] };
}

export interface DispatcherDeps {
  readonly access: CallerSource;
  /** Needed if the permission of an operation is an S3 action. */
  readonly store?: ObjectModel;
  /** Needed if an operation is self-service. */
  readonly identities?: Identities;
}

export function addOperations(router: Router, implementations: readonly Implementation[], deps: DispatcherDeps): void {
  for (const [path, candidates] of Map.groupBy(implementations, ({ operation }) => operation.path)) {
    const operations = candidates.map(({ operation }) => operation);
    router.all(path, async (req) => {
      const context = getContext(req);
      const implementation = candidates.find(({ operation }) => acceptsMethod(operation, req.method));
      if (implementation !== undefined) return await context.runHandler(() => serve(implementation, req, deps));
      await requireAccess(deps.access, context, assertDefined(operations[0], 'operation'));
      const allow = listMethods(operations);
      sendProblem(context, 'DHT_ERR_METHOD_NOT_ALLOWED', `Method ${req.method} is not allowed. Use ${allow}.`, {
        allow,
      });
    });
  }
}

/** Returns the value of an Allow header. */
export function listMethods(operations: readonly Operation[]): string {
  return [
    ...new Set(operations.flatMap(({ method }) => (method === 'GET' || method === 'HEAD' ? ['GET', 'HEAD'] : method))),
  ].join(', ');
}

export function acceptsMethod(operation: Operation, method: string | undefined): boolean {
  return operation.method === method || (operation.method === 'GET' && method === 'HEAD');
}

/**
 * Passes a request through the gate and audits the decision.
 *
 * @throws DhtError if it is denied.
 */
export async function requireAccess(access: CallerSource, context: RequestContext, rule: AccessRule): Promise<void> {
  const rejection = await authorize(access, context, rule);
  if (rejection !== null) throw new DhtError(rejection.code, rejection.detail);
}

async function serve({ operation, handle }: Implementation, req: Request, deps: DispatcherDeps): Promise<void> {
  const context = getContext(req);
  const { permission, requires, outputType, output, status = 200 } = operation;
  const parameters = req.params as Readonly<Record<string, string>>;
  const audit = permission === 'public' ? context.audit : context.beginAudit();
  audit?.set({ operation: operation.name, ...parameters });
  await requireAccess(deps.access, context, operation);
  const action = permission.startsWith('s3:') ? (permission as Action) : null;
  if (action === null && permission !== 'public') audit?.recordDecision(true);
  if (requires !== 'process') context.requireStarted();
  // Probes and metrics must work under any load, and their cost is constant.
  const ticket = requires !== 'process' || context.isConsole ? context.issueTicket() : null;
  if ((await ticket?.enter()) === false) return audit?.finish(createDisconnectResult(context.requestId));
  try {
    const authorized =
      action && (await authorizeAction(assertDefined(deps.store, 'store'), context, action, parameters['bucket']));
    if (operation.isSelfService)
      await authorizeKeys(assertDefined(deps.identities, 'identities'), context, readKeyScope(operation, req));
    // A public operation, such as a sign-in, is never authorized.
    if (permission === 'public') ticket?.expectBody();
    else ticket?.admit();
    const input = await readInput(operation, context);
    if (input === null) return audit?.finish(createDisconnectResult(context.requestId));
    if (isDryRun(input) || isDryRun(input.body)) audit?.set({ dryRun: true });
    checkEffects(operation, context, { ...input, ...parameters });
    context.res.statusCode = status;
    if (operation.isSlow && KEEP_ALIVE_HEADER in context.req.headers) context.keepAlive(KEEP_ALIVE);
    const result = await handle({ ...input, ...parameters }, context, authorized?.bucket ?? null);
    if (outputType !== undefined) return;
    if (output === undefined) sendNoContent(context);
    else sendJson(context, context.res.statusCode, result);
  } catch (error) {
    throw error instanceof ModelError ? toDhtError(error) : error;
  }
}

function readKeyScope(operation: Operation, req: Request): KeyScope {
  const { targetUser, targetAccessKeyId } = req.params as Readonly<Record<string, string>>;
  if (operation.method !== 'GET') return { user: targetUser, accessKey: targetAccessKeyId };
  return { user: (parseQuery(operation, parseRequestTarget(req.url).query) as KeyScope).user };
}

/** Returns the valid query parameters and body, or null if the client has disconnected. */
async function readInput(operation: Operation, { req, res }: RequestContext): Promise<{ body?: unknown } | null> {
  const headerProblem = checkS3Headers(req) ?? checkPreconditions(operation, req.headers);
  if (headerProblem !== null) throw invalidRequest(headerProblem);
  const query = parseQuery(operation, parseRequestTarget(req.url ?? '').query);
  if (operation.method === 'GET' || operation.bodyType !== undefined) return query;
  const { body = EMPTY_BODY, maxBodyBytes = MAX_JSON_BYTES } = operation;
  const outcome = await collectSignedBody(req, res, maxBodyBytes);
  if (outcome.kind === 'aborted') return null;
  if (outcome.kind === 'too-large')
    throw new DhtError('DHT_ERR_TOO_LARGE', `Request body too large (limit ${maxBodyBytes} bytes).`);
  return { ...query, body: validate(body, parseJsonBody(outcome.bytes)) };
}

/** No JSON operation is conditional. A full response satisfies a read that only revalidates a cached one. */
function checkPreconditions({ method }: Operation, headers: Request['headers']): string | null {
  const name = (method === 'GET' ? READ_PRECONDITIONS : WRITE_PRECONDITIONS).find((header) => header in headers);
  return name === undefined ? null : `This operation does not support ${name}.`;
}

/** A write must not go ahead if it would ignore a parameter, such as a request for a dry run. */
function parseQuery({ method, query: schema }: Operation, query: string): object {
  const names = Object.keys(schema?.shape ?? {});
  const problem = method === 'GET' ? null : (checkUnknownParameters(query, names) ?? checkRepeatedParameters(query));
  if (problem !== null) throw invalidRequest(names.length === 0 ? 'Query parameters are not supported.' : problem);
  const entries = names.map((name) => {
    const encoded = getRawQueryValue(query, name);
    const value = encoded === null ? undefined : parseQueryText(encoded, encoded.length);
    if (value === null) throw invalidRequest(`${name}: Expected percent-encoded UTF-8 without NUL.`);
    return [name, value] as const;
  });
  return schema === undefined ? {} : validate(schema, Object.fromEntries(entries));
}

function checkRepeatedParameters(query: string): string | null {
  const names = query.split('&').flatMap((part) => part.split('=', 1)[0] || []);
  return new Set(names).size === names.length ? null : 'A query parameter is repeated.';
}

function isDryRun(input: unknown): boolean {
  return typeof input === 'object' && input !== null && 'dryRun' in input && input.dryRun === true;
}
