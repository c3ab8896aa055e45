/** HTTP client for the gateway and admin APIs, which the node serves on the console port. Uses the session cookie. */

export class ApiError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** CSRF protection: a cross-origin page cannot set a custom header. */
export const CSRF_HEADERS = { 'x-console': '1' };

/** `onExpired` is called when a request is rejected with status 401. */
export const session = { onExpired: (): void => undefined };

/**
 * Sends a request to the node.
 *
 * @throws ApiError on a non-2xx response, or with status 0 on a network error.
 */
export async function apiFetch(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  for (const [name, value] of Object.entries(CSRF_HEADERS)) headers.set(name, value);
  let response: Response;
  try {
    response = await fetch(path, { cache: 'no-store', ...init, headers });
  } catch (error) {
    if (error instanceof DOMException && error.name === 'AbortError') throw error;
    throw new ApiError(0, 'Cannot connect to the node.');
  }
  if (response.ok) return response;
  if (response.status === 401 && path !== '/session' && path !== '/oidc/session') session.onExpired();
  throw new ApiError(response.status, parseErrorMessage(await response.text(), response.status));
}

export async function fetchJson<T>(path: string, init?: RequestInit): Promise<T> {
  return (await (await apiFetch(path, init)).json()) as T;
}

export async function fetchXml(path: string, init?: RequestInit): Promise<Document> {
  return parseXml(await (await apiFetch(path, init)).text());
}

export function sendJson<T>(method: string, path: string, value: unknown): Promise<T> {
  return fetchJson(path, { method, body: JSON.stringify(value), headers: { 'content-type': 'application/json' } });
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
  if (message === 'Access Denied') return 'Access denied.';
  return message === '' ? `Request failed with status ${status}.` : message;
}

/** Returns `/BUCKET/KEY`, percent-encoded, for headers and request bodies. Not for URLs: see `toObjectUrl`. */
export function toResourcePath(bucket: string, key: string): string {
  return `/${encodeURIComponent(bucket)}/${key.split('/').map(encodeURIComponent).join('/')}`;
}

/** Returns an object's URL. The key is in base64url because browsers resolve "." and ".." even if percent-encoded. */
export function toObjectUrl(bucket: string, key: string): string {
  const base64 = btoa(String.fromCharCode(...new TextEncoder().encode(key)));
  const base64url = base64.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
  return `/object/${encodeURIComponent(bucket)}/${base64url}`;
}

export function formatError(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
