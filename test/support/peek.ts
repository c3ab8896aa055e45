/** Inspects a store synchronously, without holds and without any effect on a simulation. */
import type { ObjectKey, TokenRange } from '../../src/common/domain/cluster/ring-position.ts';
import type {
  BodyRepairStore,
  BodyStore,
  RegisterStore,
  NamedEntry,
  ScanEntry,
  Store,
} from '../../src/storage/io/store.ts';
import type { StoreState } from '../../src/storage/index/store-state.ts';
import { assertDefined } from '../../src/common/domain/errors/assert.ts';
import type { Disk } from '../../src/common/ports/disk.ts';
import type { BodyId } from '../../src/common/domain/ids.ts';
import { toBodyLocation } from '../../src/storage/index/body-locator.ts';
import type { BodyLocation } from '../../src/storage/index/staged-bodies.ts';
import { toNamedEntry } from '../../src/storage/index/name-walk.ts';
import { toRegisterSummary } from '../../src/storage/index/range-walk.ts';
import { EntryView, WORK_PREFIX, type StoredEntry } from '../../src/storage/index/row-format.ts';
import type { BlockingRead, Row } from '../../src/storage/tables/table-set.ts';

type KeyReader = Pick<Store, 'registers' | 'bodies' | 'bodyRepair'>;

export interface StoreView
  extends Pick<RegisterStore, 'getSummary'>, Pick<BodyStore, 'hasBody'>, Pick<BodyRepairStore, 'hasPartialBody'> {
  /** Returns all registers of the range, by default the whole ring. */
  listRegisters(range?: TokenRange): readonly ScanEntry[];
  /** Returns a string that is equal for stores with the same accepted ballots. */
  describeAccepted(): string;
  /** Returns the accepted registers whose names have the prefix, in name order. */
  listNames(prefix?: string): readonly NamedEntry[];
}

export interface IndexRow extends StoredEntry {
  readonly key: ObjectKey;
}

const WHOLE_RING = { from: 0, to: 0 } as TokenRange;
const disks = new WeakMap<object, { readonly peek: BlockingRead }>();

/** Lets `peek` read the store's index files, if the disk is simulated. */
export function registerDisk(store: object, disk: Disk): void {
  if ('peek' in disk) disks.set(store, disk as Disk & { readonly peek: BlockingRead });
}

export function peek(store: KeyReader): StoreView;
export function peek(store: KeyReader | null | undefined): StoreView | undefined;
export function peek(store: KeyReader | null | undefined): StoreView | undefined {
  if (store === null || store === undefined) return undefined;
  // A fake store is its own view.
  if ('listRegisters' in store) return store as unknown as StoreView;
  const { state } = store as KeyReader & { readonly state: StoreState };
  const read = createReader(store);
  return {
    getSummary: (key: ObjectKey) => state.index.peek(read, () => store.registers.getSummary(key)),
    hasBody: (key, bodyId) => state.index.peek(read, () => store.bodies.hasBody(key, bodyId)),
    hasPartialBody: (key, bodyId) => state.index.peek(read, () => store.bodyRepair.hasPartialBody(key, bodyId)),
    listRegisters: (range = WHOLE_RING) => listRegisters(state, read, range),
    describeAccepted: () =>
      JSON.stringify(
        peek(store)
          .listRegisters()
          .flatMap(({ key, kind, accepted }) =>
            kind === 'none' ? [] : [key, accepted.epoch, accepted.hlc, accepted.nodeId],
          ),
      ),
    listNames: (prefix = '') => listNames(state, read, prefix),
  };
}

/** Returns where the store has the body, damaged or not. A staged body counts until it is dropped. */
export function peekLocation(store: KeyReader, key: ObjectKey, bodyId: BodyId): BodyLocation | null {
  const { state } = store as KeyReader & { readonly state?: StoreState };
  if (state === undefined) return null;
  const entry = state.index.peek(createReader(store), () => state.index.findStored(key));
  return state.staged.peek(bodyId) ?? (entry?.bodyId === bodyId && entry.bodyAt !== 0 ? toBodyLocation(entry) : null);
}

/** Returns the rows of one part of the index, including discarded ones. */
export function peekRows(store: { readonly state: StoreState }, part: 'keys' | 'names' | 'work'): IndexRow[] {
  const { tables, nodeIds } = store.state.index;
  const view = new EntryView(nodeIds, part === 'keys' ? 'keys' : 'names');
  const rows: IndexRow[] = [];
  const visit = (row: Row): boolean => {
    const { key, name, generation } = view.moveTo(row);
    rows.push({ key, name, generation, entry: view.decode() });
    return true;
  };
  const start = part === 'work' ? Buffer.of(WORK_PREFIX) : Buffer.alloc(0);
  const end = part === 'names' ? Buffer.of(WORK_PREFIX) : null;
  tables.tables[part === 'keys' ? 0 : 1]?.peekRange(start, end, visit, createReader(store));
  return rows;
}

function createReader(store: object): BlockingRead {
  return (...args) => assertDefined(disks.get(store), "the store's disk").peek(...args);
}

function listRegisters(state: StoreState, read: BlockingRead, range: TokenRange): ScanEntry[] {
  const { tables, nodeIds, discards } = state.index;
  const view = new EntryView(nodeIds, 'keys');
  const entries: ScanEntry[] = [];
  for (const { first, last } of state.scanner.toSpans([range])) {
    const visit = (row: Row): boolean => {
      if (view.moveTo(row).position > last) return false;
      if (!discards.hides(view)) entries.push({ key: view.key, ...toRegisterSummary(view.decode()) });
      return true;
    };
    tables.tables[0]?.peekRange(Buffer.from(first.toString(16).padStart(12, '0'), 'hex'), null, visit, read);
  }
  return entries;
}

function listNames(state: StoreState, read: BlockingRead, prefix: string): NamedEntry[] {
  const { tables, nodeIds, discards } = state.index;
  const view = new EntryView(nodeIds, 'names');
  const entries: NamedEntry[] = [];
  const start = Buffer.from(prefix);
  const visit = (row: Row): boolean => discards.hides(view.moveTo(row)) || entries.push(toNamedEntry(view)) > 0;
  tables.tables[1]?.peekRange(start, Buffer.concat([start, Buffer.of(0xff)]), visit, read);
  return entries;
}
