import type { Clock } from '../../src/common/ports/clock.ts';
import type { Disk } from '../../src/common/ports/disk.ts';
import { silentLog } from './silent-log.ts';
import { buildTableOptions } from '../../src/storage/index/index-tables.ts';
import { StoreState, type StoreStateOptions } from '../../src/storage/index/store-state.ts';
import { TableSet } from '../../src/storage/tables/table-set.ts';

/** Creates a state whose tables are never flushed, and so need no disk. */
export function createMemoryState(clock: Clock, options: StoreStateOptions): StoreState {
  const tableOptions = buildTableOptions('/memory', Buffer.alloc(8), { indexBytesMax: 0 });
  return new StoreState(options, TableSet.create({ disk: {} as Disk, clock, log: silentLog }, tableOptions));
}
