/**
 * The format of --oidc-providers-file.
 *
 * @see docs/guides/single-sign-on.md
 */
import * as z from 'zod';
import { parseJsonSetting } from '../../common/domain/settings/json-setting.ts';
import { isLoopback } from '../../common/domain/cluster/node-address.ts';
import { PROVIDER_NAME } from '../../common/domain/identity/identity-names.ts';

const MAX_PROVIDERS = 20;
export const MAX_SESSION_SECONDS = 12 * 3600;
export const DEFAULT_SCOPES = ['openid', 'profile', 'email'];
/** The path of the redirect URI that is registered for MinIO's console. */
export const MINIO_CALLBACK_PATH = '/oauth_callback';

const text = z.string().min(1).max(1024);
const origin = text.refine(
  (url) => /^https?:/.test(url) && URL.parse(url)?.origin === url,
  'Expected an origin without a path, such as https://console.example.org',
);

const consoleSchema = z.strictObject({
  /** Where browsers reach the console. */
  url: origin,
  clientId: text,
  /** Omitted for a public client. */
  clientSecretFile: text.optional(),
  label: text.optional(),
  scopes: z
    .array(z.string().regex(/^[!#-[\]-~]+$/, 'Expected one scope'))
    .refine((scopes) => scopes.includes('openid'), 'Must include "openid"')
    .default(DEFAULT_SCOPES),
  sessionSeconds: z.int().min(60).max(MAX_SESSION_SECONDS).default(MAX_SESSION_SECONDS),
});

const providerFields = z.strictObject({
  name: z.string().regex(PROVIDER_NAME, 'Expected up to 32 lowercase letters, digits or hyphens'),
  /** Defaults to the issuer of the token in `tokenFile`, because it differs between Kubernetes clusters. */
  issuer: text.optional(),
  /** For AssumeRoleWithWebIdentity. */
  audiences: z.array(text).max(100).default([]),
  /** Replaces the `jwks_uri` of the discovery document. */
  jwksUrl: text.optional(),
  caFile: text.optional(),
  /** A bearer token for the discovery document and the signing keys. */
  tokenFile: text.optional(),
  allowHttp: z.boolean().default(false),
  nameClaim: text.default('sub'),
  /** Only names the user in the console, logs and listings. */
  displayNameClaim: text.optional(),
  /** If omitted, the provider cannot assert group memberships. */
  groupsClaim: text.optional(),
  console: consoleSchema.optional(),
});

/** Gives a provider's users named policies instead of groups, as MinIO does. */
export type PolicySource = (
  | { readonly kind: 'claim'; readonly claim: string }
  | { readonly kind: 'role'; readonly roleId: string; readonly policies: readonly string[] }
) & {
  /** Whether the UserInfo endpoint must confirm a token, and supplies the claims that it lacks. */
  readonly usesUserInfo: boolean;
};

/** The additions to the file format are for the variables of `dht server`. */
export interface ProviderConfig extends Omit<z.infer<typeof providerFields>, 'console'> {
  /** The URL of the discovery document, which then determines the issuer. */
  readonly discoveryUrl?: string;
  readonly policySource?: PolicySource;
  readonly console?: ConsoleConfig | undefined;
}

export interface ConsoleConfig extends Omit<z.infer<typeof consoleSchema>, 'url' | 'scopes'> {
  /** Null for the origin at which a sign-in starts. The provider accepts only redirect URIs that are registered. */
  readonly url: string | null;
  readonly callbackPath?: string;
  readonly clientSecret?: string;
  /** Null for all that the provider supports. */
  readonly scopes: readonly string[] | null;
}

const providersSchema = z
  .array(
    providerFields.superRefine((provider, context) => {
      const message = findInconsistency(provider);
      if (message !== null) context.addIssue({ code: 'custom', message });
    }),
  )
  .max(MAX_PROVIDERS)
  .refine((providers) => areDistinct(providers.map(({ name }) => name)), 'Two providers have the same name')
  .refine((providers) => areDistinct(providers.flatMap(({ issuer }) => issuer ?? [])), 'Two providers have one issuer');

/** @throws DhtError DHT_ERR_SETTING_INVALID */
export function parseProviders(json: string): readonly ProviderConfig[] {
  return parseJsonSetting('--oidc-providers-file', providersSchema, json);
}

/** Returns the setting that determines the provider's issuer. */
export function getIssuerSetting({ issuer, discoveryUrl, jwksUrl }: ProviderConfig): string {
  return issuer ?? discoveryUrl ?? jwksUrl ?? '';
}

/** Anyone who can alter a provider's responses can forge its tokens, so plain HTTP needs loopback or an opt-in. */
export function isAllowedUrl(text: string, { allowHttp }: Pick<ProviderConfig, 'allowHttp'>): boolean {
  const url = URL.parse(text);
  if (url === null || url.username !== '' || url.password !== '') return false;
  const isLocal = isLoopback(url.hostname.replace(/^\[|\]$/g, ''));
  return url.protocol === 'https:' || (url.protocol === 'http:' && (allowHttp || isLocal));
}

function findInconsistency(provider: ProviderConfig): string | null {
  const { issuer, jwksUrl, tokenFile, audiences, groupsClaim, console: client } = provider;
  if (issuer === undefined && (tokenFile === undefined || jwksUrl === undefined || client !== undefined))
    return 'Specify issuer; it may be omitted only with tokenFile and jwksUrl, and without console';
  const isIssuerFetched = jwksUrl === undefined || client !== undefined;
  if ([jwksUrl, isIssuerFetched ? issuer : undefined].some((url) => url !== undefined && !isAllowedUrl(url, provider)))
    return 'issuer and jwksUrl must be https URLs without credentials; set allowHttp to permit http';
  if (audiences.length === 0 && client === undefined) return 'Specify audiences, console or both';
  return client !== undefined && groupsClaim === undefined ? 'console requires groupsClaim' : null;
}

function areDistinct(values: readonly string[]): boolean {
  return new Set(values).size === values.length;
}
