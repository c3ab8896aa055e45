/**
 * Checks object listings. Ordering and duplicates are checked immediately; completeness is checked once the full
 * history is available. A key that definitely existed throughout the listing must appear, and a key that was definitely
 * absent must not. A key with a concurrent write, or a write with an unknown outcome, may or may not appear.
 */
import { compareNames } from '../../../../src/common/domain/registers/name-order.ts';
import type { ObjectEntry } from '../history.ts';

export interface Listing {
  readonly client: string;
  readonly prefix: string;
  readonly delimiter: string | null;
  /** Logical timestamps taken before the first page request and after the last page response. */
  readonly startAt: number;
  readonly endAt: number;
  /** Object keys and common prefixes, in the order returned. */
  readonly names: readonly string[];
  readonly commonPrefixes: readonly string[];
}

/** Returns violations of prefix, ordering and uniqueness. */
export function checkOrder({ client, prefix, names, commonPrefixes }: Listing): readonly string[] {
  return [names, commonPrefixes].flatMap((list) =>
    list.flatMap((name, i) => {
      const previousName = list[i - 1];
      if (!name.startsWith(prefix)) return [`${client} listed "${name}" under the prefix "${prefix}"`];
      return previousName === undefined || compareNames(previousName, name) < 0
        ? []
        : [`${client} listed "${name}" out of order after "${previousName}"`];
    }),
  );
}

/** Returns violations for keys that the listing omits or wrongly includes, given the full history. */
export function checkListing(
  listing: Listing,
  entries: readonly ObjectEntry[],
  names: readonly string[],
): readonly string[] {
  const { client, prefix, delimiter, startAt, endAt } = listing;
  const interval = `from logical time ${startAt} to ${endAt}`;
  const requiredPrefixes = new Set<string>();
  const violations: string[] = [];
  for (const name of names.filter((candidate) => candidate.startsWith(prefix))) {
    const existence = inferExistence(name, entries, startAt, endAt);
    const delimiterIndex = delimiter === null ? -1 : name.indexOf(delimiter, prefix.length);
    if (delimiterIndex >= 0) {
      if (existence === 'present') requiredPrefixes.add(name.slice(0, delimiterIndex + (delimiter ?? '').length));
      if (listing.names.includes(name)) violations.push(`${client} listed "${name}" instead of its common prefix`);
      continue;
    }
    const isListed = listing.names.includes(name);
    if (existence === 'present' && !isListed)
      violations.push(`${client} did not list "${name}", which existed ${interval}`);
    if (existence === 'absent' && isListed) violations.push(`${client} listed "${name}", which was absent ${interval}`);
  }
  for (const commonPrefix of requiredPrefixes) {
    if (!listing.commonPrefixes.includes(commonPrefix))
      violations.push(`${client} did not list the common prefix "${commonPrefix}", which was non-empty ${interval}`);
  }
  return violations;
}

/** Infers from the history whether the key was present or absent for the entire interval. */
function inferExistence(
  name: string,
  entries: readonly ObjectEntry[],
  startAt: number,
  endAt: number,
): 'present' | 'absent' | 'unknown' {
  const writes = entries.filter(
    ({ key, op, result }) => key === name && op.kind !== 'get' && result?.kind !== 'precondition-failed',
  );
  const startedWrites = writes.filter(({ invokeAt }) => invokeAt <= endAt);
  if (startedWrites.length === 0) return 'absent';
  const lastWrite = startedWrites
    .filter(({ returnAt }) => returnAt !== null && returnAt < startAt)
    .reduce<ObjectEntry | null>(
      (latest, entry) => (latest === null || entry.invokeAt > latest.invokeAt ? entry : latest),
      null,
    );
  if (lastWrite === null) return 'unknown';
  // The state is certain only if all concurrent and later writes are of the same kind (all puts or all deletes).
  const competingWrites = startedWrites.filter(({ returnAt }) => (returnAt ?? Infinity) >= lastWrite.invokeAt);
  if (!competingWrites.every(({ op }) => op.kind === lastWrite.op.kind)) return 'unknown';
  return lastWrite.op.kind === 'put' ? 'present' : 'absent';
}
