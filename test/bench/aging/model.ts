/** The versions that a bucket should hold. */

/** Unix milliseconds between which something happens. */
export interface Interval {
  readonly fromMs: number;
  readonly toMs: number;
}

export interface ListedVersion {
  readonly key: string;
  /** "null" in an unversioned bucket. */
  readonly versionId: string;
  /** Without quotes. Empty for a delete marker. */
  readonly etag: string;
}

export interface ModelVersion extends ListedVersion {
  /** Null for a delete marker. */
  readonly body: Buffer | null;
  /** From when a lifecycle rule may remove it, and by when it must have. */
  due: Interval;
}

/** Describes each difference between the model and a complete listing that was made during `time`. */
export function findDifferences(
  model: readonly ModelVersion[],
  listing: readonly ListedVersion[],
  time: Interval,
): string[] {
  const describe = ({ key, versionId, etag }: ListedVersion): string => `${key} (version ${versionId}, ETag ${etag})`;
  const listed = new Set(listing.map(describe));
  const required = new Set(model.filter(({ due }) => due.fromMs > time.toMs).map(describe));
  const allowed = new Set(model.filter(({ due }) => due.toMs > time.fromMs).map(describe));
  return [
    ...[...required.difference(listed)].map((version) => `${version} is missing`),
    ...[...listed.difference(allowed)].map((version) => `${version} should be gone`),
  ];
}
