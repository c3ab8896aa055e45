import { NODE_TUNING } from '../../node/lifecycle/node-tuning.ts';
import { resolve } from 'node:path';
import type { NodeSettings } from '../../config/settings.ts';
import { getAdvertisedAddress, listPlannedNodes } from '../../config/parse-settings.ts';
import { truncateDrivePath } from '../../common/domain/drives/member-drive.ts';
import { formatAddress } from '../../common/domain/cluster/node-address.ts';
import { PROTOCOL_VERSIONS } from '../../common/domain/cluster/protocol-versions.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import type { NodeOptions } from '../../node/lifecycle/node-options.ts';
import { fitOpenFiles } from '../../platform/runtime/network/connection-limits.ts';
import { getNodeFileLimit } from './limits.ts';
import { planMemory } from '../../platform/runtime/process/memory-limit.ts';
import { IMPLIED_PROFILES } from '../../upgrade/profile/profile-upgrade.ts';

/** A conversion reads each object once, right after writing it, and shares the memory with its reader. */
const CONVERSION_CACHES = { recordCacheBytes: 2 ** 20, bodyCacheBytes: 2 * 2 ** 20 };

/** Long enough for a nightly copy. */
const PLAIN_COPY_RETENTION_MS = 12 * 3_600_000;

/** Converts user-facing settings to the options of a DhtNode. */
export function toNodeOptions(
  settings: NodeSettings,
  { command, volumes, hostVolumes = volumes, defaultWeight, conversionKey }: ServerOptions,
  listenHost: string,
  transport: 'tls-psk' | 'plaintext',
  acceptedConnectionsMax: number,
): NodeOptions {
  const { host, port, replicas, code, keyBits, tokens, candidates, s3Profile } = settings;
  const isExplicit = (key: keyof NodeSettings): boolean => settings.explicitKeys?.includes(key) === true;
  const isPlanned = command === 'server' && !isExplicit('code') && !isExplicit('replicas');
  const openFilesMax = fitOpenFiles(getNodeFileLimit(settings));
  return {
    address: { host, port },
    advertise: settings.advertise === null ? null : formatAddress(getAdvertisedAddress(settings)),
    listenHost,
    dataDirectory: resolve(settings.dataDir),
    drive: {
      host: getAdvertisedAddress(settings).host,
      // The data directory of `dht server` is hidden inside the volume that the operator names.
      path: truncateDrivePath(resolve(volumes[0] ?? settings.dataDir)),
      directoryCount: settings.directoryCount ?? 1,
    },
    hostVolumes: hostVolumes.map((path) => resolve(path)),
    join: settings.join.map(formatAddress),
    bootstrapExpect: settings.bootstrapExpect,
    listPlannedNodes: () => listPlannedNodes(settings),
    isAutoJoinDisabled: settings.noJoin,
    ...(settings.restore !== null && {
      restore: { id: settings.restore, without: settings.restoreWithout.map(formatAddress) },
    }),
    ring: {
      keyBits,
      replicas,
      tokensPerNode: tokens,
      candidatesPerToken: candidates,
      ...(code && { code }),
      // Converted buckets must treat keys and ACLs as MinIO did.
      s3Profile: conversionKey === undefined ? s3Profile : 'minio',
    },
    explicitRing: {
      ...(isExplicit('s3Profile') && { s3Profile }),
      ...(isExplicit('code') && code && { code }),
      ...(isExplicit('replicas') && { replicas }),
      ...(isExplicit('keyBits') && { keyBits }),
      ...(isExplicit('tokens') && { tokensPerNode: tokens }),
      ...(isExplicit('candidates') && { candidatesPerToken: candidates }),
      ...(isExplicit('weight') && settings.weight !== 'auto' && { weight: settings.weight }),
    },
    ...(isPlanned && { plannedCode: code ?? { dataShards: 1, parityShards: replicas - 1 } }),
    impliedProfile: IMPLIED_PROFILES[command],
    zone: settings.zone,
    machine: settings.machine,
    weight: isExplicit('weight') ? settings.weight : defaultWeight,
    // `outAfter` is the public setting for how many seconds a member may be down before it is removed automatically.
    outAfterMs: settings.outAfter === 0 ? null : settings.outAfter * 1000,
    metricsPerPeer: settings.metricsPerPeer,
    transport,
    versions: { min: PROTOCOL_VERSIONS.min, max: settings.protocolMax },
    tuning: {
      ...NODE_TUNING,
      store: { ...toStoreTuning(settings, conversionKey !== undefined), openFilesMax },
      bodies: { ...NODE_TUNING.bodies, handlesMax: openFilesMax },
      peer: { ...NODE_TUNING.peer, acceptedConnectionsMax },
    },
  };
}

function toStoreTuning(settings: NodeSettings, isConverting: boolean): typeof NODE_TUNING.store {
  return {
    ...NODE_TUNING.store,
    ...(isConverting && CONVERSION_CACHES),
    retentionMs: PLAIN_COPY_RETENTION_MS,
    indexBytesMax: planMemory(settings).cacheMib * 2 ** 20,
    space: {
      ...NODE_TUNING.store.space,
      reserveMib: settings.diskReserve,
      lendsReserve: isConverting && settings.minioFiles !== 'keep',
      directoryCount: settings.directoryCount ?? 1,
    },
  };
}
