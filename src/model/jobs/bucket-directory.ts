/**
 * Lists every bucket name, including those of deleted buckets, for the scan. A listing reports the version of each
 * bucket's record, so only the records that have changed since the last scan are read.
 */
import { LRUCache } from 'lru-cache';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { equalBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import { isHeld } from '../buckets/bucket.ts';
import { decodeBucketRecord } from '../buckets/bucket-codec.ts';
import type { Buckets } from '../buckets/buckets.ts';
import type { CopySettings } from '../buckets/copy-state.ts';
import { listAbortPrefixes, type LifecycleRule } from '../buckets/lifecycle-rules.ts';
import type { Documents } from '../../documents/documents.ts';
import { BUCKET_PREFIX } from '../../documents/reserved-names.ts';
import type { Seq } from '../records/seq.ts';
import { isBuiltIn } from '../records/records.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';

export interface ListedBucket {
  readonly name: string;
  /** Of the bucket's record. */
  readonly version: Ballot;
}

/** What the scan needs to know about the latest bucket with a name. */
export interface BucketSummary extends ListedBucket {
  readonly id: Seq;
  readonly firstId: Seq;
  readonly isDeleted: boolean;
  readonly retainsSlash: boolean;
  /** The enabled rules. None while replication is held. */
  readonly rules: readonly LifecycleRule[];
  /** Null unless the bucket has both replication and `rules`. */
  readonly copySettings: CopySettings | null;
  /** See `listAbortPrefixes`. */
  readonly abortPrefixes: readonly string[];
}

const SUMMARY_BYTES = 300;
/** Parsed rules take 4 to 7 times the size of their JSON. */
const BYTES_PER_JSON_CHARACTER = 8;
const MAX_CACHED_BYTES = 32 * 2 ** 20;

export class BucketDirectory {
  readonly #registers: Pick<Registers, 'list'>;
  readonly #documents: Documents;
  readonly #buckets: Pick<Buckets, 'getRecoveryEpoch'>;
  readonly #summaries = new LRUCache<string, BucketSummary & { readonly recoveryEpoch: number }>({
    maxSize: MAX_CACHED_BYTES,
    sizeCalculation: ({ rules, copySettings, abortPrefixes }) =>
      SUMMARY_BYTES + BYTES_PER_JSON_CHARACTER * JSON.stringify([rules, copySettings, abortPrefixes]).length,
  });

  constructor(registers: Pick<Registers, 'list'>, documents: Documents, buckets: Pick<Buckets, 'getRecoveryEpoch'>) {
    this.#registers = registers;
    this.#documents = documents;
    this.#buckets = buckets;
  }

  /** Yields the names from `first` on, in order. @throws DhtError without a quorum. */
  async *list(first: string): AsyncGenerator<ListedBucket> {
    const from = { name: BUCKET_PREFIX + first, isInclusive: true };
    const request = { prefix: BUCKET_PREFIX, from, delimiter: null, limit: MAX_LIST_PAGE_SIZE, includesHidden: true };
    let cursor: string | null = null;
    do {
      const page = await this.#registers.list({ ...request, cursor });
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      for (const { name, version } of page.objects) yield { name: name.slice(BUCKET_PREFIX.length), version };
      cursor = page.cursor;
    } while (cursor !== null);
  }

  /** @throws DhtError without a quorum. */
  async describe({ name, version }: ListedBucket): Promise<BucketSummary> {
    const cached = this.#summaries.get(name);
    const recoveryEpoch = this.#buckets.getRecoveryEpoch();
    if (cached?.recoveryEpoch === recoveryEpoch && equalBallots(cached.version, version)) return cached;
    const document = await this.#documents.read(BUCKET_PREFIX + name);
    if (document === null) throw new DhtError('DHT_ERR_DATA_DAMAGED', 'The record of a listed bucket is missing.');
    const record = decodeBucketRecord(document.value);
    const isDeleted = record.state === 'deleted';
    // The target may have a newer version of a held bucket's key, which a replicated expiration would delete.
    const rules =
      isDeleted || isHeld(record, recoveryEpoch) ? [] : record.lifecycle.filter(({ isEnabled }) => isEnabled);
    const retainsSlash = !isDeleted && record.leadingSlash === 'retained';
    const copySettings =
      isDeleted || rules.length === 0 || record.replication === null
        ? null
        : { id: record.id, replication: record.replication, recoveryEpoch: record.recoveryEpoch };
    const summary = {
      name,
      version,
      id: record.id,
      firstId: record.firstId,
      isDeleted,
      retainsSlash,
      rules,
      copySettings,
      abortPrefixes: isDeleted ? [] : listAbortPrefixes(record.lifecycle),
      recoveryEpoch,
    };
    this.#summaries.set(name, summary);
    return summary;
  }
}

/** Classifies the bucket ID of a head or an upload. A live bucket also contains heads with the built-in ID. */
export function classifyBucketId(bucket: BucketSummary, id: Seq): 'live' | 'deleted' | 'unknown' {
  if (isBuiltIn({ id })) return bucket.isDeleted ? 'unknown' : 'live';
  if (id < bucket.firstId || id > bucket.id) return 'unknown';
  return id < bucket.id || bucket.isDeleted ? 'deleted' : 'live';
}
