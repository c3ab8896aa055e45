/** Spares the scans of an idle node their walk of the index. Holds at most two fingerprints per bucket. */
import type { Section } from './local-source.ts';

export class FingerprintCache {
  readonly #fingerprints = new Map<string, string | null>();
  #revision: string | null = null;

  /**
   * Returns the section's fingerprint, and calls `compute` unless it is known for the current revision.
   *
   * @param getRevision - Identifies the node's records and the spans that it scans. Null disables the cache.
   */
  async get(
    { bucket, phase, after }: Section,
    getRevision: () => string | null,
    compute: () => Promise<string | null>,
  ): Promise<string | null> {
    const revision = getRevision();
    if (revision === null || after !== null) return await compute();
    if (revision !== this.#revision) this.#fingerprints.clear();
    this.#revision = revision;
    const key = `${phase}/${bucket}`;
    const cached = this.#fingerprints.get(key);
    if (cached !== undefined) return cached;
    const fingerprint = await compute();
    if (revision === getRevision() && revision === this.#revision) this.#fingerprints.set(key, fingerprint);
    return fingerprint;
  }
}
