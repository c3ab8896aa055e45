/**
 * Carries dependency outages from the members' reports to the health verdict. An outage is sent as a warning of a fixed
 * form, because version 13 has no field for it.
 */
import { DEPENDENCIES, type Dependency, type DependencyOutage } from '../../../common/domain/status/dependency.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { MemberReport } from '../../../rpc/protocol/message.ts';
import type { DriveNames } from '../drive-names.ts';
import type { HealthCause } from '../node-service.ts';

interface Evidence {
  readonly layout: Layout;
  readonly reports: ReadonlyMap<NodeId, MemberReport>;
  readonly names: DriveNames;
}

/** Anonymous clients see a summary in /healthz/cluster, so it omits the detail. */
const TEXTS: Readonly<Record<Dependency, { readonly summary: string; readonly remedy: string }>> = {
  'tls-certificate': {
    summary: 'A TLS certificate is expired or not yet valid, so clients that verify it cannot connect.',
    remedy: 'Replace its files, which needs no restart.',
  },
  'kms-key': {
    summary: 'The static KMS key is missing, so requests for the objects that it encrypts fail.',
    remedy: "Restart with the cluster's MINIO_KMS_SECRET_KEY. If it is lost, see docs/operations/credentials.md.",
  },
  vault: {
    summary: 'Vault is unavailable, so requests for encrypted objects fail once the cached key has expired.',
    remedy: 'Restore access to Vault; see docs/guides/protect-keys.md#vault.',
  },
  'notification-target': {
    summary: 'A webhook or broker has too many undelivered events, so writes to their bucket fail.',
    remedy: 'Find the target with "dht webhook status", and restore it.',
  },
  'openid-provider': {
    summary: 'An OpenID provider is unavailable, so new sign-ins through it may fail.',
    remedy: 'Restore the provider, or correct its settings.',
  },
};

/** The text before the detail is part of the peer protocol. */
export function formatOutageWarning({ dependency, detail }: DependencyOutage): string {
  return `Dependency ${dependency} is unavailable: ${detail}`;
}

export function isOutageWarning(warning: string): boolean {
  return DEPENDENCIES.some((dependency) => findOutageDetail([warning], dependency) !== undefined);
}

export function findOutageDetail(warnings: readonly string[], dependency: Dependency): string | undefined {
  const prefix = formatOutageWarning({ dependency, detail: '' });
  return warnings.find((warning) => warning.startsWith(prefix))?.slice(prefix.length);
}

/** Returns one cause per dependency. None is `unavailable`, which would fail the cluster probes. */
export function checkDependencies({ layout, reports, names }: Evidence): HealthCause[] {
  return DEPENDENCIES.flatMap((dependency) => {
    const affected = layout.members.flatMap(({ nodeId, name }) => {
      const detail = findOutageDetail(reports.get(nodeId)?.settingWarnings ?? [], dependency);
      return detail === undefined ? [] : { name, detail };
    });
    const [first] = affected;
    if (first === undefined) return [];
    const { summary, remedy } = TEXTS[dependency];
    const nodes = affected.map(({ name }) => name).sort();
    const nextStep = `${remedy} Reported by ${names.format(nodes)}: ${first.detail}`;
    return { code: 'dependency-unavailable', dependency, health: 'degraded', nodes, summary, nextStep };
  });
}
