/** Reads the registers in name order. See the methods of the same names in `RegisterStore`. */
import type { NamedEntry, NamedPage, NameInterval, NameWalk, NameWalkResult } from '../io/store.ts';
import type { ScanOptions } from '../tables/table-set.ts';
import { SKIP_GAPS, type EntryVisitor, type KeyIndex } from './key-index.ts';
import { WORK_PREFIX, type EntryView } from './row-format.ts';

/** The work of passing a deleted record, relative to decoding a name and its entry. */
const SKIP_COST = 1 / 8;

export async function walkNames(index: KeyIndex, walk: NameWalk): Promise<NameWalkResult> {
  const { includesHidden, budget, onSkip, visit } = walk;
  const { start, end } = toByteBounds(walk);
  const result: { stoppedAt: string | null; cost: number } = { stoppedAt: null, cost: 0 };
  await index.walkByName(start, end, (entry) => {
    const isSkipped = onSkip !== null && (entry.kind === 'tombstone' || (!includesHidden && entry.isHidden));
    result.cost += isSkipped ? SKIP_COST : 1;
    if (isSkipped) onSkip(entry.position, entry.getDigestWord(0), entry.getDigestWord(1));
    const step = isSkipped ? 'continue' : visit(toNamedEntry(entry));
    if (step !== 'stop' && result.cost < budget) return step === 'continue' ? step : toPrefixEnd(step.skipPrefix);
    result.stoppedAt = entry.name;
    return 'stop';
  });
  return result;
}

export function scanNames(
  index: KeyIndex,
  prefix: string,
  from: NameInterval['from'],
  limit: number,
): Promise<NamedPage> {
  const { start, end } = toByteBounds({ prefix, from, until: null });
  return readPage(index, start, end, limit);
}

export function scanWork(index: KeyIndex, afterName: string | null, limit: number): Promise<NamedPage> {
  const { totals, workCache, discards } = index;
  if (totals.registersWithWork === 0) return Promise.resolve({ entries: [], isLast: true });
  // The cache does not know which entries are discarded.
  if (workCache.size === totals.registersWithWork && discards.spans.length === 0)
    return Promise.resolve(workCache.readPage(afterName, limit));
  const start = Buffer.concat([Buffer.of(WORK_PREFIX), Buffer.from(afterName === null ? '' : `${afterName}\0`)]);
  return workCache.fillFrom(() => readPage(index, start, null, limit, SKIP_GAPS));
}

async function readPage(
  index: KeyIndex,
  start: Buffer,
  end: Buffer | null,
  limit: number,
  options?: ScanOptions,
): Promise<NamedPage> {
  const entries: NamedEntry[] = [];
  const visit: EntryVisitor = (entry) => {
    if (entries.length === limit) return 'stop';
    entries.push(toNamedEntry(entry));
    return 'continue';
  };
  const result = await index.walkByName(start, end, visit, options);
  return { entries, isLast: result === 'end' };
}

export function toNamedEntry(entry: EntryView): NamedEntry {
  const { name, key, accepted, size, hasWork, isHidden, recordAt, recordBytes } = entry;
  const version = entry.version ?? accepted;
  const kind = entry.kind === 'tombstone' ? 'tombstone' : 'object';
  return { name, key, accepted, version, kind, size, hasWork, isHidden, recordAt, recordBytes };
}

/** Returns a bound above all names with the prefix. UTF-8 has no byte 0xff. */
function toPrefixEnd(prefix: string): Buffer {
  const end = Buffer.from(`${prefix}\0`);
  end[end.length - 1] = 0xff;
  return end;
}

/** Returns the interval as [start, end). Appending NUL gives the next possible name. */
function toByteBounds({ prefix, from, until }: NameInterval): { readonly start: Buffer; readonly end: Buffer } {
  const prefixEnd = toPrefixEnd(prefix);
  const prefixStart = prefixEnd.subarray(0, -1);
  const start = from === null ? prefixStart : Buffer.from(from.isInclusive ? from.name : `${from.name}\0`);
  const end = until === null ? prefixEnd : Buffer.from(`${until}\0`);
  return {
    start: start.compare(prefixStart) > 0 ? start : prefixStart,
    end: end.compare(prefixEnd) < 0 ? end : prefixEnd,
  };
}
