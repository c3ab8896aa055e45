/** Gives a private cluster the shape of the real one, in a temporary directory. */
import { posix } from 'node:path';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { MIN_RESERVE_BYTES } from '../../../common/domain/drives/space-level.ts';
import { LOOPBACK } from '../../../config/parse-settings.ts';
import { createScratchDirectory } from '../../../platform/runtime/conversion/scratch-directory.ts';
import { NodeLocalPorts } from '../../../platform/runtime/network/node-local-ports.ts';
import { NodeRandom } from '../../../platform/runtime/secrets/node-random.ts';
import { rejectConversion } from '../../sources/minio-volume/volume-refusal.ts';
import type { ServerSetup } from '../private-cluster.ts';
import { getDataDirectory } from '../state-files.ts';

const MIN_FREE_BYTES = 4 * MIN_RESERVE_BYTES;
const SECRET_BYTES = 32;
/** Below the ephemeral ports, and apart from those that `dht server` derives. */
const PORTS = { first: 12_000, count: 7_000 };

/**
 * Deletes the directory afterward. The cluster's secret is only in memory, so what a kill leaves has no usable key.
 *
 * @param use - Also receives the free space of the directory.
 * @throws DhtError DHT_ERR_MINIO_VOLUME if no temporary directory is usable.
 */
export async function withScratchSetup<T>(
  { environment, settings, options, drives }: ServerSetup,
  use: (setup: ServerSetup, freeBytes: number) => Promise<T>,
): Promise<T> {
  const random = new NodeRandom();
  const port = await findPorts(random, options.volumes.length);
  const scratch =
    (await createScratchDirectory(MIN_FREE_BYTES, options.volumes)) ??
    rejectConversion(
      `the dry run needs a writable directory outside MinIO's drives, with ${formatBytes(MIN_FREE_BYTES)} free. ` +
        'Mount one at /tmp, or name one in TMPDIR',
    );
  try {
    const volumes = options.volumes.map((_, i) => posix.join(scratch.path, String(i)));
    for (const volume of volumes) await scratch.makeDirectory(getDataDirectory(volume));
    const setup: ServerSetup = {
      environment,
      drives: drives && { ...drives, hostList: null },
      options: { ...options, volumes },
      settings: {
        ...settings,
        ...{ host: 'localhost', port, listen: LOOPBACK, advertise: null },
        ...{ join: [], bootstrapExpect: 0, noJoin: false, restore: null },
        ...{ kubernetesStatefulSet: null, kubernetesSecret: null, kubernetesSecretDir: null },
        ...{ clusterSecret: random.hex(SECRET_BYTES), clusterSecretFile: null, insecureTransport: false },
        ...{ dataDir: volumes.map(getDataDirectory).join(), diskReserve: MIN_RESERVE_BYTES / 2 ** 20 },
      },
    };
    return await use(setup, scratch.freeBytes);
  } finally {
    await scratch.remove();
  }
}

/** Returns the first of `count` consecutive free ports. */
async function findPorts(random: NodeRandom, count: number): Promise<number> {
  const first = PORTS.first + Math.floor(random.float() * PORTS.count);
  const busy = await new NodeLocalPorts().findBusyPorts(Array.from({ length: count }, (_, i) => first + i));
  // Any other failure would recur, and the nodes report it.
  return busy.some(({ code }) => code === 'EADDRINUSE') ? await findPorts(random, count) : first;
}
