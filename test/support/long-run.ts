/**
 * Selects the long form of a test: more seeds, more variants or more data. A file that uses it must be part of a suite
 * in scripts/release.ts that sets LONG_RUN.
 */
export const IS_LONG_RUN = process.env['LONG_RUN'] === '1';
