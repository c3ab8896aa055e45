/**
 * Log lines that k6 scripts emit for the load test runner. Most record acknowledged writes, which the `verify` scenario
 * reads back. Fields are space-separated, so keys must not contain spaces.
 */
import { compareVersions } from './responses.ts';

/** Logged once the scenario has finished preloading objects. */
export const PREPARED_LINE = 'prepared';

/** `generation` is the sequence number of the write to this key, and determines its payload. */
export type AcknowledgedWrite = readonly [key: string, generation: number, version: string];

export function formatAckedLine(key: string, generation: number, version: string): string {
  return `acked ${key} ${generation} ${version}`;
}

export function formatRemovedLine(key: string): string {
  return `removed ${key}`;
}

/** Formats a request that got a 503 or no response. */
export function formatRejectedLine(operation: string, reason: string): string {
  return `rejected ${operation} ${reason.replace(/\s+/g, ' ')}`;
}

/** Counts rejected requests by operation, error code and outcome, or by transport error if there was no response. */
export class RejectionCounter {
  readonly #counts = new Map<string, number>();

  /** Counts a rejection line. Returns false for any other line. */
  consumeLine(line: string): boolean {
    const match = /^rejected (\S+) (.*)$/.exec(line);
    if (match === null) return false;
    const [, operation = '', reason = ''] = match;
    const code = /(?:"code":\s*"|<Code>)(\w+)/.exec(reason)?.[1];
    const outcome = /"outcome":\s*"([\w-]+)"/.exec(reason)?.[1];
    const kind = `${operation}: ${code ?? reason}${outcome === undefined ? '' : `, ${outcome}`}`;
    this.#counts.set(kind, (this.#counts.get(kind) ?? 0) + 1);
    return true;
  }

  /** Returns one summary line per kind, most frequent first. */
  formatSummary(): readonly string[] {
    return [...this.#counts]
      .sort(([, a], [, b]) => b - a)
      .map(([kind, count]) => `${String(count).padStart(6)} rejected  ${kind}`);
  }
}

/** Collects the newest acknowledged write of each key. Omits keys that may have been deleted. */
export class AcknowledgedWrites {
  readonly #newest = new Map<string, AcknowledgedWrite>();
  readonly #removed = new Set<string>();

  /** Consumes a write, delete or setup line. Returns false for any other line. */
  consumeLine(line: string): boolean {
    if (line === PREPARED_LINE || line === '') return true;
    const [kind, key = '', generation = '', version = ''] = line.split(' ');
    if (kind === 'removed') {
      this.#removed.add(key);
      return true;
    }
    if (kind !== 'acked' || version === '') return false;
    const existing = this.#newest.get(key);
    if (existing === undefined || compareVersions(version, existing[2]) > 0)
      this.#newest.set(key, [key, Number(generation), version]);
    return true;
  }

  listNewest(): readonly AcknowledgedWrite[] {
    return [...this.#newest.values()].filter(([key]) => !this.#removed.has(key));
  }
}
