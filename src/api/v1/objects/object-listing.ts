/** GET /v1/objects: one page of names over the whole ring, as JSON. */
import { assertNever } from '../../../common/domain/assert.ts';
import { LIST_PAGE_MAX, OBJECT_NAME_BYTES_MAX } from '../../../common/domain/limits.ts';
import { cursorText, parseCursor } from '../../../common/domain/list-cursor.ts';
import type { ListOutcome, ListRequest } from '../../../common/domain/object-operation.ts';
import { placeOf, type Asked } from '../../../model/objects/gatekeeper.ts';
import type { ObjectStore } from '../../../model/objects/object-store.ts';
import type { Exchange } from '../../http/exchange.ts';
import { parseQueryText } from './object-name.ts';
import { rawQueryValue, strangeParameter } from '../../http/request-target.ts';

/** Bytes of a cursor: room for a name and what goes with it, whatever the encoding. */
const CURSOR_BYTES_MAX = 4 * OBJECT_NAME_BYTES_MAX;
/** Any other may be a misspelt prefix, and its sender would take all names for those that it asked for. */
const PARAMETERS = ['prefix', 'delimiter', 'limit', 'cursor'];

export async function listObjects(
  exchange: Exchange,
  store: ObjectStore,
  asked: Omit<Asked, 'action'>,
  request: ListRequest,
): Promise<void> {
  const outcome = await exchange.runListing(request.limit, async () => {
    const page = await store.objects.list(request);
    return page.kind === 'page' ? await withoutHidden(store, asked, request, page) : page;
  });
  switch (outcome.kind) {
    case 'page': {
      const { objects, commonPrefixes, cursor } = outcome;
      const shown = objects.map(({ name, size, etag, modified }) => ({ name, size, etag, modified }));
      return exchange.answerJson({ objects: shown, commonPrefixes, ...(cursor !== null && { cursor }) });
    }
    case 'failed':
      return exchange.problem(outcome.code, outcome.detail);
    default:
      return assertNever(outcome);
  }
}

type Page = Extract<ListOutcome, { kind: 'page' }>;

/** A page over several buckets, without what is in those that may not be listed. */
async function withoutHidden(
  store: ObjectStore,
  asked: Omit<Asked, 'action'>,
  { prefix }: ListRequest,
  page: Page,
): Promise<Page> {
  if (prefix.includes('/')) return page;
  // The cursor tells a name too, also one that is on no page.
  const end = page.cursor === null ? null : parseCursor(page.cursor);
  const names = [...page.objects.map(({ name }) => name), ...page.commonPrefixes, ...(end === null ? [] : [end.text])];
  const hidden = await store.gatekeeper.unlisted(asked, names);
  const isShown = (name: string): boolean => !hidden.has(placeOf(name));
  return {
    ...page,
    objects: page.objects.filter(({ name }) => isShown(name)),
    commonPrefixes: page.commonPrefixes.filter(isShown),
    cursor: end === null || isShown(end.text) ? page.cursor : cursorText({ kind: 'prefix', text: placeOf(end.text) }),
  };
}

/** What is asked for, or which parameter is wrong. */
export function parseListing(query: string): ListRequest | string {
  const strange = strangeParameter(query, PARAMETERS);
  if (strange !== null) return strange;
  const text = (name: string, bytesMax: number): string | null =>
    parseQueryText(rawQueryValue(query, name) ?? '', bytesMax);
  const prefix = text('prefix', OBJECT_NAME_BYTES_MAX);
  if (prefix === null) return `prefix is no UTF-8 without NUL of at most ${OBJECT_NAME_BYTES_MAX} bytes.`;
  const delimiter = text('delimiter', OBJECT_NAME_BYTES_MAX);
  if (delimiter === null) return `delimiter is no UTF-8 without NUL of at most ${OBJECT_NAME_BYTES_MAX} bytes.`;
  const cursor = text('cursor', CURSOR_BYTES_MAX);
  if (cursor === null) return 'cursor is not one that this route gave.';
  const limitText = rawQueryValue(query, 'limit') ?? String(LIST_PAGE_MAX);
  const limit = /^\d{1,6}$/.test(limitText) ? Number(limitText) : 0;
  if (limit < 1 || limit > LIST_PAGE_MAX) return `limit is no integer from 1 to ${LIST_PAGE_MAX}.`;
  return { prefix, delimiter: delimiter === '' ? null : delimiter, limit, cursor: cursor === '' ? null : cursor };
}
