import type { HttpRequest } from '../../../common/ports/http-exchange.ts';

const ABSOLUTE_FORM = /^https?:\/\/([^/?#]*)/i;
/** Error messages truncate an unknown parameter name to this length. */
export const MAX_ECHOED_LENGTH = 100;

export interface RequestTarget {
  readonly path: string;
  /** Without the leading "?". Empty if there is no query. */
  readonly query: string;
}

/**
 * Parses the target of a request line. An absolute-form target, as sent by proxies, is reduced to its path and query.
 */
export function parseRequestTarget(url: string): RequestTarget {
  const originForm = url.startsWith('/') ? url : url.replace(ABSOLUTE_FORM, '');
  const separatorIndex = originForm.indexOf('?');
  return separatorIndex < 0
    ? { path: originForm, query: '' }
    : { path: originForm.slice(0, separatorIndex), query: originForm.slice(separatorIndex + 1) };
}

/** Returns the host and port of a request. An absolute-form target overrides Host ([RFC 9112] "Request Target"). */
export function getRequestHost({ url = '', headers }: Pick<HttpRequest, 'url' | 'headers'>): string {
  return ABSOLUTE_FORM.exec(url)?.[1] ?? headers.host ?? '';
}

/** Whether the path belongs to the /v1 API. No bucket can be named "v1", because the name is too short. */
export function isApiPath(path: string): boolean {
  return /^\/v1(?:\/|$)/.test(path);
}

/**
 * Returns an error message if the query has an unknown parameter, or null. The usual cause is a typo or an unescaped
 * "&". The cache-busting parameter "_" is allowed.
 */
export function checkUnknownParameters(query: string, validNames: readonly string[]): string | null {
  const names = query.split('&').map((part) => part.split('=', 1)[0] ?? '');
  const unknownName = names.find((name) => name !== '' && name !== '_' && !validNames.includes(name));
  if (unknownName === undefined) return null;
  const quotedName = JSON.stringify(unknownName.slice(0, MAX_ECHOED_LENGTH));
  return `Unknown parameter ${quotedName}. Valid parameters: ${validNames.join(', ')}. Encode "&" in a value as %26.`;
}

/** Returns the percent-encoded value of a query parameter with "+" replaced by %20, or null if it is absent. */
export function getRawQueryValue(query: string, name: string): string | null {
  if (query === '') return null;
  for (const part of query.split('&')) {
    const separatorIndex = part.indexOf('=');
    if ((separatorIndex < 0 ? part : part.slice(0, separatorIndex)) === name)
      return separatorIndex < 0 ? '' : part.slice(separatorIndex + 1).replaceAll('+', '%20');
  }
  return null;
}
