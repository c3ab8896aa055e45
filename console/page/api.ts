/** How the page asks its node, in the paths of the gateway and of the admin port; the session's cookie goes along. */

export class ApiError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** What only a page of this origin can send. */
export const OWN_HEADERS = { 'x-console': '1' };

/** Hears that the session has ended. */
export const session = { onEnd: (): void => undefined };

export async function ask(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  for (const [name, value] of Object.entries(OWN_HEADERS)) headers.set(name, value);
  let answer: Response;
  try {
    answer = await fetch(path, { cache: 'no-store', ...init, headers });
  } catch (error) {
    if (error instanceof DOMException && error.name === 'AbortError') throw error;
    throw new ApiError(0, 'This node does not answer.');
  }
  if (answer.ok) return answer;
  if (answer.status === 401 && path !== '/session') session.onEnd();
  throw new ApiError(answer.status, reasonIn(await answer.text(), answer.status));
}

export async function askJson<T>(path: string, init?: RequestInit): Promise<T> {
  return (await (await ask(path, init)).json()) as T;
}

export async function askXml(path: string, init?: RequestInit): Promise<Document> {
  return parseXml(await (await ask(path, init)).text());
}

export function sendJson<T>(method: string, path: string, value: unknown): Promise<T> {
  return askJson(path, { method, body: JSON.stringify(value), headers: { 'content-type': 'application/json' } });
}

export function parseXml(text: string): Document {
  return new DOMParser().parseFromString(text, 'application/xml');
}

/** The text of the first element of this name; "" when there is none. */
export function textIn(node: Element | Document, name: string): string {
  return node.getElementsByTagName(name)[0]?.textContent ?? '';
}

export function escapeXml(text: string): string {
  return text.replace(/[&<>\r]/g, (character) => `&#${character.charCodeAt(0)};`);
}

/** What an answer says went wrong: problem details, or an error of S3. */
export function reasonIn(text: string, status: number): string {
  if (text.startsWith('{')) {
    const { detail } = JSON.parse(text) as { readonly detail?: string };
    if (detail !== undefined) return detail;
  }
  const message = text.startsWith('<') ? textIn(parseXml(text), 'Message') : '';
  if (message === 'Access Denied') return 'You have no right to do this.';
  return message === '' ? `The node answered ${status}.` : message;
}

/** Returns `/BUCKET/KEY`, percent-encoded, for headers and request bodies. Not for URLs: see `objectPath`. */
export function resourcePath(bucket: string, key: string): string {
  return `/${encodeURIComponent(bucket)}/${key.split('/').map(encodeURIComponent).join('/')}`;
}

/** Returns an object's URL. The key is in base64url because browsers resolve "." and ".." even if percent-encoded. */
export function objectPath(bucket: string, key: string): string {
  const base64 = btoa(String.fromCharCode(...new TextEncoder().encode(key)));
  const base64url = base64.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
  return `/object/${encodeURIComponent(bucket)}/${base64url}`;
}

export function wordsOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
