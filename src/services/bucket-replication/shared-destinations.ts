/** Finds the buckets of this cluster whose copies could replace those of another, when either may have no other. */
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import { prefixesOverlap, type ReplicationConfig } from '../../model/buckets/replication-rules.ts';
import type { Resync } from './resync.ts';
import type { Targets } from './targets.ts';

export interface SharedDestinationsDeps {
  readonly buckets: Pick<Buckets, 'scan'>;
  readonly resync: Pick<Resync, 'listBucketNames'>;
  readonly targets: Pick<Targets, 'find'>;
}

/** Every method throws DhtError if the system records have no quorum. */
export class SharedDestinations {
  readonly #deps: SharedDestinationsDeps;

  constructor(deps: SharedDestinationsDeps) {
    this.#deps = deps;
  }

  /**
   * Returns why the bucket cannot have the configuration, or null. A conflict that the previous configuration had too
   * is accepted, so that the rules of an earlier release or an import can be applied again.
   *
   * @param newEndpoint - Replaces the registered endpoint of the target in `config`.
   */
  async findProblem(
    name: string,
    previous: ReplicationConfig | null,
    config: ReplicationConfig,
    newEndpoint?: string,
  ): Promise<string | null> {
    const conflicts = await this.#listConflicts(name, config, newEndpoint);
    const accepted = previous === null || conflicts.length === 0 ? [] : await this.#listConflicts(name, previous);
    const other = conflicts.find((conflict) => !accepted.includes(conflict));
    if (other === undefined) return null;
    return (
      `Bucket ${other} already replicates overlapping prefixes to ${config.destination.bucket} at this endpoint. ` +
      `A rule does not replicate deletes, so ${name} and ${other} could overwrite the last copy of an object. ` +
      'Use another destination bucket, or prefixes that do not overlap.'
    );
  }

  async #listConflicts(name: string, config: ReplicationConfig, newEndpoint?: string): Promise<string[]> {
    const { buckets, resync } = this.#deps;
    const { target, bucket: destination } = config.destination;
    const conflicts: string[] = [];
    await buckets.scan(
      (await resync.listBucketNames()).filter((other) => other !== name),
      async ({ name: other, replication }) => {
        if (replication?.destination.bucket !== destination || !hasArchiveOverlap(config, replication)) return;
        const otherTarget = replication.destination.target;
        const isSameEndpoint =
          otherTarget === target ||
          (await this.#findEndpoint(otherTarget)) === (newEndpoint ?? (await this.#findEndpoint(target)));
        if (isSameEndpoint) conflicts.push(other);
      },
      { onLost: () => null },
    );
    return conflicts;
  }

  async #findEndpoint(target: string): Promise<string | undefined> {
    return (await this.#deps.targets.find(target).catch(ignoreLost))?.endpoint;
  }
}

/** Includes disabled rules, because a paused archive still holds last copies. */
function hasArchiveOverlap({ rules }: ReplicationConfig, other: ReplicationConfig): boolean {
  return rules.some((a) =>
    other.rules.some((b) => prefixesOverlap(a.prefix, b.prefix) && !(a.replicatesDeletes && b.replicatesDeletes)),
  );
}
