const ISO_8601 = /^(\d{4}-\d\d-\d\d)(?:T(\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?)(Z|[+-]\d\d:?\d\d)?)?$/i;
/** A UTC offset can push a timestamp into the year 10000, which clients cannot parse in a response. */
const FOUR_DIGIT_YEARS_END_MS = Date.UTC(10_000, 0);

const DAY_MS = 86_400_000;
const TWO_DIGITS = Array.from({ length: 60 }, (_, value) => String(value).padStart(2, '0'));

/** `toISOString` takes microseconds, and the objects of a listing tend to share their day. */
let cachedDay = NaN;
let cachedDayText = '';

/** Formats milliseconds since 1970 as in S3's XML documents: 2026-12-31T23:59:59.000Z. */
export function formatIsoDate(ms: number): string {
  const wholeMs = Math.trunc(ms);
  const day = Math.floor(wholeMs / DAY_MS);
  if (day !== cachedDay) {
    cachedDayText = new Date(ms).toISOString().slice(0, -'00:00:00.000Z'.length);
    cachedDay = day;
  }
  const time = wholeMs - day * DAY_MS;
  const formatField = (unitMs: number): string => TWO_DIGITS[Math.floor(time / unitMs) % 60] as string;
  const fraction = String(time % 1000).padStart(3, '0');
  return `${cachedDayText}${formatField(3_600_000)}:${formatField(60_000)}:${formatField(1000)}.${fraction}Z`;
}

/**
 * Parses an ISO 8601 timestamp into Unix milliseconds. The default time zone is UTC. Returns null for invalid input.
 * `Date.parse` alone is too lenient: it reads "1" as the year 2001 and February 31 as March 3.
 */
export function parseIsoDate(text: string): number | null {
  const [, day, time = '00:00', offset = 'Z'] = ISO_8601.exec(text) ?? [];
  const ms = Date.parse(`${day ?? ''}T${time}${offset}`);
  if (day === undefined || Number.isNaN(ms) || ms >= FOUR_DIGIT_YEARS_END_MS) return null;
  return formatIsoDate(Date.parse(day)).startsWith(day) ? ms : null;
}
