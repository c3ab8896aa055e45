/** Maps the identities that providers vouch for to users and groups. */
import type { User } from '../access/principal.ts';
import { isSameWebIdentity, type WebIdentity } from '../access/web-identity.ts';
import type { Identities } from '../identity/identities.ts';
import type { FederatedParent, SessionParent, WebIdentityParent } from '../sts/session-token.ts';
import type { WebIdentityTrust } from '../sts/sessions.ts';
import { quote } from './jwt.ts';
import { OidcError } from './oidc-error.ts';
import type { VerifiedIdentity } from './provider.ts';
import type { Providers } from './providers.ts';

export interface FederationDeps {
  readonly providers: Providers;
  readonly identities: Identities;
}

/** Each group is looked up for every request. */
export const MAX_MAPPED_GROUPS = 100;

export class Federation implements WebIdentityTrust {
  readonly providers: Providers;
  readonly #identities: Identities;

  constructor({ providers, identities }: FederationDeps) {
    this.providers = providers;
    this.#identities = identities;
  }

  hasProvider(name: string, kind: SessionParent['kind']): boolean {
    const provider = this.providers.find(name);
    return provider !== undefined && (kind !== 'federated' || provider.config.groupsClaim !== undefined);
  }

  async isTrusted({ name }: Pick<User, 'name'>, identity: WebIdentity): Promise<boolean> {
    const user = await this.#identities.findUserRecord(name);
    return user?.webIdentities?.some((trusted) => isSameWebIdentity(trusted, identity)) === true;
  }

  /** @throws OidcError unless the user trusts the identity. The message does not reveal whether the user exists. */
  async mapToUser({ provider, subject }: VerifiedIdentity, user: string): Promise<WebIdentityParent> {
    const parent = { kind: 'web-identity', provider, subject, user } as const;
    if (await this.isTrusted({ name: user }, parent)) return parent;
    throw new OidcError(
      'denied',
      `No user ${quote(user)} trusts the subject ${quote(subject)} of provider "${provider}". See "dht user trust".`,
    );
  }

  /**
   * Keeps only the groups that exist here, because a provider may list thousands.
   *
   * @throws OidcError if none exists, none is enabled, or too many exist.
   */
  async mapToGroups({ provider, subject, readProfile }: VerifiedIdentity): Promise<FederatedParent> {
    const { name, groups: asserted } = readProfile();
    const existing = new Set(asserted.length === 0 ? [] : await this.#identities.groups.listNames());
    const groups = [...new Set(asserted)].filter((group) => existing.has(group));
    const owner = `${quote(name)} of provider "${provider}"`;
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
