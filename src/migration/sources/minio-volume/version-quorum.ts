/** Decides from the drives' copies of an xl.meta which versions a key has. */
import { describeDamage } from './damage.ts';
import type { SetDrive, ErasureSet } from './drive-formats.ts';
import type { VolumeProblem } from './minio-volume.ts';
import { createDamagedVersion, type StoredVersion } from './stored-version.ts';
import type { XlMeta } from './xl-meta.ts';

/** What the drives of one set know about a key. A drive that is in neither collection could have anything. */
export interface SetCopies {
  readonly set: ErasureSet;
  readonly copies: ReadonlyMap<SetDrive, XlMeta>;
  /** The drives that certainly have no xl.meta. */
  readonly absent: readonly SetDrive[];
}

export interface AgreedVersion {
  readonly version: StoredVersion;
  readonly source: SetCopies;
}

/** Returns whether so many drives are unknown that an acknowledged version could be on none of the others. */
export function lacksQuorum({ set, copies, absent }: SetCopies): boolean {
  if (copies.size === 0) return set.size === 0 || absent.length <= set.size / 2;
  return copies.size + absent.length < set.size / 2;
}

/** Returns the versions, newest first. */
export function agreeOnVersions(sources: readonly SetCopies[]): readonly AgreedVersion[] {
  const agreed: AgreedVersion[] = [];
  for (const source of sources) {
    const ids = new Set<string>();
    for (const { versions } of source.copies.values()) for (const id of versions.keys()) ids.add(id);
    for (const id of ids) {
      const version = agreeOnVersion(source, id);
      if (version !== null) agreed.push({ version, source });
    }
  }
  agreed.sort(compareAge);
  if (sources.length === 1) return agreed;
  const byId = Map.groupBy(agreed, ({ version }) => version.attributes.versionId);
  return [...byId.values()].flatMap(([newest, ...others]) => (newest === undefined ? [] : mergeSets(newest, others)));
}

function agreeOnVersion({ set, copies, absent }: SetCopies, id: string): StoredVersion | null {
  const votes = new Map<StoredVersion, number>();
  const size = set.size || copies.size;
  let denials = set.size === 0 ? 0 : absent.length;
  for (const [drive, { versions }] of copies) {
    const version = versions.get(id)?.version;
    if (version?.isHidden === false) votes.set(version, (votes.get(version) ?? 0) + 1);
    else if (version !== undefined || !drive.isHealing) denials++;
  }
  const candidates = [...votes.keys()];
  const [candidate] = candidates;
  // The remains of a failed write, or of a deletion that some drives missed.
  if (candidate === undefined || denials > size / 2) return null;
  const getQuorum = (version: StoredVersion): number => (set.size === 0 ? size / 2 : getReadQuorum(set, version));
  const [winner, rival] = candidates.filter((version) => (votes.get(version) ?? 0) >= getQuorum(version));
  if (winner !== undefined && rival === undefined) return winner;
  // A problem that all copies have, such as an unknown format, says more than their disagreement.
  const problem = candidates.every(({ layout }) => layout === null) ? candidate.attributes.problem : null;
  return markDamaged(candidate, problem ?? describeDamage('no quorum of its drives agrees about it'));
}

function getReadQuorum({ size }: ErasureSet, { layout, attributes }: StoredVersion): number {
  return Math.max(size / 2, attributes.size === 0 ? 0 : (layout?.dataShards ?? 0));
}

/**
 * An interrupted decommission or rebalance leaves a version in two pools, and MinIO serves the newer of two null
 * versions. Within a pool, a key belongs to only one set.
 */
function mergeSets(newest: AgreedVersion, others: readonly AgreedVersion[]): AgreedVersion {
  const isSuperseded = ({ version, source }: AgreedVersion): boolean =>
    source.set.pool !== newest.source.set.pool &&
    (version.digest === newest.version.digest ||
      (version.attributes.versionId === 'null' &&
        version.layout !== null &&
        version.modifiedNs < newest.version.modifiedNs));
  if (others.every(isSuperseded)) return newest;
  const advice = 'finish any decommission or rebalance, and heal it in MinIO';
  return { ...newest, version: markDamaged(newest.version, describeDamage('erasure sets disagree about it', advice)) };
}

function markDamaged({ attributes, modifiedNs }: StoredVersion, problem: VolumeProblem): StoredVersion {
  return createDamagedVersion(attributes.versionId, modifiedNs, problem);
}

/** Equal times keep their stored order. */
function compareAge(a: AgreedVersion, b: AgreedVersion): number {
  return Number(b.version.modifiedNs - a.version.modifiedNs);
}
