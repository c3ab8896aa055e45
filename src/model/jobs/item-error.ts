import { DhtError } from '../../common/domain/error-catalog.ts';

/** A task failed because of its own item, for example because a target that is up rejects it. */
export class ItemError extends Error {
  override readonly name = 'ItemError';
}

/** Whether the failure says nothing about other items, which therefore need not back off. */
export function isItemFailure(error: unknown): boolean {
  if (error instanceof DhtError) return error.code === 'DHT_ERR_DATA_LOST' || error.code === 'DHT_ERR_DATA_DAMAGED';
  return error instanceof ItemError;
}
