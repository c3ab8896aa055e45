/** Runs the import of a conversion in this process, from a volume in memory to a gateway without identities. */
import { Progress } from '../../src/migration/conversion/progress.ts';
import type { UncarriedEntry } from '../../src/migration/conversion/uncarried-list.ts';
import { VolumeImport, type VolumeImportOptions } from '../../src/migration/conversion/volume-import.ts';
import { scanVolume } from '../../src/migration/conversion/volume-scan.ts';
import { Endpoint } from '../../src/migration/copy/endpoint.ts';
import { NodeHttpClient } from '../../src/platform/runtime/http/node-http-client.ts';
import { NodeClock } from '../../src/platform/runtime/node-clock.ts';
import type { MinioVolumeBuilder } from './minio-volume-builder.ts';
import { ROOT_KEY, type S3Gateway } from './s3-gateway.ts';

export async function importBuiltVolume(
  gateway: S3Gateway,
  builder: Pick<MinioVolumeBuilder, 'open'>,
  options: Partial<VolumeImportOptions> = {},
): Promise<{ readonly uncarried: UncarriedEntry[]; readonly differences: string[] }> {
  const clock = new NodeClock();
  const deps = { clock, http: new NodeHttpClient({ bytesMax: 2 ** 20 }) };
  const target = new Endpoint(deps, 'dht', [`http://${gateway.host}`], { key: ROOT_KEY, region: 'us-east-1' });
  const volume = await builder.open();
  const scan = await scanVolume(volume, undefined, () => undefined, null);
  const result = { uncarried: [] as UncarriedEntry[], differences: [] as string[] };
  const volumeImport = new VolumeImport(
    {
      ...{ clock, volume, target, progress: new Progress(clock), minioStoppedMs: 0, isSingleNode: true },
      onDifference: (text) => void result.differences.push(text),
      onUncarried: (entry) => void result.uncarried.push(entry),
    },
    { scan, rootUser: '', ...options },
  );
  await volumeImport.importSettings();
  await volumeImport.importObjects();
  return result;
}
