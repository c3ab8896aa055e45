/**
 * The single sign-on part of session-run.ts. A federated user loses a group and is revoked, while a thief replays all
 * of the user's tokens and sessions to get new sessions and keys. The run fails if a key has the group, or anything
 * that derives from a revoked token works, five seconds later.
 */
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { User } from '../../../../src/iam/access/principal.ts';
import { Identities, type IdentitiesDeps } from '../../../../src/iam/identity/identities.ts';
import { FederatedKeys } from '../../../../src/iam/oidc/federated-keys.ts';
import { Federation } from '../../../../src/iam/oidc/federation.ts';
import { OidcError } from '../../../../src/iam/oidc/oidc-error.ts';
import { parseProviders } from '../../../../src/iam/oidc/provider-config.ts';
import { Providers, type ProvidersDeps } from '../../../../src/iam/oidc/providers.ts';
import { SsoSessions } from '../../../../src/iam/oidc/sso-sessions.ts';
import type { SessionCredentials } from '../../../../src/iam/sts/session-token.ts';
import { MIN_DURATION_SECONDS, SessionError, Sessions } from '../../../../src/iam/sts/sessions.ts';
import { SIM_METER } from '../sim-meter.ts';
import { pick, type SimRandom } from '../sim-random.ts';
import type { Simulation } from '../simulation.ts';
import { trustLocalClock } from '../trust-local-clock.ts';

/** Faulty designs, which the run must detect. */
export type FederatedBug = 'stateless-sign-in' | 'unordered-tokens';

export interface FederatedServices {
  readonly identities: Identities;
  readonly federation: Federation;
  readonly sessions: Sessions;
}

type Operation = (services: FederatedServices) => Promise<unknown>;

export interface FederatedHost {
  /** Runs the operation once, on any node. */
  attempt(operation: Operation): Promise<unknown>;
  retry(operation: Operation): Promise<void>;
  count(name: string): void;
  mayRead(user: User, bucket: string): boolean;
}

interface Token {
  readonly issuedMs: number;
  readonly groups: readonly string[];
  /** When its revocation was acknowledged, in virtual milliseconds. */
  revokedMs: number;
}

/** Each group allows the bucket of its name. */
export const FEDERATED_GROUPS = ['kept', 'lost'];
const PROPAGATION_MS = 5_000;
const PROVIDER = { name: 'corp', issuer: 'https://issuer.example', audiences: ['dht'], groupsClaim: 'groups' };
const USER = 'corp:bob';

export function createFederatedServices(deps: IdentitiesDeps, bug: string | undefined): FederatedServices {
  const common = { ...deps, meter: SIM_METER };
  const identities: Identities = new Identities({ ...deps, federatedOwners: () => keys });
  // Tokens are not verified here, so no provider is ever called.
  const providers = new Providers(common as unknown as ProvidersDeps);
  providers.configure(parseProviders(JSON.stringify([PROVIDER])));
  const ssoSessions = new SsoSessions({ ...deps, clusterTime: trustLocalClock(deps.clock) });
  const federation = new Federation({ providers, identities, ssoSessions });
  if (bug === 'stateless-sign-in') federation.isRevoked = () => Promise.resolve(false);
  if (bug === 'unordered-tokens') {
    const record = ssoSessions.recordSignIn.bind(ssoSessions);
    ssoSessions.recordSignIn = (parent, signIn) => record(parent, { ...signIn, issuedMs: undefined });
  }
  const findKey = (): Promise<null> => Promise.resolve(null);
  const sessions = new Sessions({ ...common, identities, findKey, trust: federation }, MIN_DURATION_SECONDS);
  const keys = new FederatedKeys({ ...common, providers, ssoSessions, sessions }, 3600);
  return { identities, federation, sessions };
}

export class FederatedWorkload {
  readonly #sim: Simulation;
  readonly #host: FederatedHost;
  readonly #random: SimRandom;
  readonly #tokens: Token[] = [];
  readonly #sessions: (SessionCredentials & { readonly source: Token })[] = [];
  readonly #keys: { readonly id: string; readonly source: Token }[] = [];
  /** When a sign-in without the group "lost" was acknowledged, unless a newer token has it. */
  #lostSinceMs = Infinity;

  constructor(sim: Simulation, host: FederatedHost) {
    this.#sim = sim;
    this.#host = host;
    this.#random = sim.random.fork('federated user');
  }

  /** The user signs in and creates a key, loses a group, and is revoked. */
  async runCycle(): Promise<void> {
    const { clock } = this.#sim;
    this.#lostSinceMs = Infinity;
    const token = await this.#createToken(FEDERATED_GROUPS);
    await this.#host.retry((services) => this.#signIn(services, token));
    await this.#host.retry((services) => this.#createKey(services, this.#sessions.at(-1)));
    const narrowToken = await this.#createToken(['kept']);
    await this.#host.retry((services) => this.#signIn(services, narrowToken));
    this.#lostSinceMs = clock.nowMs();
    await clock.sleep(2 * PROPAGATION_MS);
    await this.#host.retry(({ identities }) => identities.deleteFederatedKeys(USER));
    for (const it of this.#tokens) it.revokedMs = Math.min(it.revokedMs, clock.nowMs());
  }

  /** Does not wait for the responses, so that they race with the user's changes. */
  replay(): void {
    const [token, session, key] = [this.#pick(this.#tokens), this.#pick(this.#sessions), this.#pick(this.#keys)];
    if (token) void this.#host.attempt((services) => this.#signIn(services, token));
    void this.#host.attempt((services) => this.#createKey(services, session));
    if (key) void this.#host.attempt((services) => this.#useKey(services, key.id, key.source));
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items.length === 0 ? undefined : pick(this.#random, items);
  }

  /** Tokens are ordered only to the second. */
  async #createToken(groups: readonly string[]): Promise<Token> {
    await this.#sim.clock.sleep(1_100);
    const token = { issuedMs: Math.floor(this.#sim.clock.wallNow() / 1000) * 1000, groups, revokedMs: Infinity };
    this.#tokens.push(token);
    return token;
  }

  async #signIn({ federation, sessions }: FederatedServices, source: Token): Promise<void> {
    const { issuedMs, groups } = source;
    const identity = { provider: 'corp', subject: 'bob', issuer: PROVIDER.issuer, audience: 'dht', expiresMs: 0 };
    const profile = { readProfile: () => ({ name: 'bob', groups }), details: { claims: {}, issuedMs } };
    try {
      const parent = await federation.mapToPermissions({ ...identity, ...profile }, { needsRecord: true });
      const request = { parent, name: 'job', durationSeconds: null, policy: null, policyNames: [] };
      this.#sessions.push({ ...(await sessions.issue(request)), source });
    } catch (error) {
      if (!(error instanceof OidcError || error instanceof SessionError)) throw error;
      this.#host.count('token refused');
    }
  }

  async #createKey(services: FederatedServices, session?: SessionCredentials & { source: Token }): Promise<void> {
    if (session === undefined) return;
    const startMs = this.#sim.clock.nowMs();
    const found = await services.sessions.find(session.id, session.token);
    if (typeof found === 'string') return this.#host.count('federated session rejected');
    this.#checkRevocation('session', session.source, startMs);
    try {
      const request = { credential: null, expiresMs: null, selfServiceUser: found.user };
      this.#keys.push({ ...(await services.identities.createKey(USER, request)), source: session.source });
    } catch (error) {
      if (!(error instanceof DhtError && /FORBIDDEN|CONFLICT/.test(error.code))) throw error;
    }
  }

  async #useKey({ identities }: FederatedServices, id: string, source: Token): Promise<void> {
    const startMs = this.#sim.clock.nowMs();
    const key = await identities.findKey(id);
    this.#host.count(key === null ? 'federated key rejected' : 'federated key accepted');
    if (key === null) return;
    if (startMs - this.#lostSinceMs >= PROPAGATION_MS && this.#host.mayRead(key.user, 'lost'))
      this.#sim.abort('a federated key kept a group that its user had lost');
    this.#checkRevocation('key', source, startMs);
  }

  #checkRevocation(kind: string, { revokedMs }: Token, startMs: number): void {
    if (startMs - revokedMs >= PROPAGATION_MS) this.#sim.abort(`a federated ${kind} outlived its revocation`);
  }
}
