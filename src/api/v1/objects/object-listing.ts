/** GET /v1/objects returns one page of a cluster-wide object listing as JSON. */
import { assertNever } from '../../../common/domain/assert.ts';
import { LIST_PAGE_MAX, OBJECT_NAME_BYTES_MAX } from '../../../common/domain/limits.ts';
import { cursorText, parseCursor } from '../../../common/domain/list-cursor.ts';
import type { ListOutcome, ListRequest } from '../../../common/domain/object-operation.ts';
import { placeOf, type Asked } from '../../../model/objects/gatekeeper.ts';
import type { ObjectStore } from '../../../model/objects/object-store.ts';
import type { Exchange } from '../../http/exchange.ts';
import { parseQueryText } from './object-name.ts';
import { rawQueryValue, strangeParameter } from '../../http/request-target.ts';

/** Large enough for an object key plus overhead, in any encoding. */
const MAX_CURSOR_BYTES = 4 * OBJECT_NAME_BYTES_MAX;
/** Other parameters are rejected. Ignoring a misspelled "prefix" would return all objects as if they matched. */
const PARAMETERS = ['prefix', 'delimiter', 'limit', 'cursor'];

export async function listObjects(
  exchange: Exchange,
  store: ObjectStore,
  caller: Omit<Asked, 'action'>,
  request: ListRequest,
): Promise<void> {
  const outcome = await exchange.runListing(request.limit, async () => {
    const page = await store.objects.list(request);
    return page.kind === 'page' ? await filterUnauthorized(store, caller, request, page) : page;
  });
  switch (outcome.kind) {
    case 'page': {
      const { objects, commonPrefixes, cursor } = outcome;
      const entries = objects.map(({ name, size, etag, modified }) => ({ name, size, etag, modified }));
      return exchange.answerJson({ objects: entries, commonPrefixes, ...(cursor !== null && { cursor }) });
    }
    case 'failed':
      return exchange.problem(outcome.code, outcome.detail);
    default:
      return assertNever(outcome);
  }
}

type Page = Extract<ListOutcome, { kind: 'page' }>;

/** Removes the entries of buckets that the caller may not list from a page that spans several buckets. */
async function filterUnauthorized(
  store: ObjectStore,
  caller: Omit<Asked, 'action'>,
  { prefix }: ListRequest,
  page: Page,
): Promise<Page> {
  if (prefix.includes('/')) return page;
  // The cursor also reveals an object key, possibly one that is not on the page.
  const end = page.cursor === null ? null : parseCursor(page.cursor);
  const names = [...page.objects.map(({ name }) => name), ...page.commonPrefixes, ...(end === null ? [] : [end.text])];
  const hiddenBuckets = await store.gatekeeper.unlisted(caller, names);
  const isVisible = (name: string): boolean => !hiddenBuckets.has(placeOf(name));
  return {
    ...page,
    objects: page.objects.filter(({ name }) => isVisible(name)),
    commonPrefixes: page.commonPrefixes.filter(isVisible),
    cursor: end === null || isVisible(end.text) ? page.cursor : cursorText({ kind: 'prefix', text: placeOf(end.text) }),
  };
}

/** Returns the listing request, or an error message if a parameter is invalid. */
export function parseListing(query: string): ListRequest | string {
  const queryError = strangeParameter(query, PARAMETERS);
  if (queryError !== null) return queryError;
  const parseParameter = (name: string, bytesMax: number): string | null =>
    parseQueryText(rawQueryValue(query, name) ?? '', bytesMax);
  const prefix = parseParameter('prefix', OBJECT_NAME_BYTES_MAX);
  if (prefix === null) return `prefix must be at most ${OBJECT_NAME_BYTES_MAX} bytes of UTF-8 without NUL.`;
  const delimiter = parseParameter('delimiter', OBJECT_NAME_BYTES_MAX);
  if (delimiter === null) return `delimiter must be at most ${OBJECT_NAME_BYTES_MAX} bytes of UTF-8 without NUL.`;
  const cursor = parseParameter('cursor', MAX_CURSOR_BYTES);
  if (cursor === null) return 'Invalid cursor.';
  const limitText = rawQueryValue(query, 'limit') ?? String(LIST_PAGE_MAX);
  const limit = /^\d{1,6}$/.test(limitText) ? Number(limitText) : 0;
  if (limit < 1 || limit > LIST_PAGE_MAX) return `limit must be an integer from 1 to ${LIST_PAGE_MAX}.`;
  return { prefix, delimiter: delimiter === '' ? null : delimiter, limit, cursor: cursor === '' ? null : cursor };
}
