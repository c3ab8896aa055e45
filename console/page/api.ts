/** HTTP client for the gateway and admin APIs, which the node serves on the console port. Uses the session cookie. */
import { identifySession, SESSION_HEADER } from '../../src/common/domain/http/console-session.ts';
import { ApiClient } from '../../src/common/operations/client.ts';
import { ConsoleSignIn, ConsoleSignInByOidc } from '../../src/common/operations/console.ts';
import type { EncodedRequest, OperationRoute, Port } from '../../src/common/operations/operation.ts';

export class ApiError extends Error {
  /** Zero if there was no complete response. */
  readonly status: number;
  /** The `DHT_ERR_*` code of a JSON operation. */
  readonly code: string | undefined;
  /** Whether the request was a write that may have been applied, or may yet be. */
  readonly isOutcomeUnknown: boolean;

  constructor(status: number, message: string, details: Partial<Pick<ApiError, 'code' | 'isOutcomeUnknown'>> = {}) {
    super(message);
    this.status = status;
    this.code = details.code;
    this.isOutcomeUnknown = details.isOutcomeUnknown ?? false;
  }
}

export const READ_DEADLINE_MS = 20_000;
export const WRITE_DEADLINE_MS = 60_000;
export const TIMEOUT_MESSAGE = 'The node did not respond in time.';
export const DISCONNECTED_MESSAGE = 'Cannot connect to the node.';
/** A reverse proxy sends these statuses if it got no response from the node. */
const PROXY_MESSAGES: Readonly<Record<number, string>> = { 502: DISCONNECTED_MESSAGE, 504: TIMEOUT_MESSAGE };
/** The statuses that callers act on, for an S3 error that arrives after status 200. */
const LATE_ERROR_STATUSES: Readonly<Record<string, number>> = {
  PreconditionFailed: 412,
  InternalError: 500,
  ServiceUnavailable: 503,
  SlowDown: 503,
};

/** Where an OIDC provider sends the browser back to. */
export const CALLBACK_PATH = /\/(?:oidc\/callback|oauth_callback)$/;
/** Empty, unless a proxy serves the console under a path, which it must strip. */
export const BASE_PATH = location.pathname.replace(CALLBACK_PATH, '').replace(/\/$/, '');

const SIGN_IN_PATHS: readonly string[] = [ConsoleSignIn.path, ConsoleSignInByOidc.path].map((path) => BASE_PATH + path);
/** The console port relays the requests under these prefixes to the other ports. */
export const PORT_PREFIXES: Readonly<Record<Port, string>> = {
  console: BASE_PATH,
  gateway: `${BASE_PATH}/gateway`,
  admin: `${BASE_PATH}/admin`,
};

/** The session that this tab shows. `recheck` is called when it may have ended, as after status 401. */
export const session = { id: identifySession(null), recheck: (): void => undefined };

/** `x-console` prevents CSRF: a cross-origin page cannot set a custom header. */
export const getConsoleHeaders = (): Record<string, string> => ({ 'x-console': '1', [SESSION_HEADER]: session.id });

interface ApiRequest extends RequestInit {
  /** False for a POST that changes nothing, such as a dry run. */
  readonly isWrite?: boolean;
  readonly deadlineMs?: number;
}

/**
 * Sends a request to the node, and waits for the whole response. The deadline limits silence rather than the total
 * time, because the node sends whitespace during a long copy.
 *
 * @throws ApiError on an error response, or with status 0 on a network error or timeout.
 */
export async function apiFetch(path: string, init: ApiRequest = {}): Promise<Response> {
  const { method = 'GET', isWrite = method !== 'GET' && method !== 'HEAD' } = init;
  const { deadlineMs = isWrite ? WRITE_DEADLINE_MS : READ_DEADLINE_MS } = init;
  const headers = new Headers(init.headers);
  for (const [name, value] of Object.entries(getConsoleHeaders())) headers.set(name, value);
  const silence = new AbortController();
  const watchdog = startWatchdog(deadlineMs, () => silence.abort());
  const signal = AbortSignal.any(init.signal ? [init.signal, silence.signal] : [silence.signal]);
  let response: Response;
  try {
    response = await bufferBody(await fetch(path, { cache: 'no-store', ...init, headers, signal }), watchdog.reset);
  } catch (error) {
    if (init.signal?.aborted) throw error;
    throw new ApiError(0, signal.aborted ? TIMEOUT_MESSAGE : DISCONNECTED_MESSAGE, { isOutcomeUnknown: isWrite });
  } finally {
    watchdog.stop();
  }
  if (response.ok && !isWrite) return response;
  const text = await response.clone().text();
  const status = response.ok ? findLateErrorStatus(text) : response.status;
  if (status === null) return response;
  if (status === 401 && !SIGN_IN_PATHS.includes(path)) session.recheck();
  const { code, outcome } = (text.startsWith('{') ? JSON.parse(text) : {}) as Partial<Record<string, string>>;
  const isOutcomeUnknown = isWrite && (outcome === 'unknown' || status in PROXY_MESSAGES);
  throw new ApiError(status, parseErrorMessage(text, status), { code, isOutcomeUnknown });
}

/** Calls `onSilence` once `ms` have passed without a call of `reset`. */
export function startWatchdog(ms: number, onSilence: () => void): Record<'reset' | 'stop', () => void> {
  let timer = setTimeout(onSilence, ms);
  const stop = (): void => clearTimeout(timer);
  const reset = (): void => {
    stop();
    timer = setTimeout(onSilence, ms);
  };
  return { reset, stop };
}

async function bufferBody(response: Response, onProgress: () => void): Promise<Response> {
  const reader = response.body?.getReader();
  const chunks: BlobPart[] = [];
  for (;;) {
    onProgress();
    const chunk = (await reader?.read())?.value;
    if (chunk === undefined) return new Response(chunks.length === 0 ? null : new Blob(chunks), response);
    chunks.push(chunk);
  }
}

/** A slow CopyObject or CompleteMultipartUpload sends status 200 early, and then reports an error in the body. */
function findLateErrorStatus(text: string): number | null {
  // A proxy that loses the node may end the response as if it were complete.
  if (/^<\?xml[^>]*>\s*$/.test(text)) return 502;
  const code = /^(?:<\?xml[^>]*>)?\s*<Error>.*?<Code>(.*?)</s.exec(text)?.[1];
  return code === undefined ? null : (LATE_ERROR_STATUSES[code] ?? 400);
}

class ConsoleClient extends ApiClient {
  readonly #signal: AbortSignal | undefined;

  constructor(signal?: AbortSignal) {
    super();
    this.#signal = signal;
  }

  /** A read passes its signal, because requests that hang would use up the browser's six connections. */
  until(signal: AbortSignal | undefined): ApiClient {
    return new ConsoleClient(signal);
  }

  protected async send({ port }: OperationRoute, { method, target, body }: EncodedRequest): Promise<unknown> {
    const json = body !== undefined && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } };
    const isDryRun = (body as { readonly dryRun?: boolean } | undefined)?.dryRun === true;
    // A POST to the console port, such as a sign-in, has no effect unless its response arrives.
    const isWrite = method !== 'GET' && !isDryRun && !(port === 'console' && method === 'POST');
    const response = await apiFetch(PORT_PREFIXES[port] + target, { method, signal: this.#signal, isWrite, ...json });
    return response.status === 204 ? undefined : await response.json();
  }
}

/** Throws as `apiFetch` does. */
export const api = new ConsoleClient();

export async function fetchXml(path: string, init?: RequestInit): Promise<Document> {
  return parseXml(await (await apiFetch(path, init)).text());
}

export function parseXml(text: string): Document {
  return new DOMParser().parseFromString(text, 'application/xml');
}

/** Returns the text of the first element with this tag name, or "" if there is none. */
export function getElementText(node: Element | Document, name: string): string {
  return node.getElementsByTagName(name)[0]?.textContent ?? '';
}

export function escapeXml(text: string): string {
  return text.replace(/[&<>\r]/g, (character) => `&#${character.charCodeAt(0)};`);
}

/** Extracts the message from an error response body (problem details JSON or S3 error XML). */
export function parseErrorMessage(text: string, status: number): string {
  if (text.startsWith('{')) {
    const { detail } = JSON.parse(text) as { readonly detail?: string };
    if (detail !== undefined) return detail;
  }
  const message = text.startsWith('<') ? getElementText(parseXml(text), 'Message') : '';
  if (message === 'Access Denied' || (message === '' && status === 403)) return 'Access denied.';
  return message || (PROXY_MESSAGES[status] ?? `Request failed with status ${status}.`);
}

/** Returns `/BUCKET/KEY`, percent-encoded, for headers and request bodies. Not for URLs: see `toObjectUrl`. */
export function toResourcePath(bucket: string, key: string): string {
  return `/${encodeURIComponent(bucket)}/${key.split('/').map(encodeURIComponent).join('/')}`;
}

/** Returns an object's URL. The key is in base64url because browsers resolve "." and ".." even if percent-encoded. */
export function toObjectUrl(bucket: string, key: string): string {
  const base64 = btoa(String.fromCharCode(...new TextEncoder().encode(key)));
  const base64url = base64.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
  return `${BASE_PATH}/object/${encodeURIComponent(bucket)}/${base64url}`;
}

/** Whether the node did not respond, or could not serve. Asking again would not change any other error. */
export function isOutage(error: unknown): error is ApiError {
  return error instanceof ApiError && (error.status === 0 || error.status >= 500);
}

export function isOutcomeUnknown(error: unknown): boolean {
  return error instanceof ApiError && error.isOutcomeUnknown;
}

/** Returns the error of a change that stopped at `step`, after it had achieved `done`. */
export function toStepError(done: string, step: string, error: unknown): Error {
  if (!(error instanceof ApiError)) return new Error(`${done}, but ${step} failed. ${formatError(error)}`);
  const result = error.isOutcomeUnknown ? 'was not confirmed' : 'failed';
  return new ApiError(error.status, `${done}, but ${step} ${result}. ${error.message}`, error);
}

export function formatError(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error);
  return isOutcomeUnknown(error)
    ? `${message} The outcome is unknown. Check the result before you try again.`
    : message;
}
