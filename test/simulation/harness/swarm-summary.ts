/** Aggregates the counters of many simulation runs. A zero count for an expected event is a coverage gap. */
import { INDEX_EVENTS } from './checkers/indexes.ts';
import { FAULT_KINDS } from './fault.ts';
import type { FullNodeRunResult } from './full-node-run.ts';
import { INDEX_FAULTS } from './index-damage.ts';

/** Counter names ("operation outcome") that must each be nonzero after a large set of runs. */
const EXPECTED_OUTCOMES: readonly string[] = [
  'get value',
  'put stored',
  'put large stored',
  'put precondition-failed',
  'put large unknown',
  'delete deleted',
  'delete precondition-failed',
  'read whole complete',
  'read range complete',
  'upload aborted',
  'upload rejected',
  'upload truncated',
  'list complete',
];

export interface SwarmTotals {
  readonly seeds: number;
  readonly events: number;
  readonly virtualMs: number;
  readonly counts: Readonly<Record<string, number>>;
}

export const NO_TOTALS: SwarmTotals = { seeds: 0, events: 0, virtualMs: 0, counts: {} };

export function addRun(totals: SwarmTotals, run: FullNodeRunResult): SwarmTotals {
  return addTotals(totals, {
    seeds: 1,
    events: run.events,
    virtualMs: run.virtualMs,
    counts: Object.fromEntries(run.counts),
  });
}

export function addTotals(a: SwarmTotals, b: SwarmTotals): SwarmTotals {
  const counts: Record<string, number> = { ...a.counts };
  for (const [name, count] of Object.entries(b.counts)) counts[name] = (counts[name] ?? 0) + count;
  return { seeds: a.seeds + b.seeds, events: a.events + b.events, virtualMs: a.virtualMs + b.virtualMs, counts };
}

/** Returns the faults and expected outcomes that never occurred. */
export function findCoverageGaps(totals: SwarmTotals): readonly string[] {
  return [...FAULT_KINDS, ...INDEX_FAULTS, ...INDEX_EVENTS, ...EXPECTED_OUTCOMES].filter(
    (name) => (totals.counts[name] ?? 0) === 0,
  );
}

export function formatTotals(totals: SwarmTotals): string {
  const lines = Object.entries(totals.counts)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, count]) => `  ${name.padEnd(28)} ${String(count).padStart(8)}`);
  const seconds = Math.round(totals.virtualMs / 1000);
  const header = `${totals.seeds} seeds, ${totals.events} events, ${seconds} virtual seconds`;
  return [header, ...lines].join('\n');
}
