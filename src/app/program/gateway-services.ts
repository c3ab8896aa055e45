/** Builds the gateway's object, bucket and identity services on top of the node's replicated key-value store. */
import type { NodeSettings } from '../config/settings.ts';
import { Documents } from '../../model/documents/documents.ts';
import type { ErrorCode } from '../../common/domain/error-catalog.ts';
import type { ObjectService } from '../../common/domain/object-operation.ts';
import type { AuditLog } from '../../api/http/audit-log.ts';
import { findTokenKey, type BearerToken } from '../../api/http/bearer-tokens.ts';
import type { S3Service } from '../../api/s3/s3-request.ts';
import { AuthRequirement } from '../../model/identity/auth-requirement.ts';
import { Identities } from '../../model/identity/identities.ts';
import { Keyring } from '../../model/identity/keyring.ts';
import type { DhtNode } from '../../node/lifecycle/dht-node.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { DAY_MS } from '../../model/objects/lifecycle-rules.ts';
import { ObjectModel } from '../../model/objects/object-model.ts';
import { type ClusterSecret, deriveSecret } from '../../platform/runtime/cluster-secret.ts';
import { PART_GC_OPTIONS } from '../../model/objects/garbage-collector.ts';

export interface GatewayServicesDeps {
  /** Returns null until the node has started. */
  readonly node: () => DhtNode | null;
  /** Returns null if there is no secret or it has not been loaded yet. */
  readonly clusterSecret: () => ClusterSecret | null;
  /** Returns the tokens from --gateway-tokens-file. */
  readonly tokens: () => readonly BearerToken[];
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Null if auditing is off. */
  readonly audit: AuditLog | null;
}

const HOUR_MS = 3600_000;

export interface GatewayServices extends S3Service {
  readonly identities: Identities;
  readonly authRequirement: AuthRequirement;
  readonly keyring: Keyring;
}

export function createGatewayServices(
  settings: NodeSettings,
  { node, clusterSecret, tokens, clock, random, log, audit }: GatewayServicesDeps,
): GatewayServices {
  const registers = createLazyRegisters(node);
  const lifecycleDayMs = settings.lifecycleDay * 1000;
  const { rootAccessKey, rootSecretKey } = settings;
  const rootKey =
    rootAccessKey === null || rootSecretKey === null ? null : { id: rootAccessKey, secret: rootSecretKey };
  const wrappingKeys = (): readonly Buffer[] => {
    const secrets = clusterSecret()?.accepted ?? (rootKey === null ? [] : [Buffer.from(rootKey.secret)]);
    // 'vault' is the keyring's key-derivation label. Stored keys depend on it.
    return secrets.map((secret) => deriveSecret(secret, 'vault'));
  };
  const documents = new Documents(registers);
  const keyring = new Keyring({ documents, random: random.fork('vault'), wrappingKeys });
  const owns = (name: string): boolean => node()?.ownsKey(name) ?? false;
  const isSingleNode = (): boolean => node()?.isSingleNode ?? false;
  const store = new ObjectModel(
    {
      registers,
      clock,
      random: random.fork('objects'),
      log,
      owns,
      isSingleNode,
      keyWrapper: keyring,
      onLifecycleAction: (action) => audit?.recordLifecycleAction(action),
    },
    {
      garbageCollector: PART_GC_OPTIONS,
      lifecycle: { dayMs: lifecycleDayMs, scanIntervalMs: Math.min(HOUR_MS, lifecycleDayMs * (HOUR_MS / DAY_MS) * 6) },
    },
  );
  const identities = new Identities({
    documents,
    keyring,
    clock,
    random: random.fork('access keys'),
    log,
    rootKey: () => rootKey,
    isTokenName: (name) => findTokenKey(name, tokens()) !== null,
  });
  return {
    store,
    identities,
    authRequirement: new AuthRequirement(documents),
    keyring,
    region: settings.s3Region,
    findUser: async (name) => (await identities.findUser(name)) ?? findTokenKey(name, tokens())?.user ?? null,
    findAccessKey: async (id) => findTokenKey(id, tokens()) ?? (await identities.findKey(id)),
  };
}

/**
 * Returns a proxy for the node's key-value store (one register per key). Until the node has started, every operation
 * fails with DHT_ERR_NOT_READY.
 */
function createLazyRegisters(node: () => DhtNode | null): ObjectService {
  const notReady: { readonly code: ErrorCode; readonly detail: string } = {
    code: 'DHT_ERR_NOT_READY',
    detail: 'the node is starting',
  };
  const notApplied = Promise.resolve({ kind: 'not-applied', ...notReady } as const);
  return {
    put: (request) => node()?.objects.put(request) ?? notApplied,
    putStream: (request) => node()?.objects.putStream(request) ?? notApplied,
    updateMetadata: (request) => node()?.objects.updateMetadata(request) ?? notApplied,
    delete: (request) => node()?.objects.delete(request) ?? notApplied,
    get: (request) => node()?.objects.get(request) ?? Promise.resolve({ kind: 'unavailable', ...notReady }),
    list: (request) => node()?.objects.list(request) ?? Promise.resolve({ kind: 'failed', ...notReady }),
  };
}
