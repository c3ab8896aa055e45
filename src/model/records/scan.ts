import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import {
  throwIfDisconnected,
  type ListedObject,
  type ListOutcome,
  type ListRequest,
  type IsClientWaiting,
} from '../../common/domain/registers/object-operation.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';

export interface ScannedRecord {
  readonly name: string;
  /** Lacks the operation history and chunk checksums, so it cannot be used to read or copy the body. */
  readonly record: LiveRecord;
}

/** Returns a lister that fails instead of reading another page for a client that has disconnected. */
export function stopOnDisconnect(
  registers: Pick<Registers, 'list'>,
  isClientWaiting: IsClientWaiting | undefined,
): Pick<Registers, 'list'> {
  return {
    list: (request) => {
      throwIfDisconnected(isClientWaiting);
      return registers.list(request);
    },
  };
}

/** @throws DhtError if the page cannot be read. */
export async function readPage(
  registers: Pick<Registers, 'list'>,
  request: ListRequest,
): Promise<Extract<ListOutcome, { kind: 'page' }>> {
  const page = await registers.list(request);
  if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
  return page;
}

/**
 * Yields the records under a prefix in name order, reading `limit` of them at a time.
 *
 * @param onLost - What to do with a lost record (lost-record.ts). `include` yields it, and decoding it throws.
 * @throws DhtError if a page cannot be read.
 */
export async function* scanRecords(
  registers: Pick<Registers, 'list'>,
  request: Pick<ListRequest, 'prefix' | 'from' | 'limit' | 'includesHidden' | 'includesUnavailable'>,
  onLost: 'fail' | 'skip' | 'include' = 'fail',
): AsyncGenerator<ScannedRecord, void> {
  for await (const objects of scanPages(registers, { ...request, records: 'all', includesCorrupt: onLost !== 'fail' }))
    for (const { name, lostRecord, record = onLost === 'include' ? lostRecord : undefined } of objects)
      if (record !== undefined) yield { name, record };
}

/** Like `scanRecords`, but yields null for a lost record. */
export async function* scanIncludingCorrupt(
  registers: Pick<Registers, 'list'>,
  prefix: string,
): AsyncGenerator<{ readonly name: string; readonly record: LiveRecord | null }, void> {
  const request = { prefix, limit: MAX_LIST_PAGE_SIZE, records: 'all', includesCorrupt: true } as const;
  for await (const objects of scanPages(registers, request))
    for (const { name, record = null } of objects) yield { name, record };
}

/** Yields the names and body sizes under a prefix, including those of lost records. Replicas use only their index. */
export async function* scanSizes(
  registers: Pick<Registers, 'list'>,
  prefix: string,
): AsyncGenerator<Pick<ListedObject, 'name' | 'size'>, void> {
  for await (const objects of scanPages(registers, { prefix, limit: MAX_LIST_PAGE_SIZE, includesCorrupt: true }))
    yield* objects;
}

async function* scanPages(
  registers: Pick<Registers, 'list'>,
  request: Omit<ListRequest, 'delimiter' | 'cursor'>,
): AsyncGenerator<readonly ListedObject[], void> {
  let cursor: string | null = null;
  do {
    // A page that reaches its deadline can be short or empty. Only a null cursor proves that nothing follows.
    const page = await readPage(registers, { ...request, delimiter: null, cursor });
    yield page.objects;
    cursor = page.cursor;
  } while (cursor !== null);
}
