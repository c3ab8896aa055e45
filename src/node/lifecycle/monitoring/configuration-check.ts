/**
 * Finds configuration mistakes that show only at run time, and reports them in the log and in the cluster status.
 *
 * None of them terminates the node. It cannot tell whether its own secret or its peer's is wrong, and without the
 * keyring it can still serve unencrypted objects.
 */
import { abbreviateList } from '../../../common/domain/formatting/list-text.ts';
import { listShardDomainWarnings } from '../../status/health/domain-warnings.ts';
import {
  formatCode,
  getCodeWidth,
  getLayoutCode,
  type ErasureCode,
} from '../../../common/domain/bodies/erasure-code.ts';
import type { ErrorCode } from '../../../common/domain/errors/error-catalog.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import { quoteArgument } from '../../../common/domain/formatting/shell-command.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { Log } from '../../../common/ports/log.ts';
import { quoteDryRun } from '../../status/capacity/code-capacity.ts';
import { describeConflict, type ClusterConflict } from '../../status/health/cluster-conflict.ts';
import { describeCodeOffer } from '../../status/previews/code-offer.ts';
import type { NodeOptions } from '../node-options.ts';

const BOOTSTRAP_FLAGS = [
  ['keyBits', '--key-bits'],
  ['tokensPerNode', '--tokens'],
  ['candidatesPerToken', '--candidates'],
] as const;
const MAX_LISTED_PEERS = 5;
const UNKNOWN_ADDRESS_WARNING_MS = 3_600_000;
/** Any client can cause this warning, so it names no address that an operator might then trust. */
const UNKNOWN_ADDRESS: Problem = {
  level: 'warn',
  message: 'Unknown client address',
  detail:
    'Requests in the last hour had forwarding headers that no trusted proxy confirms, so conditions on aws:SourceIp ' +
    'deny them. If you run reverse proxies, list only those in DHT_TRUSTED_PROXIES (Helm: gateway.trustedProxies) ' +
    'and make them set X-Forwarded-For. Otherwise no action is needed. See docs/operations/proxies.md.',
};

export interface ConfigurationCheckDeps {
  readonly clock: Pick<Clock, 'monotonicNow'>;
  readonly log: Log;
  readonly getLayout: () => Layout | null;
  /** Returns the addresses whose latest handshake failed with this code. */
  readonly listHandshakeFailures: (code: ErrorCode) => readonly string[];
  /** Returns the addresses at which this node expects the other members. */
  readonly getPeerAddresses: () => readonly string[];
  /** Returns why this node cannot reconnect at its new address, as a sentence without a subject, or null. */
  readonly getAddressProblem: () => string | null;
  /** Returns why this node has given up joining a cluster, or null. */
  readonly getJoinFailure: () => string | null;
  /** Returns what prevents a join, a rebalance or a safe plain copy. These are not logged here. */
  readonly listObstacles: () => readonly string[];
  readonly conflicts: { readonly conflict: ClusterConflict | null };
  readonly profileUpgrade?: { describeConflict(): string | null } | undefined;
  /** The code that `dht server` derives from its arguments, unless the operator has set one. */
  readonly plannedCode?: ErasureCode | undefined;
}

interface Problem {
  readonly level: 'warn' | 'error';
  readonly message: string;
  readonly code?: ErrorCode;
  readonly detail: string;
}

export class ConfigurationCheck {
  readonly #deps: ConfigurationCheckDeps;
  readonly #name: string;
  readonly #explicitRing: NonNullable<NodeOptions['explicitRing']>;
  #keyringFailure: string | null = null;
  #keyServiceProblem: string | null = null;
  #unknownAddressAt: MonotonicMs | null = null;
  #loggedDetails: readonly string[] = [];
  #checkedLayout: Layout | null = null;
  #placementProblems: readonly Problem[] = [];

  /** @param name - This node's `host:port`. */
  constructor(deps: ConfigurationCheckDeps, name: string, explicitRing: NodeOptions['explicitRing'] = {}) {
    this.#deps = deps;
    this.#name = name;
    this.#explicitRing = explicitRing;
  }

  /** @param reason - Why this node cannot unwrap the keyring, or null if it can. */
  setKeyringFailure(reason: string | null): void {
    this.#keyringFailure = reason;
  }

  setKeyServiceProblem(problem: string | null): void {
    this.#keyServiceProblem = problem;
  }

  reportUnknownClientAddress(): void {
    this.#unknownAddressAt = this.#deps.clock.monotonicNow();
  }

  get hasKeyringFailure(): boolean {
    return this.#keyringFailure !== null;
  }

  /** The subset of `listWarnings` that other members show too. */
  listSettingWarnings(): readonly string[] {
    return [...this.#deps.listObstacles(), ...this.#findSettingProblems().map(({ detail }) => detail)];
  }

  listWarnings(): readonly string[] {
    return [...this.#deps.listObstacles(), ...this.#findProblems().map(({ detail }) => detail)];
  }

  /** Logs the problems that have appeared since the previous call. */
  logNewProblems(): void {
    const problems = [
      ...this.#findProblems(),
      ...this.#findCodeOffer(),
      ...this.#findPlacementProblems(),
      ...this.#findConflict(),
    ];
    for (const { level, message, ...fields } of problems)
      if (!this.#loggedDetails.includes(fields.detail)) this.#deps.log[level](message, fields);
    this.#loggedDetails = problems.map(({ detail }) => detail);
  }

  /**
   * Names the peers that reject this node's cluster secret. Returns null if there are none.
   *
   * @param peers - The addresses to consider. By default, those of the members, or all if there is no cluster yet.
   */
  describeSecretMismatch(peers?: readonly string[]): string | null {
    const names = this.#listRejectingPeers('DHT_ERR_PEER_UNAUTHENTICATED', peers);
    if (names.length === 0) return null;
    return (
      `The cluster secret of ${this.#name} does not match that of ${abbreviateList(names, MAX_LISTED_PEERS)}. ` +
      "Restart the node that has the wrong secret with the cluster's secret (--cluster-secret-file or " +
      'DHT_CLUSTER_SECRET).'
    );
  }

  /** Like `describeSecretMismatch`, for the peers that support none of this node's protocol versions. */
  describeVersionMismatch(peers?: readonly string[]): string | null {
    const names = this.#listRejectingPeers('DHT_ERR_PEER_VERSION', peers);
    if (names.length === 0) return null;
    return (
      `${this.#name} shares no peer protocol version with ${abbreviateList(names, MAX_LISTED_PEERS)}. Stop every ` +
      'node that runs the older release, and start it with the newer one on the same drives. ' +
      'See docs/operations/upgrade.md.'
    );
  }

  /** Names the peers that are running, but reject this node. See `describeSecretMismatch`. */
  describeMismatch(peers?: readonly string[]): string | null {
    return this.describeSecretMismatch(peers) ?? this.describeVersionMismatch(peers);
  }

  #listRejectingPeers(code: ErrorCode, peers?: readonly string[]): readonly string[] {
    const addresses = this.#deps.listHandshakeFailures(code);
    if (addresses.length === 0) return [];
    const relevant = peers ?? (this.#deps.getLayout() === null ? addresses : this.#deps.getPeerAddresses());
    return addresses.filter((address) => relevant.includes(address)).sort();
  }

  #findSettingProblems(): readonly Problem[] {
    const at = this.#unknownAddressAt;
    const isRecent = at !== null && elapsedMs(at, this.#deps.clock.monotonicNow()) < UNKNOWN_ADDRESS_WARNING_MS;
    return [...this.#findIgnoredSettings(), ...(isRecent ? [UNKNOWN_ADDRESS] : [])];
  }

  #findProblems(): readonly Problem[] {
    const problems: Problem[] = [];
    const mismatch = this.describeSecretMismatch();
    if (mismatch !== null) {
      const code = 'DHT_ERR_PEER_UNAUTHENTICATED';
      problems.push({ level: 'error', message: 'Cluster secret mismatch', code, detail: mismatch });
    }
    const versionMismatch = this.describeVersionMismatch();
    if (versionMismatch !== null) {
      const code = 'DHT_ERR_PEER_VERSION';
      problems.push({ level: 'error', message: 'Protocol version mismatch', code, detail: versionMismatch });
    }
    if (this.#keyringFailure !== null) {
      const detail =
        `${this.#name} has a wrong or missing cluster secret, so it cannot use access keys or encrypted objects. ` +
        `Restart it with the cluster's secret. ${this.#keyringFailure}`;
      problems.push({ level: 'error', message: 'Cannot unwrap the keyring', code: 'DHT_ERR_SECRET_NEEDED', detail });
    }
    if (this.#keyServiceProblem !== null)
      problems.push({
        level: 'warn',
        message: 'Cannot use Vault',
        detail: `${this.#name}: ${this.#keyServiceProblem}`,
      });
    const joinFailure = this.#deps.getJoinFailure();
    if (joinFailure !== null) {
      const detail = `${this.#name} failed to join: ${joinFailure}.`;
      problems.push({ level: 'error', message: 'Failed to join the cluster', detail });
    }
    const addressProblem = this.#deps.getAddressProblem();
    if (addressProblem !== null) {
      const detail = `${this.#name} ${addressProblem}`;
      problems.push({ level: 'error', message: 'Cannot reconnect at the new address', detail });
    }
    const profileConflict = this.#deps.profileUpgrade?.describeConflict() ?? null;
    if (profileConflict !== null)
      problems.push({ level: 'warn', message: 'The cluster needs an S3 profile', detail: profileConflict });
    return [...problems, ...this.#findSettingProblems()];
  }

  /** For the log only, because the cluster status adds the usable capacity. */
  #findCodeOffer(): readonly Problem[] {
    const { getLayout, plannedCode } = this.#deps;
    const layout = getLayout();
    const detail = layout === null || plannedCode === undefined ? null : describeCodeOffer(layout, plannedCode);
    return detail === null ? [] : [{ level: 'warn', message: 'The cluster can be converted to a better code', detail }];
  }

  /** For the log only, because the cluster status derives the same warnings from the layout. */
  #findPlacementProblems(): readonly Problem[] {
    const layout = this.#deps.getLayout();
    if (layout?.phase !== 'stable' || layout === this.#checkedLayout) return this.#placementProblems;
    const message = 'The data would not survive the loss of a host or zone';
    this.#checkedLayout = layout;
    this.#placementProblems = listShardDomainWarnings(layout).map((detail) => ({ level: 'warn', message, detail }));
    return this.#placementProblems;
  }

  /** Not a warning, because the status has a cause for it. */
  #findConflict(): readonly Problem[] {
    const { conflict } = this.#deps.conflicts;
    if (conflict === null) return [];
    const { summary, nextStep } = describeConflict(conflict);
    const detail = `${summary} ${nextStep}`;
    return [
      { level: 'error', message: 'Two clusters contend for one address', code: 'DHT_ERR_CLUSTER_FOREIGN', detail },
    ];
  }

  #findIgnoredSettings(): readonly Problem[] {
    const layout = this.#deps.getLayout();
    const problems = BOOTSTRAP_FLAGS.flatMap(([key, flag]): Problem[] => {
      const value = this.#explicitRing[key];
      if (layout === null || value === undefined || value === layout[key]) return [];
      const detail =
        `${this.#name} was started with ${flag} ${value}, but the cluster uses ${layout[key]}. ` +
        `The setting applies only at bootstrap; remove it or set it to ${layout[key]}.`;
      return [{ level: 'warn', message: 'Bootstrap-only setting is ignored', detail }];
    });
    return [
      ...this.#findIgnoredRedundancy(layout),
      ...problems,
      ...this.#findIgnoredWeight(layout),
      ...this.#findIgnoredProfile(layout),
    ];
  }

  #findIgnoredProfile(layout: Layout | null): readonly Problem[] {
    const { s3Profile } = this.#explicitRing;
    if (layout === null || s3Profile === undefined || s3Profile === layout.s3Profile) return [];
    const detail =
      `${this.#name} was started with --s3-profile ${s3Profile}, but the cluster has ${layout.s3Profile ?? 'none'}. ` +
      'The setting applies only at bootstrap; remove it. To change the cluster instead, see ' +
      'docs/reference/minio-differences.md#s3-profiles.';
    return [{ level: 'warn', message: 'Bootstrap-only setting is ignored', detail }];
  }

  #findIgnoredRedundancy(layout: Layout | null): readonly Problem[] {
    const { replicas, code } = this.#explicitRing;
    const given = code ?? (replicas === undefined ? null : { dataShards: 1, parityShards: replicas - 1 });
    if (layout === null || given === null) return [];
    const [wanted, actual] = [toSetting(given), toSetting(getLayoutCode(layout))];
    if (wanted.value === actual.value) return [];
    const current = wanted.name === actual.name ? actual.value : `--${actual.name} ${actual.value}`;
    const command =
      wanted.name === 'replicas' && actual.name === 'code'
        ? `code none --replicas ${wanted.value}`
        : `${wanted.name} ${wanted.value}`;
    const detail =
      `${this.#name} was started with --${wanted.name} ${wanted.value}, but the cluster uses ${current}. ` +
      `The setting applies only at bootstrap; remove it or use --${actual.name} ${actual.value}. ` +
      `To change the cluster instead, run ${quoteDryRun(`dht topology ${command}`)}.`;
    return [{ level: 'warn', message: 'Bootstrap-only setting is ignored', detail }];
  }

  #findIgnoredWeight(layout: Layout | null): readonly Problem[] {
    const { weight } = this.#explicitRing;
    const actual = layout?.members.find(({ name }) => name === this.#name)?.weight;
    if (weight === undefined || actual === undefined || weight === actual) return [];
    const detail =
      `${this.#name} was started with --weight ${weight}, but its weight is ${actual}. The setting applies only ` +
      `when a node joins; update it, or run ` +
      `${quoteDryRun(`dht topology weights ${quoteArgument(this.#name)}=${weight}`)}.`;
    return [{ level: 'warn', message: 'Bootstrap-only setting is ignored', detail }];
  }
}

function toSetting(code: ErasureCode): { readonly name: 'replicas' | 'code'; readonly value: string } {
  return code.dataShards === 1
    ? { name: 'replicas', value: String(getCodeWidth(code)) }
    : { name: 'code', value: formatCode(code) };
}
