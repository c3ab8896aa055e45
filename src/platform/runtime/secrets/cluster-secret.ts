/**
 * The secret shared by all nodes of a cluster, and the keys derived from it. The secret is never used directly. Each
 * purpose has a separate HKDF-SHA256 key, so a leaked operator token, for example, does not reveal the transport key.
 *
 * During a rotation the secret file has two lines. A node authenticates with the first and accepts both. Roll out "old,
 * new" to all nodes, then "new, old", then "new". Source: [RFC5869] "HKDF-Expand"; protocol#encryption.
 */
import { hkdfSync } from 'node:crypto';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { isGuessable } from './guessable-secret.ts';
import { MIN_CLUSTER_SECRET_BYTES } from '../../../common/domain/limits.ts';

export interface ClusterSecret {
  /** Used for outgoing connections and to derive tokens. */
  readonly active: Buffer;
  /** Accepted on incoming connections: the active secret, plus a second one during a rotation. */
  readonly accepted: readonly Buffer[];
}

const DERIVED_BYTES = 32;
const SALT = 'dht cluster secret 1';
const MAX_SECRETS = 2;
const GENERATE_HINT = 'generate one with: openssl rand -hex 32';

/**
 * Parses one or two secrets, one per line. A weak secret is accepted alongside a strong one so that it can be rotated
 * out.
 *
 * @throws DhtError DHT_ERR_SETTING_INVALID if a secret is too short or all are weak. The message omits the secret.
 */
export function parseClusterSecret(text: string): ClusterSecret {
  const secrets = text
    .split(/\r?\n/)
    .map((line) => line.trim())
    .filter((line) => line !== '')
    .map((line) => Buffer.from(line, 'utf8'));
  const [active] = secrets;
  if (active === undefined) throw new DhtError('DHT_ERR_SETTING_INVALID', 'the cluster secret is empty');
  if (secrets.length > MAX_SECRETS)
    throw new DhtError(
      'DHT_ERR_SETTING_INVALID',
      `the cluster secret has ${secrets.length} lines; expected one, or two during a rotation`,
    );
  for (const secret of secrets) {
    if (secret.length >= MIN_CLUSTER_SECRET_BYTES) continue;
    throw new DhtError(
      'DHT_ERR_SETTING_INVALID',
      `the cluster secret has ${secret.length} bytes, but at least ${MIN_CLUSTER_SECRET_BYTES} are required; ` +
        `${GENERATE_HINT}`,
    );
  }
  if (secrets.every((secret) => isGuessable(secret.toString('utf8'), MIN_CLUSTER_SECRET_BYTES / 2))) {
    const rotationHint = 'to rotate the secret of a running cluster, see docs/operations/credentials.md';
    throw new DhtError('DHT_ERR_SETTING_INVALID', `the cluster secret is too weak; ${GENERATE_HINT} (${rotationHint})`);
  }
  return { active, accepted: secrets };
}

/** Derives an independent 32-byte key for each label. */
export function deriveSecret(secret: Uint8Array, label: string): Buffer {
  return Buffer.from(hkdfSync('sha256', secret, SALT, label, DERIVED_BYTES));
}

/** The key that wraps the keyring. Stored keyrings depend on the label. */
export function deriveWrappingKey(secret: Uint8Array): Buffer {
  return deriveSecret(secret, 'vault');
}

/** The bearer token of the admin port. */
export function deriveAdminToken(secret: ClusterSecret): string {
  return deriveSecret(secret.active, 'admin').toString('hex');
}

/** A TLS pre-shared key and its PSK identity. */
export interface TransportKey {
  readonly identity: string;
  readonly psk: Buffer;
}

/** Keys that do not come from a cluster secret. */
export interface TransportKeys {
  readonly outgoing: TransportKey;
  /** Returns the key for a client's PSK identity, or null to reject the handshake. */
  readonly findIncoming: (identity: string, address: string | undefined) => Buffer | null;
}

export function deriveTransportKey(secret: Uint8Array): TransportKey {
  return {
    identity: deriveSecret(secret, 'transport key id').toString('hex', 0, 8),
    psk: deriveSecret(secret, 'transport'),
  };
}
