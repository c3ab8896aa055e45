/**
 * HTTP dates. Parses exactly the three formats that a recipient must accept: IMF-fixdate, RFC 850 and asctime. A
 * lenient parser would apply a conditional header whose date is malformed. Source: [RFC 9110] "Date/Time Formats".
 */
const MONTHS = 'Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec';
const TIME = '(?<hour>\\d\\d):(?<minute>\\d\\d):(?<second>\\d\\d)';
const MONTH = `(?<month>${MONTHS.replaceAll(' ', '|')})`;
const FORMATS = [
  new RegExp(`^(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun), (?<day>\\d\\d) ${MONTH} (?<year>\\d{4}) ${TIME} GMT$`),
  new RegExp(`^(?:Mon|Tues|Wednes|Thurs|Fri|Satur|Sun)day, (?<day>\\d\\d)-${MONTH}-(?<year>\\d\\d) ${TIME} GMT$`),
  new RegExp(`^(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun) ${MONTH} (?<day>[ \\d]\\d) ${TIME} (?<year>\\d{4})$`),
];
/** Two-digit years below this are in the 2000s. */
const TWO_DIGIT_YEAR_PIVOT = 69;

const DAY_MS = 86_400_000;
const TWO_DIGITS = Array.from({ length: 60 }, (_, number) => String(number).padStart(2, '0'));
/** Caches the date part, because `toUTCString` costs as much as all other response headers combined. */
let lastDay = { epochDay: NaN, text: '' };

/** Formats Unix milliseconds as an IMF-fixdate. */
export function formatHttpDate(ms: number): string {
  const epochDay = Math.floor(ms / DAY_MS);
  if (epochDay !== lastDay.epochDay)
    lastDay = { epochDay, text: new Date(ms).toUTCString().slice(0, -'00:00:00 GMT'.length) };
  const seconds = Math.floor((ms - epochDay * DAY_MS) / 1000);
  const formatField = (unitSeconds: number): string => TWO_DIGITS[Math.floor(seconds / unitSeconds) % 60] ?? '';
  return `${lastDay.text}${formatField(3600)}:${formatField(60)}:${formatField(1)} GMT`;
}

/** Corrects what some S3 clients send for an IMF-fixdate: a day of one digit, and other names for GMT. */
export function normalizeHttpDate(text: string): string {
  return text.replace(/, (?=\d )/, ', 0').replace(/ (?:[+-]0000|UTC)$/, ' GMT');
}

/** Returns Unix milliseconds, or null if the text is not an HTTP date. */
export function parseHttpDate(text: string): number | null {
  for (const format of FORMATS) {
    const groups = format.exec(text)?.groups;
    if (groups === undefined) continue;
    const { year = '', month = '', day = '', hour = '', minute = '', second = '' } = groups;
    const century = year.length === 4 ? 0 : Number(year) < TWO_DIGIT_YEAR_PIVOT ? 2000 : 1900;
    const ms = Date.UTC(
      century + Number(year),
      MONTHS.indexOf(month) / 4,
      Number(day),
      Number(hour),
      Number(minute),
      Number(second),
    );
    return Number.isNaN(ms) ? null : ms;
  }
  return null;
}
