/** The record whose presence means that the cluster requires authentication. It is never deleted. */
import type { Documents } from '../../documents/documents.ts';
import { AUTH_REQUIRED_NAME } from '../../documents/reserved-names.ts';

/** All property names are part of the stored format. A record of the legacy object model has only `root`. */
export interface AuthRecord {
  /** The ID of the root key that was last shared. */
  readonly root?: string;
  /** Of all fingerprints. */
  readonly salt?: string;
  /** The fingerprint of the current root key. */
  readonly current?: string;
  /** The fingerprints of all earlier root keys. */
  readonly revoked?: readonly string[];
  /** The revocations of the clusters whose configuration was imported. They never apply to the current key. */
  readonly imported?: readonly RevocationList[];
  /** The fingerprint with which each node of `dht server` was last started, by a hash of its name. */
  readonly configured?: Readonly<Record<string, string>>;
  /** The last revoked key that became current again, and how often any has. */
  readonly reinstated?: { readonly fingerprint: string; readonly count: number };
}

/** The fingerprints of revoked root keys under one salt. */
export interface RevocationList {
  readonly salt: string;
  readonly revoked: readonly string[];
}

/**
 * Permanently enables authentication. Other nodes notice within five seconds.
 *
 * @throws DhtError if no quorum is available.
 */
export async function storeAuthRequirement(documents: Documents, record: Pick<AuthRecord, 'salt'> = {}): Promise<void> {
  // The write revokes access, so a full disk must accept it.
  if ((await documents.read(AUTH_REQUIRED_NAME)) === null)
    await documents.write(AUTH_REQUIRED_NAME, record, { kind: 'absent' }, { freesSpace: true });
}
