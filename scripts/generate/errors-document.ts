/** Generates docs/reference/errors.md from the error catalog. */
import { ERRORS, type ErrorCatalogEntry } from '../../src/common/domain/errors/error-catalog.ts';

export function renderErrorsDocument(): string {
  const entries: [string, ErrorCatalogEntry][] = Object.entries(ERRORS);
  const rows = entries.map(
    ([code, { status, retryable, title, remedy }]) =>
      `| \`${code}\` | ${status}${retryable ? ', retryable' : ''} | ${title}. ${remedy} |`,
  );
  return `# Errors

Generated from \`src/common/domain/errors/error-catalog.ts\` by \`npm run generate\`. Do not edit.

The \`/v1\` and admin APIs return errors as \`application/problem+json\` with \`type\`, \`title\`, \`status\`,
\`code\`, \`detail\`, \`retryable\` and \`requestId\` (also in the \`x-request-id\` header).

- A failed write also has \`outcome\`: \`not-applied\` if it did not take effect, or \`unknown\` if it may have.
- A failed precondition also has \`currentEtag\` and \`currentVersion\`, which are null if the object does not exist.
- A 503 response includes \`Retry-After\`.
- A malformed HTTP request returns \`DHT_ERR_REQUEST_INVALID\` with status 400, 408 (header timeout) or 431 (headers
  larger than 16 KiB).
- Codes with status 500 that concern peers or the data directory appear only in the log.

| Code | Status | Meaning and action |
|---|---|---|
${rows.join('\n')}
`;
}
