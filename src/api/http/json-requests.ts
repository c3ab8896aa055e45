/** Small requests with JSON in and out, for the routes that are about settings. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { auditOf, disconnected } from './audit-log.ts';
import { collectSignedBody } from './signed-body.ts';
import { answerJson, answerProblem } from './plain-app.ts';

export type Body = Readonly<Record<string, unknown>>;

const JSON_BYTES_MAX = 64 * 1024;

/** Answers with what `handler` makes of the body; undefined: without a body. A DhtError becomes a problem. */
export async function serveJson(
  req: IncomingMessage,
  res: ServerResponse,
  requestId: string,
  handler: (body: Body) => Promise<unknown>,
): Promise<void> {
  const collected = await collectSignedBody(req, res, JSON_BYTES_MAX);
  if (collected.kind === 'broken') return auditOf(req)?.finish(disconnected(requestId));
  if (collected.kind === 'too-large')
    return answerProblem(req, res, 'DHT_ERR_TOO_LARGE', `The body is longer than ${JSON_BYTES_MAX} bytes.`, requestId);
  try {
    const answer = await handler(parseBody(collected.bytes));
    if (answer !== undefined) return answerJson(res, 200, answer, requestId);
    auditOf(req)?.finish({ requestId, status: 204 });
    res.writeHead(204, { 'x-request-id': requestId }).end();
  } catch (error) {
    if (error instanceof S3Error) return answerProblem(req, res, 'DHT_ERR_REQUEST_INVALID', error.message, requestId);
    if (!(error instanceof DhtError)) throw error;
    answerProblem(req, res, error.code, error.message, requestId);
  }
}

function parseBody(bytes: Buffer): Body {
  if (bytes.length === 0) return {};
  let value: unknown;
  try {
    value = JSON.parse(bytes.toString('utf8'));
  } catch {
    throw invalid('The body is not JSON.');
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) throw invalid('The body is no JSON object.');
  return value as Body;
}

export function invalid(detail: string): DhtError {
  return new DhtError('DHT_ERR_REQUEST_INVALID', detail);
}
