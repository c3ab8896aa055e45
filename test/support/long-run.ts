/** Selects the long form of every test: more seeds, more variants or more data. CI runs the short form. */
export const IS_LONG_RUN = process.env['LONG_RUN'] === '1';

/** Returns the size, count or list of variants for the selected form of a test. */
export function scaled<T>(short: T, long: T): T {
  return IS_LONG_RUN ? long : short;
}
