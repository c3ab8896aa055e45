/**
 * Dispatches STS requests, which share the gateway port with S3. They have the path "/", and their parameters are in
 * the query or in a form body.
 *
 * Source: [IAM] "Making query requests".
 */
import { hash } from 'node:crypto';
import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import { decodeText } from '../../common/domain/text/decode-text.ts';
import type { Admission } from '../http/admission/admission.ts';
import type { Authenticator } from '../http/auth/authenticator.ts';
import { discardBody } from '../../common/pacing/socket-progress.ts';
import { hasRequestBody } from '../http/bodies/body-collector.ts';
import { getContext, type RequestContext } from '../http/request/request-context.ts';
import { S3_BUCKET_ROUTE } from '../http/telemetry/gateway-metrics.ts';
import { getRawQueryValue, parseRequestTarget } from '../http/request/request-target.ts';
import { collectSignedBody } from '../http/bodies/signed-body.ts';
import { buildCorsHeaders, selectCorsRules } from '../s3/cors.ts';
import type { S3Service } from '../s3/s3-request.ts';
import { serializeXml, type XmlNode } from '../s3/xml.ts';
import { STS_ACTIONS } from './sts-actions.ts';
import { StsError, toStsError } from './sts-error.ts';
import { validationError, type Caller, type StsAction, type StsService } from './sts-request.ts';

export interface StsRoutesDeps {
  readonly admission: Admission;
  readonly access: Authenticator;
  readonly service: StsService & Pick<S3Service, 'store'>;
  readonly hostBucket: (req: HttpRequest) => string;
}

const VERSION = '2011-06-15';
const NAMESPACE = `https://sts.amazonaws.com/doc/${VERSION}/`;
const FORM_TYPE = /^application\/x-www-form-urlencoded\s*(?:;|$)/i;
/** Fits a web identity token and a percent-encoded session policy of the maximum lengths. */
const MAX_BODY_BYTES = 80 * 1024;
/** Far more than any action supports. */
const MAX_PARAMETERS = 100;
const SIGNATURE_PARAMETER = /^X-Amz-(?:Algorithm|Credential|Date|Expires|SignedHeaders|Signature|Security-Token)$/;
/** Only a name of this form is quoted in an error, because a malformed request can turn a token into a name. */
const QUOTABLE_NAME = /^[\w.-]{1,39}$/;

export class StsRoutes {
  readonly #deps: StsRoutesDeps;

  constructor(deps: StsRoutesDeps) {
    this.#deps = deps;
  }

  /** Returns false if the request is not for STS. */
  tryHandle(req: HttpRequest): boolean {
    if (!isStsRequest(req) || this.#deps.hostBucket(req) !== '') return false;
    // Requests that the console forwards carry a cookie, which must never yield credentials.
    if (getContext(req).isConsole) return false;
    getContext(req).corsHeaders = buildCorsHeaders(req, selectCorsRules(this.#deps.service, null));
    this.#deps.admission.begin(req, {
      route: S3_BUCKET_ROUTE,
      // The signature covers the hash of the body, which no header declares.
      defersAuthentication: true,
      reject: (context, { s3Error }) => sendError(context, s3Error),
      onError: sendError,
      serve: (context) => this.#serve(context),
    });
    return true;
  }

  async #serve(context: RequestContext): Promise<void> {
    const { req, res, requestId } = context;
    context.ticket.expectBody();
    const body = await collectSignedBody(req, res, MAX_BODY_BYTES);
    if (body.kind === 'aborted') return;
    if (body.kind === 'too-large') throw validationError(`The body is too large (limit ${MAX_BODY_BYTES} bytes).`);
    const parameters = parseParameters(req, body.bytes);
    const [name, action] = findAction(parameters);
    context.operation = name;
    context.audit?.set({ operation: name });
    checkParameters(name, action, parameters);
    const { service } = this.#deps;
    const authenticate = (): Promise<Caller> => this.#authenticate(context, action, body.bytes);
    const result = await action.handle({ context, service, parameters, authenticate });
    respond(context, 200, `${name}Response`, [
      [`${name}Result`, result],
      ['ResponseMetadata', [['RequestId', requestId]]],
    ]);
  }

  async #authenticate({ req, metrics, ticket }: RequestContext, action: StsAction, body: Buffer): Promise<Caller> {
    const identity = await this.#deps.access.authenticateSts(req, hash('sha256', body, 'hex'));
    const isUnacceptedUrl = identity.kind === 'accepted' && identity.isPresigned && action.acceptsPresignedUrl !== true;
    if (identity.kind === 'accepted' && identity.principal.kind === 'user' && !isUnacceptedUrl) {
      ticket.admit();
      return { user: identity.principal, key: identity.key ?? null };
    }
    metrics?.recordRejection('unauthorized');
    if (identity.kind === 'rejected') throw identity.s3Error;
    if (isUnacceptedUrl) throw new StsError('AccessDenied', 'This action does not accept a presigned URL.');
    throw new StsError('MissingAuthenticationToken', 'The request must be signed with Signature Version 4.');
  }
}

function isStsRequest({ method, url = '', headers }: HttpRequest): boolean {
  if (method !== 'POST' && (method !== 'GET' || !url.includes('Action='))) return false;
  const { path, query } = parseRequestTarget(url);
  if (path !== '/') return false;
  return getRawQueryValue(query, 'Action') !== null || (method === 'POST' && isForm(headers));
}

function isForm(headers: HttpRequest['headers']): boolean {
  return FORM_TYPE.test(headers['content-type'] ?? '');
}

/** Merges the parameters of the query and the body. Those of a presigned URL's signature are omitted. */
function parseParameters({ url = '', headers }: HttpRequest, body: Buffer): ReadonlyMap<string, string> {
  if (body.length > 0 && !isForm(headers)) throw validationError('The body must be application/x-www-form-urlencoded.');
  const query = parseForm(parseRequestTarget(url).query).filter(([name]) => !SIGNATURE_PARAMETER.test(name));
  const parameters = new Map<string, string>();
  for (const [name, value] of [...query, ...parseForm(decodeText(body, 'The body', validationError))]) {
    if ((parameters.get(name) ?? value) !== value) throw validationError(`${quote(name)} has conflicting values.`);
    parameters.set(name, value);
  }
  // An empty value means the default. An empty policy is invalid, though, because the default is no restriction.
  return new Map([...parameters].filter(([name, value]) => value !== '' || name.startsWith('Policy')));
}

/** Unlike URLSearchParams, rejects invalid escapes, which would silently change a policy. */
function parseForm(text: string): (readonly [name: string, value: string])[] {
  const decode = (part: string): string => decodeURIComponent(part.replaceAll('+', ' '));
  const fields = text.split('&', MAX_PARAMETERS + 1);
  if (fields.length > MAX_PARAMETERS) throw validationError(`Too many parameters (limit ${MAX_PARAMETERS}).`);
  try {
    return fields
      .filter((field) => field !== '')
      .map((field) => {
        const [name = ''] = field.split('=', 1);
        return [decode(name), decode(field.slice(name.length + 1))];
      });
  } catch {
    throw validationError('A parameter is not percent-encoded UTF-8.');
  }
}

function findAction(parameters: ReadonlyMap<string, string>): readonly [name: string, action: StsAction] {
  const name = parameters.get('Action');
  if (name === undefined) throw new StsError('MissingAction', 'The request has no Action parameter.');
  const action = STS_ACTIONS.get(name);
  if (action !== undefined) return [name, action];
  const supported = [...STS_ACTIONS.keys()].join(', ');
  throw new StsError('InvalidAction', `Unsupported action ${quote(name)}. Supported actions: ${supported}.`);
}

function checkParameters(actionName: string, action: StsAction, parameters: ReadonlyMap<string, string>): void {
  if (parameters.get('Version') !== VERSION) throw validationError(`Version must be ${VERSION}.`);
  for (const name of parameters.keys())
    if (name !== 'Action' && name !== 'Version' && !action.parameters.includes(name))
      throw validationError(`${actionName} does not support the parameter ${quote(name)}.`);
}

function quote(name: string): string {
  return QUOTABLE_NAME.test(name) ? `"${name}"` : '(invalid name)';
}

function sendError(context: RequestContext, error: unknown): void {
  const { req, requestId, log } = context;
  const mappedError = toStsError(context.redactError(error));
  if (mappedError === null)
    log.error('STS request failed', { requestId, error: error instanceof Error ? error.stack : String(error) });
  const { code, message, status } =
    mappedError ?? new StsError('InternalFailure', "Internal error. See the node's log for details.");
  context.audit?.finish({ requestId, status, error: code, outcome: 'not-applied', detail: message });
  const hasUnreadBody = !req.complete && hasRequestBody(req);
  const elements: XmlNode[] = [
    ['Type', status >= 500 ? 'Receiver' : 'Sender'],
    ['Code', code],
    // STS also reports the failures of a provider with status 400 or 403.
    ['Message', context.redact(message)],
  ];
  respond(context, status, 'ErrorResponse', [
    ['Error', elements],
    ['RequestId', requestId],
  ]);
  if (hasUnreadBody) discardBody(req);
}

function respond(context: RequestContext, status: number, root: string, children: readonly XmlNode[]): void {
  const body = serializeXml([root, children], NAMESPACE);
  const headers = ['x-amzn-requestid', context.requestId, 'cache-control', 'no-store'];
  context.respond(status, [...headers, 'content-type', 'text/xml', 'content-length', String(body.length)], body);
}
