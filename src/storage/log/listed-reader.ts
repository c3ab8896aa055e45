/**
 * Reads the records of a listing. Keys that are adjacent in name order were often written together, and a trip through
 * the thread pool costs more than copying the bytes between their records. So neighbors in the log share one read.
 */
import { omitHistory, type ListedLocation, type ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import type { LoadedRecord } from '../io/store.ts';
import type { LogCache } from './log-cache.ts';
import { parseListedRecord } from './stored-record.ts';
import type { WriteAheadLog } from './write-ahead-log.ts';

type Log = Pick<WriteAheadLog, 'segments' | 'read'>;

interface Miss {
  readonly entry: ListedLocation;
  /** Among the requested entries. */
  readonly index: number;
}

/** A part of one segment that is read at once. */
interface Run {
  readonly start: number;
  end: number;
  readonly misses: Miss[];
}

const MAX_GAP_BYTES = 16 * 1024;
const MAX_RUN_BYTES = 128 * 1024;

/**
 * See `RegisterStore.loadListed`.
 *
 * @param loadAlone - Handles a record that could not be read here: it retries, follows a move and reports corruption.
 */
export async function readListedRecords(
  log: Log,
  cache: Pick<LogCache, 'view' | 'put'>,
  entries: readonly (ListedLocation | null)[],
  loadAlone: (entry: ListedLocation) => Promise<LoadedRecord | null>,
): Promise<(ObjectRecord | null)[]> {
  const misses: Miss[] = [];
  const records = entries.map((entry, index) => {
    if (entry === null) return null;
    const cached = cache.view(entry.recordAt);
    const record = cached && parseListedRecord(cached, entry.recordBytes);
    if (record === null) misses.push({ entry, index });
    return record;
  });
  const readRun = async (run: Run): Promise<void> => {
    const data = await log.read(run.start, run.end - run.start).catch(() => null);
    for (const { entry, index } of run.misses) {
      const offset = entry.recordAt - run.start;
      const stored = data?.subarray(offset, offset + entry.recordBytes);
      records[index] = stored ? parseListedRecord(stored, entry.recordBytes) : null;
      if (stored && records[index] !== null) cache.put(entry.recordAt, stored);
    }
  };
  await Promise.all(planRuns(log, misses).map(readRun));
  const retry = async ({ entry, index }: Miss): Promise<void> => {
    const loaded = await loadAlone(entry).catch(() => null);
    records[index] = loaded && omitHistory(loaded.record);
  };
  await Promise.all(misses.filter(({ index }) => records[index] === null).map(retry));
  return records;
}

/** Omits the records whose segment has been removed. */
function planRuns({ segments }: Log, misses: readonly Miss[]): Run[] {
  const runs: Run[] = [];
  let limit = 0;
  for (const miss of misses.toSorted((a, b) => a.entry.recordAt - b.entry.recordAt)) {
    const start = miss.entry.recordAt;
    const end = start + miss.entry.recordBytes;
    const run = runs.at(-1);
    if (run !== undefined && start - run.end <= MAX_GAP_BYTES && end <= limit) {
      run.end = end;
      run.misses.push(miss);
      continue;
    }
    const segment = segments.find(start);
    if (segment === null) continue;
    limit = Math.min(start + MAX_RUN_BYTES, segment.end ?? Infinity);
    runs.push({ start, end, misses: [miss] });
  }
  return runs;
}
