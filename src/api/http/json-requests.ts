/** Validation and serialization for the JSON routes. Object data never passes through here. */
import type { IncomingMessage } from 'node:http';
import type { Request, Response } from 'express';
import type { z } from 'zod';
import { DhtError, type ErrorCode } from '../../common/domain/error-catalog.ts';
import { ModelError } from '../../common/domain/model-error.ts';
import { toDhtError } from './problem.ts';
import { createDisconnectResult } from './audit-log.ts';
import { sendJson } from './express-app.ts';
import type { RequestIds } from './request-ids.ts';
import { checkUnknownParameters, getRawQueryValue, parseRequestTarget } from './request-target.ts';
import { collectSignedBody } from './signed-body.ts';
import { getAudit } from './request-context.ts';

export const MAX_JSON_BYTES = 64 * 1024;

export interface JsonRouteOptions<T> {
  /** Validates the request body. If omitted, the body is not read. */
  readonly schema?: z.ZodType<T>;
  readonly maxBytes?: number;
  readonly tooLargeCode?: ErrorCode;
  /** The status of a successful response with a body. */
  readonly status?: number;
}

export interface JsonRequest<T> {
  readonly req: Request;
  readonly res: Response;
  readonly requestId: string;
  /** The `:name` path parameter, or "". */
  readonly name: string;
  readonly body: T;
}

/**
 * Returns a factory for middleware that validates the request body, calls a handler, and sends its result as JSON (204
 * for undefined). Errors propagate to the error handler of the app.
 *
 * @param getService - Supplies the first argument of each handler. Returns null while the node is starting.
 */
export function jsonMiddleware<Service>(requestIds: RequestIds, getService: () => Service | null) {
  return <T = undefined>(
      options: JsonRouteOptions<T>,
      handler: (service: Service, request: JsonRequest<T>) => unknown,
    ) =>
    async (req: Request, res: Response): Promise<void> => {
      const { schema, maxBytes = MAX_JSON_BYTES, tooLargeCode = 'DHT_ERR_TOO_LARGE', status = 200 } = options;
      const requestId = requestIds.next();
      const service = requireStarted(getService());
      let body = undefined as T;
      if (schema !== undefined) {
        const outcome = await collectSignedBody(req, res, maxBytes);
        if (outcome.kind === 'aborted') return getAudit(req)?.finish(createDisconnectResult(requestId));
        if (outcome.kind === 'too-large')
          throw new DhtError(tooLargeCode, `Request body too large (limit ${maxBytes} bytes).`);
        body = validate(schema, parseJsonBody(outcome.bytes));
      }
      try {
        const result = await handler(service, { req, res, requestId, name: String(req.params['name'] ?? ''), body });
        if (result !== undefined) return sendJson(res, status, result, requestId);
      } catch (error) {
        throw error instanceof ModelError ? toDhtError(error) : error;
      }
      getAudit(req)?.finish({ requestId, status: 204 });
      res.writeHead(204, { 'x-request-id': requestId }).end();
    };
}

/** @throws DhtError DHT_ERR_NOT_READY if `service` is null. */
export function requireStarted<Service>(service: Service | null): Service {
  if (service === null) throw new DhtError('DHT_ERR_NOT_READY', 'The node is starting.');
  return service;
}

/**
 * Parses a request body. Returns undefined if it is empty.
 *
 * @throws DhtError DHT_ERR_REQUEST_INVALID
 */
export function parseJsonBody(bytes: Buffer): unknown {
  try {
    return bytes.length === 0 ? undefined : JSON.parse(bytes.toString('utf8'));
  } catch {
    throw invalidRequest('The request body is not valid JSON.');
  }
}

/** @throws DhtError DHT_ERR_REQUEST_INVALID, describing the first violation. */
export function validate<T>(schema: z.ZodType<T>, value: unknown): T {
  const { success, data, error } = schema.safeParse(value);
  if (success) return data;
  const { path = [], message = '' } = error.issues[0] ?? {};
  throw invalidRequest(path.length === 0 ? `${message}.` : `${path.join('.')}: ${message}.`);
}

/** Like `validate`, for query parameters. The schema receives their values still percent-encoded. */
export function validateQuery<T>(schema: z.ZodType<T> & { readonly shape: object }, req: IncomingMessage): T {
  const { query } = parseRequestTarget(req.url ?? '');
  const entries = Object.keys(schema.shape).map((name) => [name, getRawQueryValue(query, name) ?? undefined]);
  return validate(schema, Object.fromEntries(entries));
}

/** For deletions, which must not go ahead if the client asked for a dry run that would be ignored. */
export function rejectUnknownParameters(req: IncomingMessage, validNames: readonly string[]): void {
  const problem = checkUnknownParameters(parseRequestTarget(req.url ?? '').query, validNames);
  if (problem !== null) throw invalidRequest(validNames.length === 0 ? 'Query parameters are not supported.' : problem);
}

export function invalidRequest(detail: string): DhtError {
  return new DhtError('DHT_ERR_REQUEST_INVALID', detail);
}
