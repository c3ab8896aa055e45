/** Lists the rows of the comparison in the order in which they run, and selects among them. */
import { matchesGlob } from 'node:path';
import { MAX_BODY_HANDLES } from '../../../../src/platform/runtime/network/connection-limits.ts';
import { between, SimRandom } from '../../../simulation/harness/sim-random.ts';
import { FOLDER_KEYS } from '../stored-objects.ts';
import { createCliWorkloads } from './cli-workloads.ts';
import { AWS_CLI_STYLE, createMultipartUpload, SDK_STYLE } from './multipart-workloads.ts';
import { ObjectSet, type ObjectSetOptions } from './object-set.ts';
import {
  createChunkedPut,
  createCopy,
  createFirstRequests,
  createGet,
  createPut,
  createRangeGet,
  createVersionedPut,
} from './object-workloads.ts';
import { createDeleteObjects, createHead, createListing, createStoredGet } from './stored-workloads.ts';
import { KIB, MIB, type Workload } from './workload.ts';

/**
 * More objects than a dht node keeps open, so that each GET opens its file. This must not be a multiple of three, or
 * round-robin requests would send each node the same third of the objects.
 */
const UNCACHED_KEYS = 1.25 * MAX_BODY_HANDLES;
/** Enough that no key collects many versions, which would slow MinIO down: it keeps their metadata in one file. */
const VERSIONED_KEYS = 128;
const SMALL_GET_WARM_UP = { min: 200, max: 20_000, timeFactor: 1.5 };
/** One size is drawn from each range, so that every seed covers all three orders of magnitude. */
const SEEDED_RANGES = {
  small: [32 * KIB, 256 * KIB],
  medium: [256 * KIB, 2 * MIB],
  large: [2 * MIB, 16 * MIB],
} as const;

const SMALL = { id: '4kib', label: '4 KiB', bytes: 4 * KIB, concurrency: 64, readKeys: 200, warmUpWrites: 12_000 };
const HUGE = { id: '64mib', label: '64 MiB', bytes: 64 * MIB, concurrency: 4, readKeys: 4, warmUpWrites: 4 };
const LONE = { ...HUGE, concurrency: 1, readKeys: 1, warmUpWrites: 2 };

/**
 * @param seed - Determines the sizes of the seeded rows.
 * @param coldObjects - The number of stored objects, if the page cache is dropped before each measurement. Small GETs
 *   then read those, and a measurement ends before it would read an object or a page again.
 */
export function createWorkloads(seed: string, coldObjects?: number): Workload[] {
  const markPublished = (workload: Workload): Workload => ({ ...workload, isPublished: true });
  const workloads = [
    createFirstRequests(new ObjectSet(describeSize('start', '40 kB', 40_000))),
    ...createPublishedWorkloads(coldObjects).map(markPublished),
    ...createSizeWorkloads(seed),
    ...createClientWorkloads(),
    // This comes last, because servers free the space in the background.
    markPublished(createDeleteObjects(coldObjects ?? FOLDER_KEYS)),
  ];
  if (coldObjects === undefined) return workloads;
  return workloads.map((workload) => ({
    ...workload,
    maxOperations: workload.distinctReads ?? workload.maxOperations,
  }));
}

/**
 * @param patterns - Each is `published`, `all`, or a glob of row IDs.
 * @throws If a pattern matches no row.
 */
export function selectWorkloads(workloads: readonly Workload[], patterns: readonly string[]): Workload[] {
  const matches = ({ id, isPublished = false }: Workload, pattern: string): boolean =>
    pattern === 'all' || (pattern === 'published' ? isPublished : matchesGlob(id, pattern));
  const unknown = patterns.find((pattern) => !workloads.some((workload) => matches(workload, pattern)));
  if (unknown !== undefined) throw new Error(`No row matches "${unknown}"`);
  return workloads.filter((workload) => patterns.some((pattern) => matches(workload, pattern)));
}

function createPublishedWorkloads(coldObjects: number | undefined): Workload[] {
  const storedCount = coldObjects ?? FOLDER_KEYS;
  const uncached = { readKeys: UNCACHED_KEYS, warmUpWrites: UNCACHED_KEYS };
  const single = { id: '64kib', label: '64 KiB', bytes: 64 * KIB, concurrency: 1, ...uncached };
  const medium = { id: '256kib', label: '256 KiB', bytes: 256 * KIB, concurrency: 16, ...uncached };
  const large = { id: '2mib', label: '2 MiB', bytes: 2 * MIB, concurrency: 16, readKeys: 48, warmUpWrites: 100 };
  const largeWarmUp = { min: 48, max: 200, timeFactor: 0.5 };
  // The first rows also warm up the request path that all rows share, so they get more time.
  const smallRows = createTransfers(SMALL, 2, SMALL_GET_WARM_UP);
  const huge = createTransfers(HUGE, 0, { min: 4, max: 4, timeFactor: 0 });
  return [
    smallRows.put,
    coldObjects === undefined ? smallRows.get : createStoredGet(storedCount, SMALL_GET_WARM_UP),
    ...createTransfers(single, 0, { min: 200, max: 2000, timeFactor: 0.5 }).both,
    createVersionedPut(
      new ObjectSet({ ...single, id: '64kib-versioned', readKeys: VERSIONED_KEYS, requires: 'versioning' }),
    ),
    ...createTransfers(medium, 1, { min: 200, max: 2000, timeFactor: 0.75 }).both,
    ...createTransfers(large, 0.5, largeWarmUp).both,
    ...createTransfers({ ...large, id: '2mib-sse', label: '2 MiB, SSE-S3', requires: 'sse-s3' }, 0.5, largeWarmUp).both,
    ...huge.both,
    createMultipartUpload(new ObjectSet({ ...LONE, id: 'multipart-64mib', label: 'Multipart 64 MiB' }), SDK_STYLE),
    createRangeGet(huge.objects, huge.put, 'Range GET 4 KiB'),
    createHead(storedCount),
    createListing(storedCount),
  ];
}

/** Mostly sizes that lie on no boundary of a chunk, a stripe or a limit. */
function createSizeWorkloads(seed: string): Workload[] {
  const random = new SimRandom(seed);
  const seeded = Object.entries(SEEDED_RANGES).map(([name, [low, high]]) => {
    const bytes = Math.round(Math.exp(between(random, Math.log(low), Math.log(high))));
    return describeSize(`seeded-${name}`, `${bytes.toLocaleString('en-US')} B`, bytes);
  });
  const fixed = [
    describeSize('200kb', '200 kB', 200_000),
    describeSize('400kb', '400 kB', 400_000),
    describeSize('1mb', '1 MB', 1_000_000),
    describeSize('3mb', '3 MB', 3_000_000),
  ];
  const others = [
    ...seeded,
    { ...describeSize('8mib', '8 MiB', 8 * MIB), concurrency: 10 },
    { ...LONE, id: '64mib-lone', label: '64 MiB, alone' },
  ];
  return [
    ...fixed.flatMap((options) => {
      const { objects, put, get } = createTransfers(options);
      return [put, get, createRangeGet(objects, put, `Range GET 4 KiB of ${options.label}`), createCopy(objects, put)];
    }),
    ...others.flatMap((options) => createTransfers(options).both),
  ];
}

/** The requests of particular clients and APIs. */
function createClientWorkloads(): Workload[] {
  const awsCli = { ...LONE, id: 'multipart-aws-cli', label: 'Multipart 100 MB, AWS CLI', bytes: 100_000_000 };
  return [
    createChunkedPut(new ObjectSet(describeSize('3mb-mc', '3 MB, signed chunks', 3_000_000))),
    createMultipartUpload(new ObjectSet(awsCli), AWS_CLI_STYLE),
    ...createTransfers({ ...SMALL, id: '4kib-v1', label: '4 KiB, /v1', requires: 'v1' }, 2, SMALL_GET_WARM_UP).both,
    ...createTransfers({ ...describeSize('1mb-v1', '1 MB, /v1', 1_000_000), requires: 'v1' }).both,
    ...createCliWorkloads(new ObjectSet(describeSize('1mb-cli', '1 MB, CLI', 1_000_000))),
  ];
}

function describeSize(id: string, label: string, bytes: number): ObjectSetOptions {
  // With large objects, opening the file costs little, and writing that many would take long.
  const readKeys = bytes < 512 * KIB ? UNCACHED_KEYS : Math.ceil(100_000_000 / bytes);
  return { id, label, bytes, concurrency: 16, readKeys, warmUpWrites: Math.ceil((512 * MIB) / bytes) };
}

/** Returns the rows that write and read one set of objects. */
function createTransfers(
  options: ObjectSetOptions,
  putTimeFactor = 1,
  getWarmUp: Workload['warmUp'] = { min: options.concurrency, max: 20_000, timeFactor: 0.75 },
): { readonly objects: ObjectSet; readonly put: Workload; readonly get: Workload; readonly both: Workload[] } {
  const objects = new ObjectSet(options);
  // One client would take up to half a minute to write that many objects.
  const speedUp = options.readKeys === UNCACHED_KEYS && { warmUpConcurrency: 16 };
  const put = { ...createPut(objects, putTimeFactor), ...speedUp };
  const get = createGet(objects, put, getWarmUp);
  return { objects, put, get, both: [put, get] };
}
