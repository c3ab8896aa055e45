/** Finds what MinIO has changed in a converted volume, and sets aside what is merely unreadable. */
import { SYSTEM_BUCKET } from '../sources/minio-volume/drive-formats.ts';
import type { MinioKey, MinioVolume } from '../sources/minio-volume/minio-volume.ts';
import type { Contents } from './conversion-rules.ts';
import type { ConversionState } from './conversion-state.ts';
import { isSameFingerprint } from './fingerprint.ts';
import { getLastActivity } from './run-evidence.ts';
import type { VolumeScan } from './volume-scan.ts';

/** Temporary credentials and their mappings are no change. */
const IDENTITY_DIRECTORIES = ['policies', 'groups', 'users', 'service-accounts', 'policydb/users', 'policydb/groups'];

export interface ChangeScanDeps {
  readonly volume: MinioVolume;
  readonly scan: (volume: MinioVolume) => Promise<VolumeScan>;
  /** Whether the key was not converted, so that its damage is part of the fingerprint. */
  readonly isListed: (bucket: string, key: string) => boolean;
}

/** Damage alters a digest too. A damaged part therefore keeps its recorded one, unless it has a version that is new. */
export async function scanForChanges(deps: ChangeScanDeps, state: ConversionState): Promise<Contents> {
  const { volume, isListed } = deps;
  const sinceMs = getLastActivity(state.traces);
  const isNew = (key: MinioKey | null): boolean => key?.versions.some((it) => it.modifiedMs > sinceMs) ?? false;
  const [damaged, written] = [new Set<string>(), new Set<string>()];
  const { fingerprint, minioBytes, buckets, identities } = await deps.scan({
    ...volume,
    async *walk(bucket, options) {
      for await (const key of volume.walk(bucket, options)) {
        if (isNew(key)) written.add(bucket);
        if (hasUnknownMetadata(key) && !isListed(bucket, key.key)) damaged.add(bucket);
        yield key;
      }
    },
  });
  const hasNewIdentity = async (): Promise<boolean> => {
    for (const directory of IDENTITY_DIRECTORIES)
      for await (const key of volume.walk(`${SYSTEM_BUCKET}/config/iam/${directory}`)) if (isNew(key)) return true;
    return false;
  };
  const unknownSettings = new Set<string>();
  for (const { name, problem } of buckets)
    if (problem !== null && !isNew(await volume.readKey(SYSTEM_BUCKET, `buckets/${name}/.metadata.bin`)))
      unknownSettings.add(name);
  const areIdentitiesUnknown = identities.problems.length > 0 && !(await hasNewIdentity());
  const recorded = new Map(state.fingerprint.buckets.map((bucket) => [bucket.name, bucket]));
  const known = {
    ...fingerprint,
    identities: (areIdentitiesUnknown && state.fingerprint.identities) || fingerprint.identities,
    buckets: fingerprint.buckets.map((found) => {
      const { name } = found;
      const { settings, keys } = recorded.get(name) ?? found;
      return {
        name,
        settings: unknownSettings.has(name) ? settings : found.settings,
        keys: damaged.has(name) && !written.has(name) ? keys : found.keys,
      };
    }),
  };
  return { fingerprint: known, minioBytes, isPartial: !isSameFingerprint(known, fingerprint) };
}

/** A version about which the drives disagree has no ETag. A missing shard does not affect the key's digest. */
function hasUnknownMetadata({ problem, versions }: MinioKey): boolean {
  return problem !== null || versions.some((version) => version.problem !== null && version.etag === '');
}
