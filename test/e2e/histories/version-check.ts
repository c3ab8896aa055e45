/**
 * Checks the history of one key in a versioned bucket. As in Jepsen, `op.f` is the operation type.
 *
 * 1. Identity: a version ID always has the same content, and one write creates at most one version.
 * 2. Listings: a listing is not a snapshot, but it must include every version that exists throughout the call, omit
 *    every version deleted before the call, and be ordered newest first.
 * 3. Linearizability of all other operations against a stack of versions.
 *
 * A write with an unknown outcome may apply at any later time, or never. Searching every subset of such writes takes
 * exponential time, so `resolveUnknowns` first determines most outcomes from the final listing.
 */
import type { HistoryEntry, SequentialModel } from '../../simulation/harness/checkers/linearizability.ts';
import type { ModelCondition } from '../../simulation/harness/checkers/object-model.ts';
import {
  AUDITOR,
  formatHistoryEntry,
  type RecordedOperation,
  type HistoryOp,
  type HistoryResult,
} from './history-file.ts';

/** Version IDs, oldest first. */
type Stack = readonly string[];
/** The value of each version ID; null for a delete marker. */
type Contents = ReadonlyMap<string, string | null>;
/** `createdVersionId` is the ID of the version that a put or delete adds if it takes effect. */
export type ResolvedOp = HistoryOp & { readonly createdVersionId?: string };

export interface VersionAnalysis {
  /** Violations found before the linearizability search. */
  readonly violations: readonly string[];
  /** Input for the linearizability search. */
  readonly entries: readonly HistoryEntry<ResolvedOp, HistoryResult>[];
  readonly model: SequentialModel<Stack, ResolvedOp, HistoryResult>;
}

export function analyzeVersions(key: string, entries: readonly RecordedOperation[]): VersionAnalysis {
  const violations: string[] = [];
  const report = (text: string, entry: RecordedOperation): void => {
    violations.push(`"${key}": ${text}\n${formatHistoryEntry(entry)}`);
  };
  const contents = collectContents(entries, report);
  checkListings(entries, report);
  return {
    violations,
    entries: resolveUnknowns(entries, contents, report),
    model: createStackModel(contents, entries),
  };
}

type ReportViolation = (text: string, entry: RecordedOperation) => void;

/** Returns the version IDs that the operation created, read or listed. */
export function extractVersionIds({ result }: RecordedOperation): readonly string[] {
  if (result === null || result.kind === 'precondition-failed') return [];
  if (result.kind === 'versions') return result.versions.map(({ versionId }) => versionId);
  return result.versionId === undefined ? [] : [result.versionId];
}

function collectContents(entries: readonly RecordedOperation[], report: ReportViolation): Contents {
  const contents = new Map<string, string | null>();
  const idByValue = new Map<string, string>();
  const add = (id: string | undefined, value: string | null, entry: RecordedOperation): void => {
    if (id === undefined) return report('the response has no version ID', entry);
    if (!contents.has(id)) contents.set(id, value);
    else if (contents.get(id) !== value)
      report(`version ${id} changed; it was ${contents.get(id) ?? 'a marker'}`, entry);
    if (value === null) return;
    if (!idByValue.has(value)) idByValue.set(value, id);
    else if (idByValue.get(value) !== id) report(`${value} was stored twice, also as ${idByValue.get(value)}`, entry);
  };
  for (const entry of entries) {
    const { op, result } = entry;
    if (op.f === 'put' && result?.kind === 'stored') add(result.versionId, op.value, entry);
    if (op.f === 'delete' && result?.kind === 'deleted') add(result.versionId, null, entry);
    if (result?.kind === 'value' && (result.value !== null || result.versionId !== undefined))
      add(result.versionId, result.value, entry);
  }
  for (const entry of entries) {
    if (entry.result?.kind !== 'versions') continue;
    for (const { versionId, isMarker } of entry.result.versions) {
      if (isMarker) add(versionId, null, entry);
      else if (contents.get(versionId) === null) report(`delete marker ${versionId} is listed as an object`, entry);
    }
  }
  return contents;
}

function checkListings(entries: readonly RecordedOperation[], report: ReportViolation): void {
  const firstSeenAt = new Map<string, number>();
  const writeInvokedAt = new Map<string, number>();
  for (const entry of entries)
    for (const id of extractVersionIds(entry)) {
      firstSeenAt.set(id, Math.min(firstSeenAt.get(id) ?? Infinity, entry.returnAt ?? Infinity));
      if (entry.op.f === 'put' || entry.op.f === 'delete') writeInvokedAt.set(id, entry.invokeAt);
    }
  const deletes = Map.groupBy(entries, ({ op }) => (op.f === 'delete-version' ? op.versionId : null));
  for (const listing of entries) {
    if (listing.result?.kind !== 'versions') continue;
    const ids = extractVersionIds(listing);
    for (const [id, seenAt] of firstSeenAt) {
      const versionDeletes = deletes.get(id) ?? [];
      const mayBeDeleted = versionDeletes.some(({ invokeAt }) => invokeAt < (listing.returnAt ?? Infinity));
      if (seenAt < listing.invokeAt && !mayBeDeleted && !ids.includes(id))
        report(`the listing omits version ${id}`, listing);
      if (ids.includes(id) && versionDeletes.some(({ returnAt }) => (returnAt ?? Infinity) < listing.invokeAt))
        report(`the listing includes deleted version ${id}`, listing);
    }
    if (new Set(ids).size < ids.length) report('the listing repeats a version', listing);
    if (listing.result.versions.some(({ isLatest }, i) => isLatest !== (i === 0)))
      report('IsLatest is not set on exactly the first version', listing);
    const isBefore = (a: string, b: string): boolean => (firstSeenAt.get(a) ?? 0) < (writeInvokedAt.get(b) ?? 0);
    if (ids.some((id, i) => ids.slice(i + 1).some((later) => isBefore(id, later))))
      report('the listing is not ordered newest first', listing);
  }
}

/**
 * Determines the version ID that each write creates. Drops an operation with an unknown outcome if the final listing
 * proves that it had no effect. Clients delete only versions that they have observed, so a version that was never
 * observed and is not in the final listing was never created.
 */
function resolveUnknowns(
  entries: readonly RecordedOperation[],
  contents: Contents,
  report: ReportViolation,
): VersionAnalysis['entries'] {
  const finalListing = entries.findLast(({ client, result }) => client === AUDITOR && result?.kind === 'versions');
  const idByValue = new Map([...contents].map(([id, value]) => [value, id]));
  const absentIds = new Set(
    entries.flatMap(({ op, result }) =>
      op.f === 'get-version' && result?.kind === 'value' && result.versionId === undefined ? [op.versionId] : [],
    ),
  );
  // A timed-out delete can still take effect after the final listing, so exclude versions that a read found missing.
  const survivingIds = new Set(finalListing && extractVersionIds(finalListing)).difference(absentIds);
  const pendingDeletes = new Set<string>();
  const resolved = entries.flatMap((entry): VersionAnalysis['entries'] => {
    const { op, result } = entry;
    if (op.f === 'list-versions') return [];
    if (result !== null) return [{ ...entry, op: { ...op, createdVersionId: extractVersionIds(entry)[0] ?? '' } }];
    if (op.f === 'put') {
      const id = idByValue.get(op.value);
      return id === undefined && finalListing !== undefined
        ? []
        : [{ ...entry, op: { ...op, createdVersionId: id ?? op.value } }];
    }
    if (op.f === 'delete')
      return finalListing === undefined ? [{ ...entry, op: { ...op, createdVersionId: '?' } }] : [];
    // If several deletes of one version have unknown outcomes, keep only the earliest. Its time window contains the
    // windows of the others.
    if (op.f !== 'delete-version' || survivingIds.has(op.versionId) || pendingDeletes.has(op.versionId)) return [];
    pendingDeletes.add(op.versionId);
    return [entry];
  });
  return [...resolved, ...attributeMarkers(entries, contents, report)];
}

/**
 * Attributes each unexplained delete marker (one whose ID no delete response contained) to a delete with an unknown
 * outcome. The actual delete cannot be identified, so this uses the earliest candidate without its precondition.
 */
function attributeMarkers(
  entries: readonly RecordedOperation[],
  contents: Contents,
  report: ReportViolation,
): VersionAnalysis['entries'] {
  const deletes = entries.filter(({ op }) => op.f === 'delete');
  const reportedIds = new Set(deletes.flatMap(extractVersionIds));
  const markers = [...contents].flatMap(([id, value]) => (value === null && !reportedIds.has(id) ? [id] : []));
  const unknownDeletes = deletes.filter(({ result }) => result === null);
  const excessEntry = entries.find((entry) =>
    extractVersionIds(entry).some((id) => id === markers[unknownDeletes.length]),
  );
  if (excessEntry !== undefined) report('there are more delete markers than deletes', excessEntry);
  const [earliest] = unknownDeletes;
  if (earliest === undefined) return [];
  return markers.map((createdVersionId) => ({
    ...earliest,
    op: { f: 'delete', condition: { kind: 'none' }, createdVersionId },
  }));
}

function createStackModel(contents: Contents, entries: readonly RecordedOperation[]): VersionAnalysis['model'] {
  // The linearization must agree with the order in every listing. This also prunes the search.
  const newerThan = new Map<string, Set<string>>();
  for (const entry of entries)
    for (const [i, id] of extractVersionIds(entry).entries())
      newerThan.set(id, new Set([...(newerThan.get(id) ?? []), ...extractVersionIds(entry).slice(0, i)]));
  const getValue = (id: string | undefined): string | null => {
    if (id === undefined || id === '?') return null;
    // If no response reported a version's ID, the model uses the version's value as its ID.
    return contents.has(id) ? (contents.get(id) ?? null) : id;
  };
  return {
    initial: [],
    serialize: (stack) => stack.join(),
    step(stack, op, result) {
      const current = stack.at(-1);
      switch (op.f) {
        case 'get':
          return result?.kind === 'value' && result.versionId === current ? stack : null;
        case 'get-version': {
          const expected = stack.includes(op.versionId) ? op.versionId : undefined;
          return result?.kind === 'value' && result.versionId === expected ? stack : null;
        }
        case 'delete-version':
          return stack.filter((id) => id !== op.versionId);
        case 'list-versions':
          return stack;
        case 'put':
        case 'delete': {
          const isRejected = result?.kind === 'precondition-failed';
          if (!isConditionMet(op.condition, getValue(current))) return result === null || isRejected ? stack : null;
          const { createdVersionId = '' } = op;
          return isRejected || stack.some((id) => newerThan.get(createdVersionId)?.has(id))
            ? null
            : [...stack, createdVersionId];
        }
      }
    },
  };
}

function isConditionMet(condition: ModelCondition, value: string | null): boolean {
  if (condition.kind === 'tag') return value === condition.tag;
  return condition.kind === 'none' || (condition.kind === 'absent') === (value === null);
}
