/** Translates MINIO_IDENTITY_OPENID_SETTING[_NAME] into OpenID Connect providers. */
import { hash } from 'node:crypto';
import { RECORD_NAME } from '../../../common/domain/identity/identity-names.ts';
import {
  isAllowedUrl,
  MAX_SESSION_SECONDS,
  MINIO_CALLBACK_PATH,
  type ConsoleConfig,
  type PolicySource,
  type ProviderConfig,
} from '../../../iam/oidc/provider-config.ts';
import type { ServerEnvironment } from './server-environment.ts';
import { rejectSetting } from './server-error.ts';

const PREFIX = 'MINIO_IDENTITY_OPENID_';
/** A name precedes any other that is its prefix. */
const SETTINGS = [
  ...['ENABLE', 'CONFIG_URL', 'CLIENT_ID', 'CLIENT_SECRET', 'ROLE_POLICY', 'CLAIM_NAME', 'CLAIM_PREFIX'],
  ...['CLAIM_USERINFO', 'DISPLAY_NAME', 'SCOPES', 'REDIRECT_URI_DYNAMIC', 'REDIRECT_URI', 'COMMENT'],
  'USER_READABLE_CLAIM',
];
/** MinIO ignores the first, and uses the other only in listings of access keys. */
const IGNORED_SETTINGS = ['JWKS_URL', 'USER_ID_CLAIM'];
/** In an enabled provider these stay unused, which rejects them. */
const VENDOR_SETTINGS = ['VENDOR', 'KEYCLOAK_REALM', 'KEYCLOAK_ADMIN_URL'];
const ALL_SETTINGS = [...SETTINGS, ...IGNORED_SETTINGS, ...VENDOR_SETTINGS];
const VARIABLE = new RegExp(`^${PREFIX}(?:${ALL_SETTINGS.join('|')})(_.+)?$`);
const DEFAULT_NAME = 'openid';
const MAX_NAME_LENGTH = 32;
const DEFAULT_CLAIM = 'policy';

/** The variables of one provider. */
class ProviderVariables {
  readonly environment: ServerEnvironment;
  readonly suffix: string;

  constructor(environment: ServerEnvironment, suffix: string) {
    this.environment = environment;
    this.suffix = suffix;
  }

  toName(setting: string): string {
    return PREFIX + setting + this.suffix;
  }

  take(setting: string): string | undefined {
    return this.environment.take(this.toName(setting));
  }

  takeRequired(setting: string): string {
    return this.take(setting) ?? rejectSetting(`${this.toName(setting)} is required`);
  }

  takeSwitch(setting: string, defaultValue = false): boolean {
    return this.environment.takeSwitch(this.toName(setting), defaultValue);
  }

  /** @param item - Matches each of the comma-separated values. */
  takeList(setting: string, item: RegExp): readonly string[] | undefined {
    const values = this.take(setting)
      ?.split(',')
      .map((value) => value.trim());
    if (values?.every((value) => item.test(value)) === false)
      rejectSetting(`invalid ${this.toName(setting)}: expected a comma-separated list of names`);
    return values;
  }
}

/** @throws DhtError DHT_ERR_SETTING_INVALID */
export function translateOpenId(
  environment: ServerEnvironment,
  hasConsole: boolean,
  warnings: string[],
): readonly ProviderConfig[] {
  const matches = Object.keys(environment.variables).map((name) => VARIABLE.exec(name));
  const suffixes = new Set(matches.flatMap((match) => (match === null ? [] : [match[1] ?? ''])));
  const providers = [...suffixes]
    .sort()
    .flatMap((suffix) => readProvider(new ProviderVariables(environment, suffix), hasConsole, warnings) ?? []);
  const hasDuplicates = (values: readonly unknown[]): boolean => new Set(values).size < values.length;
  const ownSetting = environment.findSetting('DHT_OIDC_PROVIDERS_FILE');
  if (providers.length > 0 && ownSetting !== undefined)
    rejectSetting(`set either ${PREFIX}* or ${ownSetting}, not both`);
  if (hasDuplicates(providers.map(({ name }) => name)))
    rejectSetting(`the names of the providers in ${PREFIX}* must differ in more than case and punctuation`);
  if (hasDuplicates(providers.flatMap(({ audiences }) => audiences)))
    rejectSetting(`two providers have the same ${PREFIX}CLIENT_ID`);
  if (providers.filter(({ policySource }) => policySource?.kind === 'claim').length > 1)
    rejectSetting(`all providers but one need a ${PREFIX}ROLE_POLICY`);
  return providers;
}

function readProvider(variables: ProviderVariables, hasConsole: boolean, warnings: string[]): ProviderConfig | null {
  const isSet = (setting: string): boolean => variables.take(setting) !== undefined;
  const name =
    variables.suffix
      .toLowerCase()
      .match(/[a-z\d]+/g)
      ?.join('-')
      .slice(0, MAX_NAME_LENGTH) ?? DEFAULT_NAME;
  const isEnabled = variables.takeSwitch('ENABLE', ['CONFIG_URL', 'CLIENT_ID', 'CLIENT_SECRET'].some(isSet));
  for (const setting of isEnabled ? SETTINGS : ALL_SETTINGS) variables.take(setting);
  if (!isEnabled) {
    warnings.push(`the provider of ${variables.toName('*')} is disabled`);
    return null;
  }
  warnings.push(...IGNORED_SETTINGS.filter(isSet).map((setting) => `${variables.toName(setting)} has no effect`));
  const discoveryUrl = variables.takeRequired('CONFIG_URL');
  if (!isAllowedUrl(discoveryUrl, { allowHttp: true }))
    rejectSetting(`invalid ${variables.toName('CONFIG_URL')}: expected an http or https URL without credentials`);
  if (!isAllowedUrl(discoveryUrl, { allowHttp: false }))
    warnings.push(`${variables.toName('CONFIG_URL')} is not an https URL, so anyone on the network can forge tokens`);
  const clientId = variables.takeRequired('CLIENT_ID');
  const displayNameClaim = variables.take('USER_READABLE_CLAIM');
  return {
    name,
    discoveryUrl,
    audiences: [clientId],
    allowHttp: new URL(discoveryUrl).protocol === 'http:',
    nameClaim: 'sub',
    ...(displayNameClaim !== undefined && { displayNameClaim }),
    policySource: readPolicySource(variables, clientId),
    ...(hasConsole && { console: readConsoleClient(variables, clientId) }),
  };
}

function readPolicySource(variables: ProviderVariables, clientId: string): PolicySource {
  const claim = variables.take('CLAIM_NAME') ?? DEFAULT_CLAIM;
  const policies = variables.takeList('ROLE_POLICY', RECORD_NAME);
  const usesUserInfo = variables.takeSwitch('CLAIM_USERINFO');
  if (policies === undefined)
    return { kind: 'claim', claim: (variables.take('CLAIM_PREFIX') ?? '') + claim, usesUserInfo };
  if (claim !== DEFAULT_CLAIM)
    rejectSetting(`set either ${variables.toName('ROLE_POLICY')} or ${variables.toName('CLAIM_NAME')}, not both`);
  // Clients have this ID in the role ARN that MinIO printed.
  return { kind: 'role', roleId: hash('sha1', clientId, 'base64url'), policies, usesUserInfo };
}

function readConsoleClient(variables: ProviderVariables, clientId: string): ConsoleConfig {
  const scopes = variables.takeList('SCOPES', /^[!#-[\]-~]+(?: [!#-[\]-~]+)*$/)?.flatMap((scope) => scope.split(' '));
  const clientSecret = variables.take('CLIENT_SECRET');
  return {
    url: variables.takeSwitch('REDIRECT_URI_DYNAMIC') ? null : readConsoleOrigin(variables),
    callbackPath: MINIO_CALLBACK_PATH,
    clientId,
    ...(clientSecret !== undefined && { clientSecret }),
    label: variables.take('DISPLAY_NAME'),
    scopes: scopes === undefined ? null : [...new Set(['openid', ...scopes])],
    sessionSeconds: MAX_SESSION_SECONDS,
  };
}

/** Returns null if no variable names it. */
function readConsoleOrigin(variables: ProviderVariables): string | null {
  const [name, path] =
    variables.take('REDIRECT_URI') === undefined
      ? ['MINIO_BROWSER_REDIRECT_URL', '/']
      : [variables.toName('REDIRECT_URI'), MINIO_CALLBACK_PATH];
  const text = variables.environment.take(name);
  if (text === undefined) return null;
  const url = /^https?:/.test(text) ? URL.parse(text) : null;
  if (url !== null && url.href === url.origin + path) return url.origin;
  return rejectSetting(
    `invalid ${name}: expected http(s)://HOST[:PORT]${path}. Single sign-on does not work under a subpath`,
  );
}
