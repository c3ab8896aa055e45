/** Times signed S3 listings of the dataset, and checks the size of every response. */
import { median } from './median.ts';
import {
  formatKey,
  formatTenantPrefix,
  OBJECTS_PER_DAY,
  TENANTS,
  type Bucket,
  type Dataset,
} from './million-dataset.ts';
import type { Report } from './report.ts';

const SAMPLES = 21;
const PAGE_SIZE = 1000;
const DELETED_KEYS = 50_000;
const V2 = { 'list-type': '2' };

interface Listing {
  readonly label: string;
  readonly bucket?: Bucket;
  /** Varies with the sample where it can, so that the records are not cached. */
  readonly buildQuery: (sample: number) => Record<string, string>;
  readonly entryCount: number;
}

const pickTenantPrefix = (sample: number): string => formatTenantPrefix(TENANTS / 4 + sample * 23);

const LISTINGS: readonly Listing[] = [
  { label: 'first page', buildQuery: () => V2, entryCount: PAGE_SIZE },
  {
    label: 'page in the middle',
    buildQuery: (i) => ({ ...V2, 'start-after': pickTenantPrefix(i) }),
    entryCount: PAGE_SIZE,
  },
  {
    label: `prefix with ${OBJECTS_PER_DAY} keys`,
    buildQuery: (i) => ({ ...V2, prefix: formatKey(i).replace(/[^/]+$/, '') }),
    entryCount: OBJECTS_PER_DAY,
  },
  {
    label: `delimiter, ${TENANTS} common prefixes`,
    buildQuery: () => ({ ...V2, prefix: 'tenants/', delimiter: '/' }),
    entryCount: TENANTS,
  },
  {
    label: 'ListObjectVersions, unversioned',
    buildQuery: (i) => ({ versions: '', 'key-marker': pickTenantPrefix(i + 7) }),
    entryCount: PAGE_SIZE,
  },
  {
    label: 'ListObjectVersions, versioned',
    bucket: 'versions',
    buildQuery: () => ({ versions: '' }),
    entryCount: PAGE_SIZE,
  },
];

export async function measureListings(dataset: Dataset, report: Report): Promise<void> {
  for (const { label, bucket = 'objects', buildQuery, entryCount } of LISTINGS) {
    const timesMs: number[] = [];
    for (let i = 0; i < SAMPLES; i++) {
      const startMs = performance.now();
      const page = await dataset.send(dataset.getNode(i), 'GET', bucket, buildQuery(i));
      timesMs.push(performance.now() - startMs);
      checkCount(label, countEntries(page), entryCount);
    }
    report({ label: `list: ${label}, ms`, value: median(timesMs), p99Ms: Math.max(...timesMs) });
  }
}

export async function measureFullListing(dataset: Dataset, report: Report): Promise<void> {
  const startMs = performance.now();
  let keyCount = 0;
  let token: string | undefined;
  do {
    const query = token === undefined ? V2 : { ...V2, 'continuation-token': token };
    const page = await dataset.send(dataset.getNode(0), 'GET', 'objects', query);
    keyCount += countEntries(page);
    token = /<NextContinuationToken>([^<]+)/.exec(page)?.[1];
  } while (token !== undefined);
  checkCount('full listing', keyCount, dataset.loaded.objects);
  report({ label: 'list: all keys, seconds', value: (performance.now() - startMs) / 1000 });
}

/** Writes and deletes keys in the scratch bucket, and lists what is left of them. */
export async function measureDeletedListing(dataset: Dataset, report: Report): Promise<void> {
  const node = dataset.getNode(0);
  await dataset.putBatch('scratch', 0, DELETED_KEYS);
  for (let first = 0; first < DELETED_KEYS; first += PAGE_SIZE) {
    const keys = Array.from({ length: PAGE_SIZE }, (_, i) => `<Object><Key>${formatKey(first + i)}</Key></Object>`);
    await dataset.send(node, 'POST', 'scratch', { delete: '' }, `<Delete>${keys.join('')}</Delete>`);
  }
  const startCpu = await dataset.readCpuSeconds();
  for (let i = 0; i < SAMPLES; i++)
    checkCount(
      'deleted keys',
      countEntries(await dataset.send(node, 'GET', 'scratch', { ...V2, prefix: 'tenants/' })),
      0,
    );
  const cpuSeconds = (await dataset.readCpuSeconds()) - startCpu;
  report({ label: 'list: CPU µs per deleted key, all nodes', value: (1e6 * cpuSeconds) / SAMPLES / DELETED_KEYS });
}

function countEntries(page: string): number {
  return page.match(/<(Key|CommonPrefixes)>/g)?.length ?? 0;
}

function checkCount(label: string, actual: number, expected: number): void {
  if (actual !== expected) throw new Error(`${label}: expected ${expected} entries, got ${actual}`);
}
