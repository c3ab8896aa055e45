/**
 * Mutants of the outbox, crash recovery, the orphan check and usage counting. Each entry is [description of the bug,
 * original code, replacement].
 */
import { createMutants, type Mutant } from './mutant.ts';

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/model/jobs/outbox.ts',
    ['test/unit/model/jobs/outbox.test.ts'],
    [
      ['events that were not delivered are removed', 'seqs.has(event.seq) &&', ''],
      [
        'an event is removed for every subscription',
        'id !== subscription || !isDelivered(event)',
        '!isDelivered(event)',
      ],
      [
        'a latest-state flag is cleared despite a later commit',
        '&& head.dirty[subscription] === delivered.dirty[subscription]',
        '',
      ],
      ['events are delivered without confirming the bucket', 'await buckets.confirmExists({ name, id })', 'true'],
      [
        'the events of an unknown bucket are dropped',
        "if (state === 'deleted') return null;",
        "if (state !== 'live') return null;",
      ],
      [
        'cached settings prove that a subscription was removed',
        'isSubscribed(cached) ? cached : await buckets.findUncached(name)',
        'cached',
      ],
      [
        'events without a consumer are dropped',
        'if (consumer === undefined) throw',
        'if (consumer === undefined) return; if (false) throw',
      ],
      ['a delivery that timed out counts as done', 'DELIVERY_TIMEOUT_MS)) === null', 'DELIVERY_TIMEOUT_MS)) === false'],
      ['segments newer than the head are delivered', 'listed.filter(({ id }) => id <= headSeq)', 'listed'],
      [
        'the head is delivered before all segments',
        'segments.length < SEGMENTS_PER_BATCH ? snapshot : null',
        'snapshot',
      ],
    ],
  ),
  ...createMutants(
    'src/model/jobs/work-sources.ts',
    ['test/unit/model/jobs/work-sweeper.test.ts'],
    [['pending changes are dropped without being applied', 'key.settle(head.pending,', 'key.settle([],']],
  ),
  ...createMutants(
    'src/model/jobs/bucket-directory.ts',
    ['test/unit/model/jobs/scanner.slow.test.ts'],
    [
      [
        'an unknown bucket ID counts as deleted',
        "id > bucket.id) return 'unknown';",
        "id > bucket.id) return 'deleted';",
      ],
    ],
  ),
  ...createMutants(
    'src/model/jobs/usage-reports.ts',
    ['test/unit/model/jobs/scanner.slow.test.ts'],
    [
      ['overlapping reports are added up', 'start < (spans[i - 1]?.[1] ?? 0)', 'false'],
      ['reports that leave a gap are added up', '=== cover[0]?.ringSize', '> 0'],
    ],
  ),
  ...createMutants(
    'src/model/jobs/scan-pass.ts',
    ['test/unit/model/jobs/scanner.slow.test.ts'],
    [
      ['the uploads of an unknown bucket are aborted', "if (state === 'deleted') await", "if (state !== 'live') await"],
      ['the uploads of a deleted bucket are kept', "if (state === 'deleted') await", 'if (false) await'],
      ['the objects of a deleted bucket are kept', "state === 'deleted' && head.current !== null", 'false'],
      ['a changed bucket is skipped', 'last?.fingerprint === fingerprint', 'last !== undefined'],
      ['an unchanged bucket is read again', 'isExact ? result : undefined', 'undefined'],
      ['a skipped bucket counts as empty', 'if (reused.amount !== null)', 'if (false)'],
      ['a due rule does not end the skipping', '&& lifecycle.getTime().nowMs < last.dueMs', ''],
      ['a failed action is not retried', 'this.#result.dueMs = -Infinity;', ''],
    ],
  ),
  ...createMutants(
    'src/model/jobs/local-source.ts',
    ['test/unit/model/jobs/scanner.slow.test.ts'],
    [
      ['a count with an unreadable record is reused', 'this.#damaged.add(section);', ''],
      ['version rows are not read', 'if (isOfHead) joined.push(row);', ''],
      ['an overwrite goes unnoticed', '${version.hlc}', ''],
    ],
  ),
  ...createMutants(
    'src/model/jobs/lifecycle.ts',
    ['test/unit/model/jobs/scanner.slow.test.ts'],
    [
      ['the end of a retention does not end the skipping', '[unlockMs, ...', '[...'],
      ['a past due time prevents skipping', 'atMs > nowMs', 'true'],
    ],
  ),
  ...createMutants(
    'src/model/jobs/verified-replica.ts',
    ['test/unit/model/jobs/verified-replica.test.ts'],
    [['a recount trusts a stale record', 'isChosen ? local', 'local?.name === name ? local']],
  ),
  ...createMutants(
    'src/storage/index/bulk-reader.ts',
    ['test/unit/storage/index/bulk-reader.test.ts'],
    [
      ['the log is read once per batch', 'Math.max(residentBytes, fileBytes)', 'residentBytes'],
      ['a retry needs files again', 'error instanceof SpoolError', 'false'],
    ],
  ),
  ...createMutants(
    'src/storage/directory/store-recovery.ts',
    ['test/unit/storage/index/bulk-reader.test.ts'],
    [
      ['spools outlive a restart', '|| isSpoolName(name)', ''],
      ['other files are deleted with the spools', '|| isSpoolName(name)', '|| true'],
    ],
  ),
  ...createMutants(
    'src/storage/log/ordered-reader.ts',
    ['test/simulation/cluster/costs/scan-seeks.slow.test.ts'],
    [
      ['a hard disk seeks for every record', '>= SLOW_ROUND_MS', '< 0'],
      ['a fast drive reads through the gaps', '>= SLOW_ROUND_MS', '>= 0'],
      ['the log is read in name order', 'b.position - a.position', '0'],
    ],
  ),
  ...createMutants(
    'src/model/jobs/outbox.ts',
    ['test/unit/model/jobs/outbox.test.ts'],
    [
      [
        'a trim deletes a segment that still has events',
        "events.length === 0 ? { kind: 'delete' }",
        "true ? { kind: 'delete' }",
      ],
      ['a trim clears the flags of other subscriptions', '!isClean || id !== subscription', '!isClean'],
      ['a failed delivery is trimmed', 'subscription).then(() => true)', 'subscription).then(() => true, () => true)'],
    ],
  ),
  ...createMutants(
    'src/storage/space/floors.ts',
    ['test/unit/storage/index/bulk-reader.test.ts'],
    [['spools may use up the reserve', 'SCAN_FRACTION = 1 / 2', 'SCAN_FRACTION = 0']],
  ),
];
