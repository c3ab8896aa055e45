import { DhtError } from '../../common/domain/error-catalog.ts';
import type { ObjectService } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';

/** Also the number of tombstones that a listing skips per round trip, so 1 would be slow. */
const PAGE_SIZE = 100;

/**
 * Returns the first record under a prefix that matches `predicate`.
 *
 * A page that reaches its deadline can be short or empty. Only a null cursor proves that nothing follows.
 *
 * @returns Null if no record matches.
 * @throws DhtError if a page cannot be read.
 */
export async function findFirst(
  objects: Pick<ObjectService, 'list'>,
  prefix: string,
  predicate: (record: LiveRecord) => boolean = () => true,
): Promise<{ readonly name: string; readonly record: LiveRecord } | null> {
  let cursor: string | null = null;
  do {
    const page = await objects.list({ prefix, delimiter: null, limit: PAGE_SIZE, cursor, records: 'all' });
    if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
    for (const { name, record } of page.objects) if (record !== undefined && predicate(record)) return { name, record };
    cursor = page.cursor;
  } while (cursor !== null);
  return null;
}
