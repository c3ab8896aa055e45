/** Inspects a store synchronously, without holds and without any effect on a simulation. */
import type { ObjectKey, TokenRange } from '../../src/common/domain/cluster/ring-position.ts';
import type { NamedEntry, RegisterStore, ScanEntry } from '../../src/storage/register-store.ts';
import type { StoreState } from '../../src/storage/store-state.ts';

type KeyReader = Pick<RegisterStore, 'getSummary' | 'hasBody' | 'hasPartialBody'>;

export interface StoreView extends KeyReader {
  /** Returns all registers of the range, by default the whole ring. */
  listRegisters(range?: TokenRange): readonly ScanEntry[];
  /** Returns a string that is equal for stores with the same accepted ballots. */
  describeAccepted(): string;
  /** Returns the accepted registers whose names have the prefix, in name order. */
  listNames(prefix?: string): readonly NamedEntry[];
}

const WHOLE_RING = { from: 0, to: 0 } as TokenRange;

export function peek(store: KeyReader): StoreView;
export function peek(store: KeyReader | null | undefined): StoreView | undefined;
export function peek(store: KeyReader | null | undefined): StoreView | undefined {
  if (store === null || store === undefined) return undefined;
  // A fake store is its own view.
  if ('listRegisters' in store) return store as StoreView;
  const { state } = store as KeyReader & { readonly state: StoreState };
  return {
    getSummary: (key: ObjectKey) => state.index.peek(() => store.getSummary(key)),
    hasBody: (key, bodyId) => state.index.peek(() => store.hasBody(key, bodyId)),
    hasPartialBody: (key, bodyId) => state.index.peek(() => store.hasPartialBody(key, bodyId)),
    listRegisters: (range = WHOLE_RING) => state.scan(range, null, Infinity).entries,
    describeAccepted: () =>
      JSON.stringify(
        peek(store)
          .listRegisters()
          .flatMap(({ key, kind, accepted }) =>
            kind === 'none' ? [] : [key, accepted.epoch, accepted.hlc, accepted.nodeId],
          ),
      ),
    listNames: (prefix = '') => state.scanNames(prefix, null, Infinity).entries,
  };
}
