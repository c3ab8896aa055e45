/** For background work, which must survive an index entry that cannot be read. */
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { RegisterStore } from '../../../storage/io/store.ts';

/** Like `RegisterStore.hold`, but resolves to null after a DhtError. The store reports damage and failures itself. */
export function tryHold<T>(
  store: Pick<RegisterStore, 'hold'>,
  key: ObjectKey,
  run: () => T | Promise<T>,
): Promise<T | null> {
  return store.hold(key, run).catch((error: unknown) => {
    if (error instanceof DhtError) return null;
    throw error;
  });
}
