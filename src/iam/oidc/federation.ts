/** Maps the identities that providers vouch for to users, groups and policies. */
import { hash } from 'node:crypto';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { deniesService } from '../access/identity-policy.ts';
import type { User } from '../access/principal.ts';
import { formatFederatedName, isSameWebIdentity, toFederatedUserId, type WebIdentity } from '../access/web-identity.ts';
import type { Identities } from '../identity/identities.ts';
import { isBuiltInPolicy } from '../identity/policies.ts';
import type { FederatedParent, SessionParent, WebIdentityParent } from '../sts/session-token.ts';
import type { WebIdentityTrust } from '../sts/sessions.ts';
import { quote } from './jwt.ts';
import { OidcError } from './oidc-error.ts';
import { getIssuerSetting, type ProviderConfig } from './provider-config.ts';
import type { VerifiedIdentity } from './provider.ts';
import type { Providers } from './providers.ts';
import { isRevoked, type SsoSessions } from './sso-sessions.ts';

export interface FederationDeps {
  readonly providers: Providers;
  readonly identities: Identities;
  /** If absent, sign-ins are not recorded. */
  readonly ssoSessions?: SsoSessions;
}

/** Each group or policy is looked up for every request. */
export const MAX_MAPPED_GROUPS = 100;

export class Federation implements WebIdentityTrust {
  readonly providers: Providers;
  readonly #identities: Identities;
  readonly #ssoSessions: SsoSessions | undefined;

  constructor({ providers, identities, ssoSessions }: FederationDeps) {
    this.providers = providers;
    this.#identities = identities;
    this.#ssoSessions = ssoSessions;
  }

  hasProvider(name: string, kind: SessionParent['kind'], configHash?: string): boolean {
    const provider = this.providers.find(name);
    if (provider?.config.policySource !== undefined) return configHash === hashConfig(provider.config);
    if (configHash !== undefined) return false;
    return provider !== undefined && (kind !== 'federated' || provider.config.groupsClaim !== undefined);
  }

  async isRevoked(parent: FederatedParent): Promise<boolean> {
    return isRevoked(parent, (await this.#ssoSessions?.getCached(parent)) ?? null);
  }

  async isTrusted({ name }: Pick<User, 'name'>, identity: WebIdentity): Promise<boolean> {
    const user = await this.#identities.findUserRecord(name);
    return user?.webIdentities?.some((trusted) => isSameWebIdentity(trusted, identity)) === true;
  }

  /** @throws OidcError unless the user trusts the identity. The message does not reveal whether the user exists. */
  async mapToUser({ provider, subject, details }: VerifiedIdentity, user: string): Promise<WebIdentityParent> {
    const parent = { kind: 'web-identity', provider, subject, user, claims: details.claims } as const;
    if (await this.isTrusted({ name: user }, parent)) return parent;
    throw new OidcError(
      'denied',
      `No user ${quote(user)} trusts the subject ${quote(subject)} of provider "${provider}". See "dht user trust".`,
    );
  }

  /**
   * Signs a federated user in. Their access keys follow the result, even if that is a denial.
   *
   * @param needsRecord - See `SignIn`.
   * @throws OidcError unless the identity has groups or policies in this cluster, and its token has not been revoked.
   */
  async mapToPermissions(identity: VerifiedIdentity, { needsRecord = false } = {}): Promise<FederatedParent> {
    const config = this.providers.find(identity.provider)?.config;
    const { issuedMs, ...details } = identity.details;
    const issuer = { setting: config ? getIssuerSetting(config) : '', name: identity.issuer };
    const signIn = { issuer, issuedMs, needsRecord };
    const mapping = config?.policySource ? this.#mapToPolicies(identity, config) : this.#mapToGroups(identity);
    const mapped = await mapping.catch(async (error: unknown) => {
      if (error instanceof OidcError) await this.#ssoSessions?.recordDenial(identity, issuedMs);
      throw error;
    });
    const parent = { ...mapped, ...details };
    const result = await this.#ssoSessions?.recordSignIn(parent, signIn);
    if (result?.isRecorded === true)
      await this.#identities
        .saveDisplayName(toFederatedUserId(parent), formatFederatedName(parent))
        .catch(ignoreOutage);
    return result?.parent ?? parent;
  }

  /** A claim may name policies that do not exist, because it often lists groups. All of a role's must exist. */
  async #mapToPolicies(identity: VerifiedIdentity, config: ProviderConfig): Promise<FederatedParent> {
    const { provider, subject, details } = identity;
    const { name, policies: asserted = [] } = identity.readProfile();
    const store = this.#identities.policies;
    const stored = new Set(await store.listNames());
    const resolve = async (policy: string): Promise<string> => {
      const found = await store.resolveMinioName(trimGroupPath(policy), stored);
      return stored.has(found) ? found : policy;
    };
    const resolved = new Set(await Promise.all([...new Set(asserted)].map(resolve)));
    const { names = [], missing = [] } = Object.groupBy(resolved, (policy) =>
      stored.has(policy) || isBuiltInPolicy(policy) ? 'names' : 'missing',
    );
    const owner = `${quote(details.displayName ?? name)} of provider "${provider}"`;
    if (missing.length > 0 && config.policySource?.kind === 'role')
      throw new OidcError('denied', `The role of provider "${provider}" has missing policies: ${quote(missing)}.`);
    if (names.length === 0)
      throw new OidcError('denied', `The policy claim of ${owner} names no policy that exists: ${quote(asserted)}.`);
    if (names.length > MAX_MAPPED_GROUPS)
      throw new OidcError('denied', `${owner} has too many policies (limit ${MAX_MAPPED_GROUPS}).`);
    // MinIO's console signs in through STS, so the Deny covers both.
    if (deniesService((await store.resolve(names)).policy, 'sts'))
      throw new OidcError('denied', `A policy of ${owner} denies STS.`);
    const policies = { names, configHash: hashConfig(config) };
    return { kind: 'federated', provider, subject, name, groups: [], policies };
  }

  /** Keeps only the groups that exist here, because a provider may list thousands. */
  async #mapToGroups({ provider, subject, details, readProfile }: VerifiedIdentity): Promise<FederatedParent> {
    const { name, groups: asserted } = readProfile();
    const existing = new Set(asserted.length === 0 ? [] : await this.#identities.groups.listNames());
    const groups = [...new Set(asserted)].filter((group) => existing.has(group));
    const owner = `${quote(details.displayName ?? name)} of provider "${provider}"`;
    if (asserted.length === 0)
      throw new OidcError('denied', `${owner} has no groups. Check the provider's groupsClaim and scopes.`);
    if (groups.length === 0)
      throw new OidcError('denied', `None of the groups of ${owner} exists in this cluster: ${quote(asserted)}.`);
    if (groups.length > MAX_MAPPED_GROUPS)
      throw new OidcError('denied', `${owner} is in too many of this cluster's groups (limit ${MAX_MAPPED_GROUPS}).`);
    if (!(await this.#identities.groups.hasEnabled(groups)))
      throw new OidcError('denied', `The groups of ${owner} are disabled in this cluster: ${quote(groups)}.`);
    return { kind: 'federated', provider, subject, name, groups };
  }
}

function ignoreOutage(error: unknown): void {
  if (!(error instanceof DhtError)) throw error;
}

/**
 * Keycloak can send a group as the path "/NAME". MinIO joins it to the directory of its stored policies, and so finds
 * the policy NAME unless that is built in. Skipping it would lose its Deny.
 */
function trimGroupPath(asserted: string): string {
  return /^\/*([^/]+)\/*$/.exec(asserted)?.[1] ?? asserted;
}

/** Covers the settings that decide who gets which policies, so that changing one ends the provider's sessions. */
function hashConfig({ discoveryUrl, audiences, policySource }: ProviderConfig): string {
  return hash('sha256', JSON.stringify([discoveryUrl, audiences, policySource]), 'base64url');
}
