/** The rows that read, list and delete the small objects of `StoredObjects`. */
import { DELETE_KEYS, PAGE_KEYS, STORED_BYTES } from '../stored-objects.ts';
import { KIB, type Workload } from './workload.ts';

export function createStoredGet(storedCount: number, warmUp: Workload['warmUp']): Workload {
  return {
    id: `get-${STORED_BYTES / KIB}kib`,
    label: `GET ${STORED_BYTES / KIB} KiB`,
    concurrency: 64,
    usesStoredObjects: true,
    warmUp,
    maxOperations: Infinity,
    distinctReads: storedCount - 1,
    operate: ({ stored }, n) => stored.get(n),
  };
}

export function createHead(storedCount: number): Workload {
  return {
    id: 'head',
    label: 'HEAD',
    concurrency: 64,
    usesStoredObjects: true,
    warmUp: { min: 200, max: 5000, timeFactor: 0.5 },
    maxOperations: Infinity,
    distinctReads: storedCount - 1,
    operate: ({ stored }, n) => stored.head(n),
  };
}

export function createListing(storedCount: number): Workload {
  return {
    id: 'list',
    label: `List ${PAGE_KEYS.toLocaleString('en-US')} keys`,
    concurrency: 4,
    usesStoredObjects: true,
    warmUp: { min: 12, max: 100, timeFactor: 0.5 },
    maxOperations: Infinity,
    distinctReads: storedCount / PAGE_KEYS,
    operate: ({ stored }) => stored.listPage(),
  };
}

export function createDeleteObjects(storedCount: number): Workload {
  const warmUpBatches = 6;
  return {
    id: 'delete',
    label: `Delete ${DELETE_KEYS} keys`,
    concurrency: 4,
    usesStoredObjects: true,
    warmUp: { min: warmUpBatches, max: warmUpBatches, timeFactor: 0 },
    maxOperations: storedCount / DELETE_KEYS - warmUpBatches,
    operate: ({ stored }, n) => stored.deleteBatch(n),
    verify: ({ stored }) => stored.verifyDeletions(),
  };
}
