/**
 * Dates in headers, in the three forms that a recipient has to accept: of today, of RFC 850 and of C's asctime.
 * Anything else is no date: a parser that guesses would make conditions of typing errors. Source: [RFC 9110] "Date/Time
 * Formats".
 */
const MONTHS = 'Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec';
const TIME = '(?<hour>\\d\\d):(?<minute>\\d\\d):(?<second>\\d\\d)';
const MONTH = `(?<month>${MONTHS.replaceAll(' ', '|')})`;
const FORMS = [
  new RegExp(`^(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun), (?<day>\\d\\d) ${MONTH} (?<year>\\d{4}) ${TIME} GMT$`),
  new RegExp(`^(?:Mon|Tues|Wednes|Thurs|Fri|Satur|Sun)day, (?<day>\\d\\d)-${MONTH}-(?<year>\\d\\d) ${TIME} GMT$`),
  new RegExp(`^(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun) ${MONTH} (?<day>[ \\d]\\d) ${TIME} (?<year>\\d{4})$`),
];
/** Two digits up to this are of this century: the form is extinct, and no object is older. */
const CENTURY_TURN = 69;

const DAY_MS = 86_400_000;
const TWO_DIGITS = Array.from({ length: 60 }, (_, number) => String(number).padStart(2, '0'));
/** The day that was written last, up to its time: `toUTCString` takes as long as all other headers of an answer. */
let lastDay = { number: NaN, text: '' };

/** The form of today, for milliseconds since 1970. */
export function httpDate(ms: number): string {
  const number = Math.floor(ms / DAY_MS);
  if (number !== lastDay.number)
    lastDay = { number, text: new Date(ms).toUTCString().slice(0, -'00:00:00 GMT'.length) };
  const seconds = Math.floor((ms - number * DAY_MS) / 1000);
  const digits = (unitSeconds: number): string => TWO_DIGITS[Math.floor(seconds / unitSeconds) % 60] ?? '';
  return `${lastDay.text}${digits(3600)}:${digits(60)}:${digits(1)} GMT`;
}

/** Milliseconds since 1970; null when it is no date. */
export function parseHttpDate(text: string): number | null {
  for (const form of FORMS) {
    const found = form.exec(text)?.groups;
    if (found === undefined) continue;
    const { year = '', month = '', day = '', hour = '', minute = '', second = '' } = found;
    const century = year.length === 4 ? 0 : Number(year) < CENTURY_TURN ? 2000 : 1900;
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
