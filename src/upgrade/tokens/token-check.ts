/**
 * Keeps an upgrade from opening a cluster that was protected by legacy gateway tokens. Such a cluster has their
 * fingerprints in `token-state` or, with the legacy object model, only names them as the owners of buckets. Without
 * either trace, the cluster is protected because the old setting is rejected as unknown.
 */
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Documents } from '../../documents/documents.ts';
import { BUCKET_PREFIX, USER_PREFIX } from '../../documents/reserved-names.ts';
import type { Credential } from '../../iam/identity/identities.ts';
import { computeTokenFingerprint } from './legacy-token.ts';

export interface TokenCheck {
  /** The node's own directory. */
  readonly directory: string;
  /** Where the Kubernetes Secret is mounted. It may still hold the tokens. */
  readonly secretDirectory: string | null;
  readonly rootKey: Credential | null;
}

const LAST_TOKEN_FORMAT = 3;
const NO_TOKENS = '{"loaded":[],"revoked":[]}';
const MAX_FILE_BYTES = 1024 * 1024;
/** The owners in the legacy object model that are neither users nor tokens. */
const BUILT_IN_OWNERS = ['root', 'anonymous', 'operator'];
/** The owner of a bucket that a user has created since, on a node that finished earlier. */
const RANDOM_USER_ID = /^[\da-f]{64}$/;
const ADVICE = 'Its clients need new access keys: create them with "dht user add". See docs/operations/upgrade.md';

/**
 * Call it before the directory is converted. Writes nothing.
 *
 * @returns Why the node must not start, if the cluster had tokens and the root key is missing or a revoked token.
 */
export async function checkGatewayTokens(disk: Disk, log: Log, check: TokenCheck): Promise<string | null> {
  const { directory, secretDirectory, rootKey } = check;
  // Opening the store reports an unusable directory.
  const names = await disk.list(directory).catch((): readonly string[] => []);
  const format = Number(/^\{"format":(\d+)/.exec(await readText(disk, `${directory}/node.json`))?.[1]);
  const isOlder = format <= LAST_TOKEN_FORMAT;
  // `auth-state` appears once the cluster has stored that it requires authentication, which a kill can prevent.
  if (!isOlder && names.includes('auth-state')) return null;

  const state = names.includes('token-state') ? await readText(disk, `${directory}/token-state`) : NO_TOKENS;
  const mounted = isOlder && secretDirectory !== null ? await readText(disk, `${secretDirectory}/tokens`) : '';
  if (state.startsWith(NO_TOKENS) && ['', 'anonymous'].includes(mounted.trim())) {
    if (format < LAST_TOKEN_FORMAT)
      log.warn('If this cluster had gateway tokens, they no longer work', { advice: ADVICE });
    return null;
  }
  const [, revoked = ''] = state.split('"revoked"');
  if (rootKey === null) return describeRefusal(`${directory} belongs to a cluster that had gateway tokens`);
  if (revoked.includes(computeTokenFingerprint(rootKey))) return describeRefusal('The key is a revoked gateway token');
  log.warn('This cluster had gateway tokens, which no longer work', { advice: ADVICE });
  return null;
}

/**
 * For a node without a root key, once the legacy records are migrated. A deleted user's bucket counts too.
 *
 * @returns Why the node must not serve clients, if a token owns a bucket.
 * @throws DhtError if no quorum is available.
 */
export async function checkBucketOwners(documents: Documents): Promise<string | null> {
  const owners = new Set([...BUILT_IN_OWNERS, ...(await documents.listNames(USER_PREFIX))]);
  for (const name of await documents.listNames(BUCKET_PREFIX)) {
    const bucket = await documents.read(BUCKET_PREFIX + name).catch(ignoreLost);
    const { owner = 'root' } = (bucket?.value ?? {}) as { readonly owner?: string };
    if (!owners.has(owner) && !RANDOM_USER_ID.test(owner))
      return describeRefusal(`Bucket ${name} belongs to a gateway token or a deleted user`);
  }
  return null;
}

function describeRefusal(evidence: string): string {
  return (
    `${evidence}, so the cluster starts only with a root key. Set a new one with DHT_ROOT_ACCESS_KEY and ` +
    `DHT_ROOT_SECRET_KEY, or with --root-key-file, and remove any --anonymous ` +
    `(in the Helm chart, gateway.auth.anonymous). ${ADVICE}`
  );
}

/** Returns an empty string for a missing or unreadable file. */
async function readText(disk: Disk, path: string): Promise<string> {
  try {
    const file = await disk.open(path, 'read');
    return (await file.read(0, MAX_FILE_BYTES).finally(() => file.close())).toString('utf8');
  } catch {
    return '';
  }
}
