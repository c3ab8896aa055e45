/** The CLI and the import refuse dht servers that are too old for them. */
import * as z from 'zod';

const oldDocumentSchema = z.object({
  info: z.object({ title: z.string().regex(/^dht\b/), version: z.string().regex(/^0\.[1-6]\.\d+$/) }),
});

/**
 * @param openApiDocument - The body of a server's /v1/openapi.json.
 * @returns The refusal of the server, or null unless the body is from an unsupported release of dht.
 */
export function describeOldRelease(url: string, openApiDocument: Buffer): string | null {
  try {
    const { version } = oldDocumentSchema.parse(JSON.parse(openApiDocument.toString())).info;
    return (
      `${url} runs dht ${version}, but this command needs 0.7.0 or later. Upgrade that cluster ` +
      `(see docs/operations/upgrade.md), or use the dht command of ${version}`
    );
  } catch {
    return null;
  }
}
