/** The status warning about buckets whose replication is held, and which therefore have no current off-site copy. */
import { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { RESYNC_PREFIX } from '../../documents/reserved-names.ts';
import type { ObjectModel } from '../../model/object-model.ts';

/** The status must also be available without a quorum. */
const MAX_WAIT_MS = 1_000;
const MAX_LISTED_NAMES = 10;

/** Returns a function that lists the warnings. It returns the previous ones if the buckets cannot be read in time. */
export function createHoldCheck(
  store: ObjectModel,
  clock: Clock,
): (options: { showsNames: boolean }) => Promise<readonly string[]> {
  const sleeper = new Sleeper(clock);
  let names: readonly string[] = [];
  let pending: Promise<unknown> | null = null;
  const refresh = async (): Promise<void> => {
    names = await listHeldBuckets(store).catch(() => names);
    pending = null;
  };
  return async ({ showsNames }) => {
    await (pending ??= sleeper.withTimeout(refresh(), MAX_WAIT_MS));
    return formatWarnings(names, showsNames);
  };
}

async function listHeldBuckets({ documents, buckets }: ObjectModel): Promise<string[]> {
  const names: string[] = [];
  // Every replicated or held bucket has a resync record, so the others need not be read.
  await buckets.scan(
    await documents.listNames(RESYNC_PREFIX),
    (bucket) => {
      if (buckets.isReplicationHeld(bucket)) names.push(bucket.name);
    },
    { onLost: () => undefined },
  );
  return names;
}

function formatWarnings(names: readonly string[], showsNames: boolean): string[] {
  if (names.length === 0) return [];
  const listed = names.slice(0, MAX_LISTED_NAMES).join(', ') + (names.length > MAX_LISTED_NAMES ? ', ...' : '');
  return [
    `Replication of ${names.length} ${names.length === 1 ? 'bucket' : 'buckets'} is held` +
      `${showsNames ? ` (${listed})` : ''}: changes are ` +
      'not backed up, and lifecycle rules do not apply. Unless this is a rehearsal, copy back what was lost. ' +
      'Check "dht replication restore BUCKET" with --dry-run first, because it can bring back deleted objects. ' +
      'Then run "dht replication verify BUCKET" and "dht replication resume BUCKET". ' +
      'See docs/operations/replication.md.',
  ];
}
