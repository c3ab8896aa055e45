/**
 * Makes a copy of the built program in which a day lasts seconds, by rewriting its constants. A faster clock would
 * also shorten the timeouts, which real disks and processes could not meet.
 *
 * Periods are found by name, so a new one needs no change here: any `NAME_MS` or `nameMs` of the storage stack that is
 * a constant of at least a minute.
 */
import { cpSync, globSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';

/** Unscaled, the log's sawtooth and the filling caches would be larger than the live data, and hide its trend. */
export const SIZE_DIVISOR = 256;
/** Jobs that ran more often, such as scans and anti-entropy, would take most of a small machine. */
export const JOB_INTERVAL_DAYS = 5;

const UNITS = { MINUTE_MS: 60_000, HOUR_MS: 3_600_000, DAY_MS: 86_400_000 };
const STORAGE_STACK = /^src\/(storage|kv|model|node|documents|common\/(domain|pacing))\//;
/** The workload stands for requests all day, so the drives must not spin down between its bursts. */
const STANDBY = /standby/;
/** Limits on a request, a connection or a clock error. Those still run in real time. */
const REAL_TIME =
  /timeout|deadline|skew|jump|ahead|^(max_)?idle_?ms|^(confirmation|staging)_ttl|^(minute|hour|day)_ms/i;

const JOB_INTERVAL = /interval|pass_?duration/i;

/** A delay or a retention must still outlast a request, so it takes at least a day. */
const scalePeriod = (ms: number, dayMs: number, minDays = 1): number => dayMs * Math.max(minDays, ms / UNITS.DAY_MS);
const scaleSize = (bytes: number): number => bytes / SIZE_DIVISOR;

/** The constants that the general rule does not cover. */
export const RULES: Readonly<Record<string, (value: number, dayMs: number) => number>> = {
  DIRECTORY_PERIOD_MS: (ms, dayMs) => scalePeriod(ms, dayMs, 0),
  // These are shorter than a minute, but would delay garbage collection by weeks.
  BODY_LINGER_MS: scalePeriod,
  IDLE_LEASE_MS: scalePeriod,
  WRITER_DELAY_MS: scalePeriod,
  ageMinMs: scalePeriod,
  settleMs: scalePeriod,
  DIRECTORY_REMOVAL_DELAY_MS: scalePeriod,
  // Must not exceed the retention of the parts that it renews.
  RENEWAL_INTERVAL_MS: (ms, dayMs) => scalePeriod(ms, dayMs, 0.5),
  segmentBytes: scaleSize,
  checkpointBytes: scaleSize,
  recordCacheBytes: scaleSize,
  bodyCacheBytes: scaleSize,
  ballastBytes: scaleSize,
  MIN_PART_BYTES: scaleSize,
};

// The bundler appends digits to names that collide, and puts a comment with its path before each source file.
const FACTOR = String.raw`(?:\d[\d.e]*|(?:MINUTE|HOUR|DAY)_MS\d*)`;
const CONSTANT = new RegExp(String.raw`\b(([A-Za-z_]+)\d*(?: =|:) )(${FACTOR}(?: \*\*? ${FACTOR})*)(?=[,;\n]| })`, 'g');
const SOURCE_COMMENT = /^(?=\/\/ \S+\.[cm]?[jt]s$)/m;

export interface ScaledConstant {
  readonly file: string;
  readonly name: string;
  readonly from: number;
  readonly to: number;
}

/**
 * Writes the scaled copy of a built checkout to the directory `target`.
 *
 * @param dayMs - Real milliseconds per day.
 */
export function createScaledBuild(checkout: string, target: string, dayMs: number): ScaledConstant[] {
  for (const name of ['bin', 'dist', 'package.json'])
    cpSync(path.join(checkout, name), path.join(target, name), { recursive: true });
  symlinkSync(path.resolve(checkout, 'node_modules'), path.join(target, 'node_modules'));
  return globSync(path.join(target, 'dist/app/*.js')).flatMap((file) => {
    const { text, constants } = scaleBundle(readFileSync(file, 'utf8'), dayMs);
    writeFileSync(file, text);
    return constants;
  });
}

/** Rewrites one file of the bundle. */
export function scaleBundle(bundle: string, dayMs: number): { text: string; constants: ScaledConstant[] } {
  const constants: ScaledConstant[] = [];
  const sources = bundle.split(SOURCE_COMMENT).map((source) => {
    const file = source.slice('// '.length, source.indexOf('\n'));
    if (!STORAGE_STACK.test(file) || STANDBY.test(file)) return source;
    return source.replace(CONSTANT, (whole, declaration: string, name: string, product: string) => {
      const from = evaluateProduct(product);
      const to = Math.min(from, scaleConstant(name, from, dayMs));
      if (to === from) return whole;
      constants.push({ file, name, from, to });
      return `${declaration}${to}`;
    });
  });
  const text = sources
    .join('')
    // The scan interval follows from the lifecycle day, whose setting cannot express fractions of a second.
    .replaceAll('dayMs / 4', `dayMs * ${JOB_INTERVAL_DAYS}`)
    .replace('lifecycleDay * 1e3', `lifecycleDay * ${dayMs}`)
    // Each checkpoint stores the tombstone watermarks, up to one per hash bucket. Unscaled, they would take years to
    // reach that limit and would outweigh the log. Buckets can safely share a watermark, as the keys in a bucket do.
    .replace(
      'watermarks.raise({ first: bucket, last: bucket }',
      `watermarks.raise({ first: bucket & -${SIZE_DIVISOR}, last: bucket | ${SIZE_DIVISOR - 1} }`,
    );
  return { text, constants };
}

function scaleConstant(name: string, value: number, dayMs: number): number {
  // Larger values stand for "never".
  const isPeriod = /(_MS|Ms)$/.test(name) && value >= UNITS.MINUTE_MS && value <= 366 * UNITS.DAY_MS;
  const minDays = JOB_INTERVAL.test(name) ? JOB_INTERVAL_DAYS : 1;
  return (
    RULES[name]?.(value, dayMs) ?? (isPeriod && !REAL_TIME.test(name) ? scalePeriod(value, dayMs, minDays) : value)
  );
}

function evaluateProduct(product: string): number {
  return product.split(' * ').reduce((result, factor) => {
    const unit = Object.entries(UNITS).find(([name]) => factor.startsWith(name));
    const [base = NaN, exponent = 1] = factor.split(' ** ').map(Number);
    return result * (unit?.[1] ?? base ** exponent);
  }, 1);
}
