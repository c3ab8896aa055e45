/** The definition of a webhook, shared by the API, the settings and configuration files. */
import { X509Certificate } from 'node:crypto';
import * as z from 'zod';

/** As in MinIO, where the name is the suffix of an environment variable, or "_" without one. */
export const WEBHOOK_NAME = /^[\w-]{1,64}$/;
export const MAX_WEBHOOK_CA_BYTES = 32 * 1024;
export const DEFAULT_WEBHOOK_TIMEOUT_SECONDS = 120;
export const MAX_WEBHOOK_TIMEOUT_SECONDS = 600;

/** Matches the scheme, and the credentials up to their last "@". */
const URL_CREDENTIALS = /^(https?:\/\/)[^/?#]*@/;
/**
 * A "/" or "?" in a password ends the authority early, so "USER:2024/PASSWORD@HOST" is a valid URL of the host USER.
 * Matches an unlikely authority, followed by an "@" that is not in a query value. The Helm chart has the same rule.
 */
const UNENCODED_CREDENTIALS = /^https?:\/\/(?:[^/?]*@[^/?.]*|[^/?.]*:\d+|[^/?]*:)(?:\/[^?]*|(?:\/[^?]*)?\?[^=]*)@/;
const UNAMBIGUOUS_HOST = /^https?:\/\/(?:[^/?]*@)?(?:localhost[:/]|\[)/;
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;

const urlSchema = z
  .string()
  .max(2048)
  .refine(
    (text) => /^https?:\/\/[^/?#\\\s]+(?:[/?][^#\s]*)?$/.test(text) && URL.canParse(text),
    'Expected an https:// or http:// URL without a fragment, in which any user name and password are percent-encoded',
  );

export const WEBHOOK_FIELDS = {
  endpoint: urlSchema
    .refine(
      (text) => !UNENCODED_CREDENTIALS.test(text) || UNAMBIGUOUS_HOST.test(text),
      'Ambiguous URL: percent-encode "/" and "?" in a password (%2F, %3F), or "@" in the path or query (%40)',
    )
    .describe('A user name and password in the URL are sent with Basic authentication, and are never returned.'),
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
  timeoutSeconds: z
    .int()
    .min(1)
    .max(MAX_WEBHOOK_TIMEOUT_SECONDS)
    .optional()
    .describe(`How long to wait for a response. The default is ${DEFAULT_WEBHOOK_TIMEOUT_SECONDS}.`),
};

export const webhookDefinitionSchema = z
  .strictObject({
    name: z.string().regex(WEBHOOK_NAME, 'Expected 1 to 64 letters, digits, hyphens or underscores'),
    ...WEBHOOK_FIELDS,
  })
  .refine(({ endpoint, ca }) => ca === null || endpoint.startsWith('https:'), 'A CA requires an https:// endpoint')
  .refine(
    ({ endpoint, authToken }) => authToken === null || !URL_CREDENTIALS.test(endpoint),
    'Use either credentials in the URL or a token, because both set the Authorization header',
  )
  .overwrite(moveCredentialsToToken)
  .refine(({ authToken }) => WEBHOOK_FIELDS.authToken.safeParse(authToken).success, 'The credentials are invalid');

/** Also accepts the ambiguous URLs that earlier releases have stored and exported. */
export const storedWebhookSchema = webhookDefinitionSchema.safeExtend({ endpoint: urlSchema });

/** Includes the token in plaintext. All property names are part of the configuration file format. */
export type WebhookDefinition = Readonly<z.infer<typeof webhookDefinitionSchema>>;

/** The endpoint is stored in plaintext and listed, whereas the token is encrypted and never shown. */
function moveCredentialsToToken<T extends { endpoint: string; authToken: string | null }>(webhook: T): T {
  const url = URL_CREDENTIALS.test(webhook.endpoint) ? URL.parse(webhook.endpoint) : null;
  if (url === null) return webhook;
  const credentials = btoa(
    `${url.username}:${url.password}`.replace(/%([\da-f]{2})/gi, (_, hex: string) =>
      String.fromCharCode(parseInt(hex, 16)),
    ),
  );
  return { ...webhook, endpoint: webhook.endpoint.replace(URL_CREDENTIALS, '$1'), authToken: `Basic ${credentials}` };
}

export function isCertificateBundle(text: string): boolean {
  try {
    const certificates = (text.match(CERTIFICATE) ?? []).map((pem) => new X509Certificate(pem));
    return certificates.length > 0 && !text.includes('PRIVATE KEY');
  } catch {
    return false;
  }
}
