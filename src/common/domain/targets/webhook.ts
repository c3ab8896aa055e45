/** The definition of a webhook, shared by the API, the settings and configuration files. */
import { X509Certificate } from 'node:crypto';
import * as z from 'zod';

/** As in MinIO, where the name is the suffix of an environment variable, or "_" without one. */
export const WEBHOOK_NAME = /^[\w-]{1,64}$/;
export const MAX_WEBHOOK_CA_BYTES = 32 * 1024;

const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;

export const WEBHOOK_FIELDS = {
  // A user name and password in the URL would be stored and listed in plaintext.
  endpoint: z
    .string()
    .max(2048)
    .refine(
      (text) => /^https?:\/\/[^/?#@\\\s]+(?:[/?][^#\s]*)?$/.test(text) && URL.canParse(text),
      'Expected an https:// or http:// URL without credentials or a fragment',
    ),
  authToken: z
    .string()
    .regex(/^[!-~](?:[ -~]{0,4094}[!-~])?$/, 'Expected up to 4096 printable ASCII characters')
    .nullable()
    .default(null)
    .describe('Sent as a bearer token or, if it contains a space, as the whole Authorization header.'),
  ca: z
    .string()
    .max(MAX_WEBHOOK_CA_BYTES)
    .refine(isCertificateBundle, 'Expected PEM certificates and no private key')
    .nullable()
    .default(null)
    .describe('PEM certificates to trust instead of the default authorities.'),
};

export const webhookDefinitionSchema = z
  .strictObject({
    name: z.string().regex(WEBHOOK_NAME, 'Expected 1 to 64 letters, digits, hyphens or underscores'),
    ...WEBHOOK_FIELDS,
  })
  .refine(({ endpoint, ca }) => ca === null || endpoint.startsWith('https:'), 'A CA requires an https:// endpoint');

/** Includes the token in plaintext. All property names are part of the configuration file format. */
export type WebhookDefinition = Readonly<z.infer<typeof webhookDefinitionSchema>>;

export function isCertificateBundle(text: string): boolean {
  try {
    const certificates = (text.match(CERTIFICATE) ?? []).map((pem) => new X509Certificate(pem));
    return certificates.length > 0 && !text.includes('PRIVATE KEY');
  } catch {
    return false;
  }
}
