/** A bucket's replication configuration. Its property names are part of the stored format. */

/** The ID of the outbox subscription through which changes reach the target. */
export const REPLICATION_SUBSCRIPTION = 'bucket-replication';

export interface ReplicationRule {
  readonly id: string | null;
  /** Decides between rules that match the same key. The highest wins. */
  readonly priority: number;
  readonly isEnabled: boolean;
  readonly prefix: string;
  readonly replicatesDeletes: boolean;
  /** Objects last written before this Unix time in milliseconds are left out. Null includes all objects. */
  readonly sinceMs: number | null;
}

export interface ReplicationConfig {
  /** Only read back. The target's access key takes the place of an IAM role. */
  readonly role: string;
  /** The name of a registered target, and a bucket there. */
  readonly destination: { readonly target: string; readonly bucket: string };
  readonly rules: readonly ReplicationRule[];
  /** Unix milliseconds. */
  readonly configuredMs: number;
}

/** Returns the rule that applies to a key, or null if the key is not replicated. */
export function findReplicationRule({ rules }: ReplicationConfig, key: string): ReplicationRule | null {
  const matching = rules.filter(({ isEnabled, prefix }) => isEnabled && key.startsWith(prefix));
  return matching.sort((a, b) => b.priority - a.priority)[0] ?? null;
}

/** Whether some key has both prefixes. */
export function prefixesOverlap(a: string, b: string): boolean {
  return a.startsWith(b) || b.startsWith(a);
}
