/** Builds the storage status of a node, with a description and remedy for each disk problem. */
import type { SpaceLevel } from '../../common/domain/drives/space-level.ts';
import type { IndexMemory } from '../../storage/local-store.ts';
import { formatFreeSpace, type SpaceView } from '../../storage/space/space-guard.ts';
import type { StorageView } from './node-service.ts';

const LEVEL_MESSAGES: Readonly<Record<SpaceLevel, string>> = {
  ample: '',
  low: 'The volume is low on space',
  full:
    'The volume is nearly full (writes fail with 507 if too many of their replicas are full; reads and deletes ' +
    'still work)',
  'read-only': 'The volume is full (writes are rejected; reads and deletes still work)',
};
const REMEDIES = {
  bytes: 'Expand the volume, add a node, or delete objects.',
  inodes: 'Delete large objects, add a node, or use a filesystem with more inodes.',
} as const;
const SLOW_MESSAGE = 'Disk writes are taking more than a second, so reads prefer other replicas. Check the volume.';
const STALLED_MESSAGE =
  'The volume is out of space even for the log. Only reads work. Expand the volume or delete unrelated files ' +
  'from it; the node then resumes automatically.';

/**
 * In the result, `level: 'ample'` means enough free space, and `ballastBytes` is the size of a reserve file that
 * shrinks to free space when the volume fills up.
 */
export function buildStorageView(
  space: SpaceView,
  index: IndexMemory,
  isSlow: boolean,
  scrub: StorageView['scrub'],
): StorageView {
  const {
    totalBytes,
    freeBytes,
    reserveBytes,
    totalInodes,
    freeInodes,
    netLevel: level,
    limitingResource,
    isStalled,
    ballastBytes,
    lastRejection,
  } = space;
  const problems = [
    ...(isStalled
      ? [STALLED_MESSAGE]
      : level === 'ample'
        ? []
        : [`${LEVEL_MESSAGES[level]}: ${formatFreeSpace(space)}. ${REMEDIES[limitingResource]}`]),
    ...(lastRejection === null ? [] : [`A recent write ran out of space: ${lastRejection}.`]),
    ...(isSlow ? [SLOW_MESSAGE] : []),
    // `unhealed` is the API's field name for the number of corrupt objects not yet repaired.
    ...(scrub.unhealed > 0 ? [`${scrub.unhealed} corrupt objects are not repaired yet. Check the volume.`] : []),
  ];
  return {
    totalBytes,
    freeBytes,
    reserveBytes,
    totalInodes,
    freeInodes,
    ballastBytes,
    indexBytes: index.usedBytes,
    indexBytesMax: index.budgetBytes,
    level,
    isReadOnly: level === 'read-only',
    isSlow,
    scrub,
    detail: problems.length === 0 ? 'ok' : problems.join(' '),
  };
}
