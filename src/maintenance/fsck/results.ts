/** Merges a completed run of `dht fsck` into the stored results. Pure. Source: docs/operations/fsck.md. */
import {
  MAX_LISTED_DAMAGE,
  type FsckReportJson,
  type FsckResultsJson,
  type KnownDamageJson,
} from '../../common/domain/http/fsck-types.ts';

type Damage = Pick<KnownDamageJson, 'isDeep' | 'foundAt'>;

export const NO_RESULTS: FsckResultsJson = { lastRun: null, lastFullRun: null, damaged: 0, listed: [], overflow: null };

/** Keeps the record within MAX_RECORD_VALUE_BYTES even if every name has the maximum length and needs escaping. */
const MAX_LISTED_BYTES = 24 * 1024;

/**
 * Damage is forgotten only if the run would have found it again.
 *
 * @param nowMs - When the run finished, in Unix milliseconds.
 */
export function mergeReport(stored: FsckResultsJson, report: FsckReportJson, nowMs: number): FsckResultsJson {
  const { findings, inconclusive, durationMs, ...totals } = report;
  const { prefix, isDeep } = report;
  const foundAt = new Date(nowMs).toISOString();
  const isRechecked = (name: string, damage: Damage): boolean =>
    inconclusive === 0 &&
    name.startsWith(prefix) &&
    (isDeep || !damage.isDeep) &&
    Date.parse(damage.foundAt) <= nowMs - durationMs;
  const known = new Map<string, KnownDamageJson>();
  const kept = stored.listed.filter((damage) => !isRechecked(damage.name, damage));
  for (const damage of [...kept, ...findings.map((finding) => ({ ...finding, isDeep, foundAt }))]) {
    const id = JSON.stringify([damage.name, damage.versionId]);
    known.set(id, { ...damage, isDeep: damage.isDeep || known.get(id)?.isDeep === true });
  }
  // The kept entries come first and fit, so whatever is cut off lies within this run's scope.
  const listed = truncate([...known.values()]);
  const count = known.size + report.damaged - findings.length;
  const overflow = mergeOverflows(
    stored.overflow === null || isRechecked(stored.overflow.prefix, stored.overflow) ? null : stored.overflow,
    count > listed.length ? { prefix, isDeep, foundAt, damaged: Math.max(known.size, report.damaged) } : null,
  );
  const lastRun = { ...totals, finishedAt: foundAt };
  const damaged = Math.max(listed.length, overflow?.damaged ?? 0);
  return { lastRun, lastFullRun: prefix === '' ? lastRun : stored.lastFullRun, damaged, listed, overflow };
}

function truncate(entries: readonly KnownDamageJson[]): readonly KnownDamageJson[] {
  let bytes = 0;
  return entries
    .slice(0, MAX_LISTED_DAMAGE)
    .filter((entry) => (bytes += Buffer.byteLength(JSON.stringify(entry))) <= MAX_LISTED_BYTES);
}

type Overflow = FsckResultsJson['overflow'];

/** The two may count the same versions, so the larger count is the lower bound. */
function mergeOverflows(older: Overflow, newer: Overflow): Overflow {
  if (older === null || newer === null) return older ?? newer;
  const prefixes = [older.prefix, newer.prefix];
  return {
    prefix: prefixes.find((candidate) => prefixes.every((prefix) => prefix.startsWith(candidate))) ?? '',
    isDeep: older.isDeep || newer.isDeep,
    foundAt: newer.foundAt,
    damaged: Math.max(older.damaged, newer.damaged),
  };
}
