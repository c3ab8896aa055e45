/**
 * The node's disk, and the memory of its index, in words that a person understands: how full, what is still taken, and
 * what to do.
 */
import type { SpaceLevel } from '../../common/domain/space-level.ts';
import type { IndexMemory } from '../../storage/index/index-budget.ts';
import { scarcityText, type SpaceView } from '../../storage/volume/space-guard.ts';
import type { StorageView } from './node-service.ts';

const STATES: Readonly<Record<SpaceLevel, string>> = {
  ample: '',
  low: 'The volume gets full',
  full:
    "The volume is nearly full, and clients' files are refused (507) where too many replicas are; reads and " +
    'deletes go on',
  'read-only': 'The volume is full, and no file is taken; reads and deletes go on',
};
const REMEDY = {
  bytes: 'Enlarge it, add a node, or delete files.',
  inodes: 'Delete large files, add a node, or give it a file system with more inodes.',
} as const;
const SLOW = 'The disk takes more than a second for a write: other nodes are read from first; look at the volume.';
const STALLED =
  'The volume has no room even for the log: nothing is stored, reads go on. Enlarge it or remove what else is on ' +
  'it; this node goes on by itself.';

const INDEX_FULL =
  'The index of names has little memory left, and new names are refused (507) where too many replicas are so ' +
  'full; reading, replacing and deleting go on. Give the node more memory (--index-memory), add a node, or ' +
  'delete files.';

export function storageView(
  space: SpaceView,
  index: IndexMemory,
  isSlow: boolean,
  scrub: StorageView['scrub'],
): StorageView {
  const { totalBytes, freeBytes, totalInodes, freeInodes, level, scarce, isStalled, ballastBytes, refusal } = space;
  const problems = [
    ...(isStalled
      ? [STALLED]
      : level === 'ample'
        ? []
        : [`${STATES[level]}: ${scarcityText(space)}. ${REMEDY[scarce]}`]),
    ...(refusal === null ? [] : [`A write found no room lately: ${refusal}.`]),
    ...(index.isFull ? [INDEX_FULL] : []),
    ...(isSlow ? [SLOW] : []),
    ...(scrub.unhealed > 0
      ? [
          `${scrub.unhealed} objects have corrupt bytes here and are repaired from other replicas: look at ` +
            'the volume.',
        ]
      : []),
  ];
  return {
    totalBytes,
    freeBytes,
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
