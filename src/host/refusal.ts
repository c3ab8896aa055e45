import { formatCode, getCodeWidth, getLayoutCode } from '../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../common/domain/errors/error-catalog.ts';
import type { Log } from '../common/ports/log.ts';
import type { RequiredParity } from '../compat/minio/server/storage-class.ts';
import type { ExternalKeyId } from '../model/encryption/object-cipher.ts';
import type { NodeDeps } from '../node/lifecycle/node-options.ts';
import { quoteDryRun } from '../node/status/capacity/code-capacity.ts';
import { formatConversion } from '../node/status/previews/code-offer.ts';
import type { NodeSettings } from '../config/settings.ts';

/** The settings forbid the node to bootstrap or serve a cluster. Starting it again would not help. */
export class RefusalError extends DhtError {
  constructor(message: string) {
    super('DHT_ERR_SETTING_INVALID', message);
  }
}

/** Returns the error to exit with if the node is about to bootstrap a cluster. Joining one is always allowed. */
export function checkInitialNodes({ code, join, bootstrapExpect }: NodeSettings): RefusalError | null {
  const count = Math.max(1, Math.min(join.length, bootstrapExpect));
  if (code === null || count >= getCodeWidth(code)) return null;
  const width = getCodeWidth(code);
  return new RefusalError(
    `--code ${formatCode(code)} needs ${width} nodes, but the cluster would start with ${count}. List at least ` +
      `${width} nodes in --join and set --bootstrap-expect ${width}, or use that many drives. To start ` +
      `smaller, omit --code, add nodes, and run "dht topology code ${formatCode(code)}"`,
  );
}

export function getParity(cluster: {
  readonly replicas: number;
  readonly coding?: { readonly parityShards: number } | undefined;
}): number {
  return cluster.coding?.parityShards ?? cluster.replicas - 1;
}

/**
 * Returns the error to exit with if the cluster has less parity than required. More is only logged, so that a host
 * with an outdated variable still restarts after a conversion.
 */
export function checkParity(parity: RequiredParity, actual: number, log: Log): RefusalError | null {
  if (actual > parity.shards && parity.variable === 'MINIO_STORAGE_CLASS_STANDARD')
    log.warn('Bootstrap-only setting is ignored', { detail: describeParity(parity, actual) });
  return checkMinParity(parity, actual);
}

function checkMinParity(parity: RequiredParity, actual: number): RefusalError | null {
  return actual < parity.shards ? new RefusalError(describeParity(parity, actual)) : null;
}

/** Refuses a cluster with too little parity before the join, because a node that joined and exited would degrade it. */
export function createJoinCheck(
  parity: RequiredParity | null,
  refuse: (error: RefusalError) => void,
): NodeDeps['authorizeJoin'] {
  if (parity === null) return undefined;
  return (layout) => {
    const error = checkMinParity(parity, getLayoutCode(layout).parityShards);
    if (error !== null) refuse(error);
    return error === null;
  };
}

/** Returns the error to exit with if this host and the cluster both have a KMS key, and the keys differ. */
export function checkKmsKey(own: ExternalKeyId | null, actual: ExternalKeyId | null): RefusalError | null {
  if (own === null || actual === null || own.fingerprint === actual.fingerprint) return null;
  return new RefusalError(
    `MINIO_KMS_SECRET_KEY is a different key than the cluster's KMS key "${actual.name}". Use the cluster's ` +
      'current key. If it is lost, see docs/operations/credentials.md#lost-kms-key',
  );
}

function describeParity({ variable, shards, code }: RequiredParity, actual: number): string {
  const command = code === undefined ? 'dht topology code' : formatConversion(code, actual);
  return (
    `${variable} is EC:${shards}, but the cluster has a parity of ${actual}. The variable applies ` +
    `only to a new cluster. Start all hosts without it, and once their drives have joined, run ` +
    `${quoteDryRun(command)}. Afterward it may be set again`
  );
}
