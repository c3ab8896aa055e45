/** The raw request target, cut into path and query without decoding anything. */
import type { IncomingMessage } from 'node:http';

const ABSOLUTE_FORM = /^https?:\/\/([^/?#]*)/i;
/** Characters of a strange parameter that an answer shows. */
const SHOWN_MAX = 100;

export interface RequestTarget {
  readonly path: string;
  /** Without its "?"; empty when there is none. */
  readonly query: string;
}

/** `url`: as on the request line. The absolute form, which proxies send, counts by its path. */
export function requestTarget(url: string): RequestTarget {
  const origin = url.startsWith('/') ? url : url.replace(ABSOLUTE_FORM, '');
  const at = origin.indexOf('?');
  return at < 0 ? { path: origin, query: '' } : { path: origin.slice(0, at), query: origin.slice(at + 1) };
}

/** Returns the host and port of a request. An absolute-form target overrides Host ([RFC 9112] "Request Target"). */
export function requestHost({ url = '', headers }: Pick<IncomingMessage, 'url' | 'headers'>): string {
  return ABSOLUTE_FORM.exec(url)?.[1] ?? headers.host ?? '';
}

/** Whether the path is part of the API below /v1; all others are buckets, none of which has so short a name. */
export function isApiPath(path: string): boolean {
  return /^\/v1(?:\/|$)/.test(path);
}

/**
 * What is wrong with a query that has a parameter which isn't one of `known`; null when it has none. It may be a typing
 * error, or the rest of a value with an "&". "_" is what libraries add to get past caches.
 */
export function strangeParameter(query: string, known: readonly string[]): string | null {
  const names = query.split('&').map((part) => part.split('=', 1)[0] ?? '');
  const strange = names.find((name) => name !== '' && name !== '_' && !known.includes(name));
  if (strange === undefined) return null;
  const shown = JSON.stringify(strange.slice(0, SHOWN_MAX));
  return `There is no parameter ${shown} here, only ${known.join(', ')}. In a value "&" is written %26.`;
}

/** The value of a query parameter as written, with "+" as an encoded space; null when it isn't there. */
export function rawQueryValue(query: string, name: string): string | null {
  if (query === '') return null;
  for (const part of query.split('&')) {
    const at = part.indexOf('=');
    if ((at < 0 ? part : part.slice(0, at)) === name) return at < 0 ? '' : part.slice(at + 1).replaceAll('+', '%20');
  }
  return null;
}
