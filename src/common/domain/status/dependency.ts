/**
 * What a node needs from outside the cluster to serve requests.
 *
 * Source: docs/operations/health.md#external-dependencies.
 */

/** In order of impact. The names are part of the status API, the metrics and the members' reports. */
export const DEPENDENCIES = ['tls-certificate', 'kms-key', 'vault', 'notification-target', 'openid-provider'] as const;

export type Dependency = (typeof DEPENDENCIES)[number];

export interface DependencyOutage {
  readonly dependency: Dependency;
  /** One line of ASCII. Every viewer of the status sees it, so it names no secret, bucket or object. */
  readonly detail: string;
}
