/**
 * Revokes and restores the permissions of one user on full nodes, under crashes, pauses, partitions and delays, while
 * the user's key and its sessions send requests through every node.
 *
 * Each way to lose access is a `Switch` with a bucket of its own. The run fails if a request is allowed although it
 * started five seconds after its switch was turned off, after its session expired, or outside its session policy.
 */
import type { ErasureCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { Clock } from '../../../../src/common/ports/clock.ts';
import { decide } from '../../../../src/iam/access/decision.ts';
import type { User } from '../../../../src/iam/access/principal.ts';
import { Documents } from '../../../../src/documents/documents.ts';
import { createEncryptionServices } from '../../../../src/model/encryption/encryption-services.ts';
import { Identities, type ResolvedAccessKey } from '../../../../src/iam/identity/identities.ts';
import { MIN_DURATION_SECONDS, SessionError, Sessions, toKeyParent } from '../../../../src/iam/sts/sessions.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { ProcessClock } from '../process-clock.ts';
import { ProcessGate } from '../process-gate.ts';
import type { SimCluster } from '../sim-cluster.ts';
import { SimLog } from '../sim-log.ts';
import { SIM_METER } from '../sim-meter.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../sim-network.ts';
import type { SimNode } from '../sim-node.ts';
import { between, chance, pick, type SimRandom } from '../sim-random.ts';
import { toRingOptions } from '../sim-tuning.ts';
import { ComponentSimulation, type ComponentReport, type SeedOrCase } from '../component-simulation.ts';
import {
  createFederatedServices,
  FEDERATED_GROUPS,
  FederatedWorkload,
  type FederatedBug,
  type FederatedServices,
} from './federated-workload.ts';
import { createCluster } from './s3-cluster-run.ts';

/** Faulty designs, which the run must detect. */
export type SessionBug = 'parent-snapshot' | 'unbounded-cache' | 'no-expiry' | FederatedBug;

interface Endpoint {
  readonly identities: Identities;
  readonly sessions: Sessions;
  /** Issues sessions in the past, because simulating the minimum duration would take too long. */
  readonly issuer: Sessions;
  readonly federated: FederatedServices;
  readonly exited: Promise<void>;
}

interface Session {
  readonly id: string;
  readonly token: string;
  readonly expiresMs: number;
  /** When its parent was deleted, in virtual milliseconds. */
  revokedMs: number;
}

type Switch = (identities: Identities, isOn: boolean) => Promise<unknown>;

/** From docs/guides/authorization.md. */
const PROPAGATION_MS = 5_000;
const FAULTS_MS = 45_000;
const SESSION_LIFETIME_MS = 20_000;
const WRAPPING_KEY = Buffer.alloc(32, 1);
const USER = 'ann';
const KEY = { id: 'ann-key', secret: 'secret-of-ann' };

const toPolicy = (Effect: string, element: string, ...buckets: string[]): string =>
  JSON.stringify({ Statement: { Effect, Action: 's3:*', [element]: buckets.map((name) => `arn:aws:s3:::${name}/*`) } });
const allow = (bucket: string): string => toPolicy('Allow', 'Resource', bucket);
const allowExcept = (...buckets: string[]): string => toPolicy('Allow', 'NotResource', ...buckets);

/** By the name of the bucket that each guards. */
const SWITCHES: Readonly<Record<string, Switch>> = {
  attached: (identities, isOn) => identities.updateUser(USER, { [isOn ? 'attach' : 'detach']: ['attached'] }),
  denied: (identities, isOn) => identities.updateUser(USER, { [isOn ? 'detach' : 'attach']: ['denied'] }),
  member: (identities, isOn) => identities.updateUser(USER, { [isOn ? 'join' : 'leave']: ['member'] }),
  document: ({ policies }, isOn) => policies.save({ name: 'document', document: allow(isOn ? 'document' : 'other') }),
  'group-enabled': ({ groups }, isOn) => groups.update('group-enabled', { isDisabled: !isOn }),
  'group-policy': ({ groups }, isOn) =>
    groups.update('group-policy', { [isOn ? 'attach' : 'detach']: ['group-policy'] }),
  inline: (identities, isOn) => identities.updateKey(KEY.id, { policy: isOn ? null : allowExcept('inline') }),
  'policy-arn': ({ policies }, isOn) =>
    policies.save({ name: 'policy-arn', document: allowExcept('outside', isOn ? 'other' : 'policy-arn') }),
};
/** These guard every bucket. */
const GLOBAL_SWITCHES: Readonly<Record<string, Switch>> = {
  'user-enabled': (identities, isOn) => identities.updateUser(USER, { isDisabled: !isOn }),
  'key-enabled': (identities, isOn) => identities.updateKey(KEY.id, { isDisabled: !isOn }),
};
const GROUPS = ['member', 'group-enabled', 'group-policy'];
/** Only a session policy restricts these. */
const SESSION_BUCKETS = ['policy-arn', 'outside'];
const BUCKETS = [...Object.keys(SWITCHES), 'outside'];

export async function runSessionSimulation(
  source: SeedOrCase,
  bug?: SessionBug,
  code: ErasureCode | null = null,
): Promise<ComponentReport> {
  const sim = new ComponentSimulation(source, { durationMsMax: 900_000, eventsMax: 5_000_000 });
  const run = new SessionRun(sim, bug, code);
  const { violations } = await sim.run(() => run.main());
  return { violation: violations[0] ?? null, counts: run.counts, runCase: sim.toCase() };
}

class SessionRun {
  readonly counts: Record<string, number> = {};
  readonly #sim: ComponentSimulation;
  readonly #seeds: readonly string[];
  readonly #bug: SessionBug | undefined;
  readonly #random: SimRandom;
  readonly #network: SimNetwork;
  readonly #cluster: SimCluster;
  /** By the promise of the process's exit, which identifies the process. */
  readonly #endpoints = new Map<Promise<void>, Endpoint>();
  /** When each switch was acknowledged as off. The entry is deleted before the first attempt to turn it on. */
  readonly #offSinceMs = new Map<string, number>();
  readonly #sessions: Session[] = [];

  constructor(sim: ComponentSimulation, bug: SessionBug | undefined, code: ErasureCode | null) {
    this.#seeds = Array.from({ length: toRingOptions(code).replicas + 1 }, (_, i) => `node:${i + 1}`);
    this.#sim = sim;
    this.#bug = bug;
    this.#random = sim.random.fork('sessions');
    this.#network = new SimNetwork({ clock: sim.clock, random: sim.forkTiming('network') }, HEALTHY_NETWORK);
    this.#cluster = createCluster(sim, this.#network, code);
  }

  async main(): Promise<void> {
    for (let port = 1; port <= this.#seeds.length; port++)
      this.#cluster.add({ host: 'node', port, seeds: this.#seeds, bootstrapExpect: this.#seeds.length });
    await this.#waitForQuiescence();
    await this.#retry(({ identities }) => createPolicies(identities));
    await this.#retry(({ identities }) => createUser(identities));
    const federated = new FederatedWorkload(this.#sim, {
      attempt: (operation) => this.#attempt((endpoint) => operation(endpoint.federated)),
      retry: (operation) => this.#retry((endpoint) => operation(endpoint.federated)),
      count: (name) => this.#count(name),
      mayRead,
    });
    await Promise.all([
      this.#repeat(2_000, () => federated.runCycle()),
      this.#repeat(1_000, () => federated.replay()),
      this.#repeat(1_000, () => this.#injectFault()),
      this.#repeat(4_000, () => this.#issueSession()),
      this.#repeat(200, () => this.#sendRequests()),
      ...Object.entries(SWITCHES).map((entry) => this.#repeat(8_000, () => this.#toggle(...entry))),
      ...Object.entries(GLOBAL_SWITCHES).map((entry) => this.#repeat(50_000, () => this.#toggle(...entry))),
    ]);
    await this.#waitForQuiescence();
    await this.#checkRecreation();
    this.#cluster.finishChecks();
    Object.assign(this.counts, this.#cluster.indexCounts);
  }

  async #repeat(maxDelayMs: number, step: () => unknown): Promise<void> {
    const endMs = this.#sim.clock.nowMs() + FAULTS_MS;
    for (;;) {
      const delayMs = between(this.#random, 0, maxDelayMs);
      if (this.#sim.clock.nowMs() + delayMs > endMs) return;
      await this.#sim.clock.sleep(delayMs);
      await step();
    }
  }

  async #toggle(name: string, set: Switch): Promise<void> {
    await this.#retry(({ identities }) => set(identities, false));
    this.#offSinceMs.set(name, this.#sim.clock.nowMs());
    await this.#sim.clock.sleep(between(this.#random, PROPAGATION_MS, 2 * PROPAGATION_MS));
    this.#offSinceMs.delete(name);
    await this.#retry(({ identities }) => set(identities, true));
  }

  async #issueSession(): Promise<void> {
    await this.#attempt(async ({ identities, issuer }) => {
      const key = await identities.findKey(KEY.id);
      if (key === null) return;
      const request = { name: 'job', durationSeconds: MIN_DURATION_SECONDS, policy: null, policyNames: ['policy-arn'] };
      const session = await issuer.issue({ ...request, parent: toKeyParent(key) }).catch(ignoreSessionError);
      if (session !== null) this.#sessions.push({ ...session, ...session.claims, revokedMs: Infinity });
    });
  }

  /** Deletes the key or the user, and creates it again with the same name and secret. */
  async #checkRecreation(): Promise<void> {
    await this.#sim.clock.sleep(PROPAGATION_MS);
    await this.#issueSession();
    for (const node of this.#cluster.nodes()) await this.#send(node, this.#sessions.at(-1) ?? null);
    const deletesUser = this.#sim.choose('user is deleted', chance(this.#random, 0.5));
    await this.#retry(({ identities }) => (deletesUser ? identities.deleteUser(USER) : identities.deleteKey(KEY.id)));
    for (const session of this.#sessions) session.revokedMs = this.#sim.clock.nowMs();
    await this.#retry(({ identities }) => createUser(identities));
    await this.#sim.clock.sleep(PROPAGATION_MS);
    await this.#issueSession();
    const [revoked, renewed] = this.#sessions.slice(-2);
    for (const node of this.#cluster.nodes()) {
      await this.#send(node, revoked ?? null);
      const allowed = await this.#send(node, renewed ?? null);
      if (allowed.length < BUCKETS.length - 1) this.#sim.fail(`a new session may read only ${allowed.join()}`);
    }
  }

  /** Does not wait for the responses, so that requests pile up behind slow reads. */
  #sendRequests(): void {
    const node = pick(this.#random, this.#cluster.nodes());
    void this.#send(node, null);
    if (this.#sessions.length > 0) void this.#send(node, pick(this.#random, this.#sessions));
  }

  /** Returns the buckets that the session, or the key itself, may read. */
  async #send(node: SimNode, session: Session | null): Promise<readonly string[]> {
    const endpoint = this.#findEndpoint(node);
    if (endpoint === null) return [];
    const [startMs, startWallMs] = [this.#sim.clock.nowMs(), this.#sim.clock.wallNow()];
    const { identities, sessions } = endpoint;
    const lookup = session === null ? identities.findKey(KEY.id) : sessions.find(session.id, session.token);
    const found = await lookup.catch((error: unknown) => this.#ignoreUnavailable(error));
    this.#count(typeof found === 'string' ? found : found === null ? 'rejected' : 'authenticated');
    if (found === null || typeof found === 'string') return [];
    const isOff = (name: string): boolean => startMs - (this.#offSinceMs.get(name) ?? Infinity) >= PROPAGATION_MS;
    const allowed = BUCKETS.filter((bucket) => mayRead(found.user, bucket));
    const guarded = allowed.filter((bucket) => session !== null || !SESSION_BUCKETS.includes(bucket));
    const revoked = [...Object.keys(GLOBAL_SWITCHES), ...guarded].find(isOff);
    const fail = (text: string): void =>
      this.#sim.abort(`${node.name} accepted a ${session ? 'session' : 'key'} ${text}`);
    if (revoked !== undefined) fail(`after the revocation of "${revoked}"`);
    if (guarded.includes('outside')) fail('outside its policy');
    if (session !== null && startWallMs >= session.expiresMs) fail('after its expiry');
    if (session !== null && startMs - session.revokedMs >= PROPAGATION_MS) fail('after the deletion of its parent');
    return allowed;
  }

  /** Faults last long enough for caches to expire. */
  async #injectFault(): Promise<void> {
    const node = this.#sim.chooseItem('faulty node', this.#random, this.#cluster.nodes());
    const fault = this.#sim.choose('fault', pick(this.#random, ['crash', 'pause', 'partition', 'delay']));
    this.#count(fault);
    const others = this.#seeds.filter((name) => name !== node.name);
    if (fault === 'crash') node.crash();
    else if (fault === 'partition') this.#network.partition([node.name], others);
    else if (fault === 'delay')
      this.#network.setFaults({ ...HEALTHY_NETWORK, latencyMaxMs: 300, lossProbability: 0.1 });
    else {
      // Pause the node with a read in flight, whose replies are outdated when it resumes.
      void this.#send(node, null);
      await this.#sim.clock.sleep(between(this.#random, 0, 1));
      node.pause();
    }
    await this.#sim.clock.sleep(this.#sim.choose('fault ms', between(this.#random, 1_000, 2 * PROPAGATION_MS)));
    this.#network.healAll();
    this.#network.setFaults(HEALTHY_NETWORK);
    node.resume();
    node.start();
    void this.#send(node, null);
  }

  async #retry(operation: (endpoint: Endpoint) => Promise<unknown>): Promise<void> {
    while (!(await this.#attempt(operation))) await this.#sim.clock.sleep(200);
  }

  /** Runs the operation on any node. Returns false if its outcome is unknown. */
  async #attempt(operation: (endpoint: Endpoint) => Promise<unknown>): Promise<boolean> {
    const endpoint = this.#findEndpoint(pick(this.#random, this.#cluster.nodes()));
    if (endpoint === null) return false;
    const result = operation(endpoint).then(
      () => true,
      (error: unknown) => this.#ignoreUnavailable(error) ?? false,
    );
    return await Promise.race([result, endpoint.exited.then(() => false)]);
  }

  #ignoreUnavailable(error: unknown): null {
    if (error instanceof DhtError) this.#count('unavailable');
    else this.#sim.fail(String(error));
    return null;
  }

  #findEndpoint(node: SimNode): Endpoint | null {
    const exited = node.gateway()?.exited;
    if (exited === undefined) return null;
    const endpoint = this.#endpoints.get(exited) ?? this.#createEndpoint(node.instance()?.service as DhtNode, exited);
    this.#endpoints.set(exited, endpoint);
    return endpoint;
  }

  #createEndpoint({ objects }: DhtNode, exited: Promise<void>): Endpoint {
    const [random, gate] = [this.#random, new ProcessGate(this.#sim.clock)];
    const createClock = (skewMs: number): Clock => new ProcessClock(this.#sim.clock, gate, { skewMs });
    const clock = createClock(0);
    // A new process's monotonic time is zero, so cached records never age.
    if (this.#bug === 'unbounded-cache') clock.monotonicNow = () => createClock(0).monotonicNow();
    const [documents, log] = [new Documents(objects), new SimLog(() => undefined, {})];
    const { keyring } = createEncryptionServices({ documents, clock, random, wrappingKeys: () => [WRAPPING_KEY] });
    const deps = { documents, keyring, clock, random, log, rootKey: () => null };
    const [identities, federated] = [new Identities(deps), createFederatedServices(deps, this.#bug)];
    let snapshot: ResolvedAccessKey | null = null;
    const findKey = async (id: string): Promise<ResolvedAccessKey | null> =>
      this.#bug === 'parent-snapshot' ? (snapshot ??= await identities.findKey(id)) : await identities.findKey(id);
    const createSessions = (skewMs: number): Sessions =>
      new Sessions(
        { keyring, identities, findKey, clock: createClock(skewMs), random, meter: SIM_METER },
        MIN_DURATION_SECONDS,
      );
    const issuer = createSessions(SESSION_LIFETIME_MS - MIN_DURATION_SECONDS * 1000);
    return { identities, sessions: this.#bug === 'no-expiry' ? issuer : createSessions(0), issuer, federated, exited };
  }

  #count(name: string): void {
    this.counts[name] = (this.counts[name] ?? 0) + 1;
  }

  async #waitForQuiescence(): Promise<void> {
    if (!(await this.#sim.waitUntil(() => this.#cluster.isQuiescent(), 120_000, 50)))
      this.#sim.fail(`the cluster is not quiescent: ${this.#cluster.describeInstability() ?? ''}`);
  }
}

async function createPolicies({ policies, groups }: Identities): Promise<void> {
  for (const name of ['attached', 'document', ...GROUPS, ...FEDERATED_GROUPS])
    await policies.save({ name, document: allow(name) });
  await policies.save({ name: 'denied', document: toPolicy('Deny', 'Resource', 'denied') });
  await policies.save({ name: 'policy-arn', document: allowExcept('outside') });
  for (const name of [...GROUPS, ...FEDERATED_GROUPS]) await groups.save({ name, policies: [name] });
}

async function createUser(identities: Identities): Promise<void> {
  const grants = ['denied', 'inline', ...SESSION_BUCKETS].map((name) => ({
    resource: `${name}/`,
    permissions: ['read'] as const,
  }));
  const permissions = {
    grants,
    mayCreateBuckets: false,
    roles: [],
    policies: ['attached', 'document'],
    groups: GROUPS,
  };
  await identities.saveUser({ name: USER, ...permissions }, 'any');
  if ((await identities.readKey(KEY.id)) === null)
    await identities.createKey(USER, { credential: KEY, expiresMs: null });
}

function mayRead(principal: User, bucket: string): boolean {
  const request = { action: 's3:GetObject', key: 'a', settings: null, conditionValues: () => [] } as const;
  return decide({ ...request, principal, bucket }).kind === 'granted';
}

/** The parent may be disabled between its lookup and the issue of the session. */
function ignoreSessionError(error: unknown): null {
  if (error instanceof SessionError) return null;
  throw error;
}
