/** What an operator does with the SSE key, and is told about it. Source: docs/guides/encryption.md. */
import type { SseKeyJson } from '../../common/domain/http/encryption-types.ts';
import { isKeyUnavailable } from './key-service-client.ts';
import type { KmsKeys } from './kms-keys.ts';
import type { SseKey, SseKeyChange, SseKeyRecord } from './sse-key.ts';

const NOT_MOVED =
  'Vault is configured, but the cluster secret alone protects encrypted objects. Run "dht sse-key move vault", or ' +
  'remove the Vault settings.';
const PARTLY_MOVED =
  'Vault still holds earlier versions of the key, and their objects need it. Keep its key and the Vault settings ' +
  'until "dht sse-key move cluster" succeeds without --force.';
const MAX_LISTED_KEYS = 5;

/** Can be repeated after an interruption, at which every key is still readable. */
export async function changeSseKey(kmsKeys: KmsKeys, change: SseKeyChange): Promise<SseKeyJson> {
  await kmsKeys.sseKey.change(change);
  if ((await kmsKeys.sseKey.read())?.isExternal === true) await kmsKeys.wrapAll();
  return await describeSseKey(kmsKeys);
}

/** Asks the key service, and not the cache, about each version. */
export async function describeSseKey(kmsKeys: KmsKeys): Promise<SseKeyJson> {
  const { sseKey } = kmsKeys;
  const record = await sseKey.read();
  const problems = record && (await sseKey.verify(record));
  const versions = (record?.versions ?? []).map(({ id, createdMs, service }) => ({
    id,
    created: new Date(createdMs).toISOString(),
    current: id === record?.currentId,
    vaultKey: service,
    problem: problems?.get(id) ?? null,
  }));
  const configured = sseKey.serviceId;
  if (record?.isExternal !== true) {
    const warnings = needsService(record) ? [PARTLY_MOVED] : configured === null ? [] : [NOT_MOVED];
    return { holder: 'cluster', configured, versions, warnings };
  }
  const [unwrapped, externalName] = [await kmsKeys.listUnwrapped(), await kmsKeys.findExternalName()];
  const names = unwrapped.slice(0, MAX_LISTED_KEYS).join(', ') + (unwrapped.length > MAX_LISTED_KEYS ? ', ...' : '');
  const warnings = [
    configured === null && 'This node has no Vault settings, so it cannot read or write encrypted objects.',
    describeMismatch(record, configured),
    unwrapped.length > 0 && `Vault does not protect these KMS keys yet: ${names}. Run "dht sse-key rewrap".`,
    versions.some(({ vaultKey }) => vaultKey === null) &&
      'Vault does not protect every version yet. Run "dht sse-key rewrap".',
    record.movedMs !== undefined &&
      `Vault does not protect the SSE-S3 objects from before ${new Date(record.movedMs).toISOString()} until you ` +
        'copy them onto themselves.',
    externalName !== null &&
      `MINIO_KMS_SECRET_KEY (${externalName}) protects SSE-S3 and the default KMS key in place of Vault.`,
  ].filter((warning) => typeof warning === 'string');
  return { holder: 'vault', configured, versions, warnings };
}

/** Refreshes the key of a node that has a key service. Returns a warning about an incomplete move, or null. */
export async function findKeyServiceProblem(sseKey: SseKey): Promise<string | null> {
  try {
    if (await sseKey.refresh()) return null;
    return needsService(await sseKey.read()) ? PARTLY_MOVED : NOT_MOVED;
  } catch (error) {
    if (isKeyUnavailable(error)) return null;
    throw error;
  }
}

/** Returns why this node cannot use the key service that holds the key, or null. */
export async function findKeyServiceOutage(sseKey: SseKey): Promise<string | null> {
  try {
    await sseKey.probe();
    return null;
  } catch (error) {
    if (!isKeyUnavailable(error)) throw error;
    const mismatch = describeMismatch(await sseKey.read(), sseKey.serviceId);
    return mismatch === null ? error.message : `${mismatch} ${error.message}`;
  }
}

function needsService(record: SseKeyRecord | null): boolean {
  return record?.versions.some(({ service }) => service !== null) ?? false;
}

/** Vault reports a wrong key name as it does a replaced key, whose remedies would give up readable objects. */
function describeMismatch(record: SseKeyRecord | null, configured: string | null): string | null {
  const service = record?.versions.find(({ id }) => id === record.currentId)?.service ?? null;
  if (service === null || configured === null || service === configured) return null;
  return `The key was wrapped by ${service}, but this node uses ${configured}. All nodes need the same settings.`;
}
