/**
 * Small configurations (scopes) for the Paxos register model checker. Tests run the small scopes; `npm run sim:explore`
 * with `--large` adds the large ones. If two rules in protocol#rules interact, one scope should cover both.
 *
 * An actor is one client operation, built by `put`, `remove` or `get`. Each number passed to these is the ballot
 * timestamp of one attempt. A write's first argument is its precondition: `first` requires the initial value, and an
 * actor index requires the value that this actor wrote.
 */
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import {
  createRebalanceLayouts,
  toNodeId,
  createStableScopeLayout,
  type ActorPlan,
  type PlannedCondition,
  type RegisterScope,
} from './register-scope.ts';

/** Base scope: three replicas, one layout, an initial value and no actors. */
export const BASE_SCOPE: RegisterScope = {
  name: '',
  rules: ALL_RULES,
  isEpochInBallot: true,
  replicas: 3,
  layouts: [createStableScopeLayout('abc')],
  initial: 'value',
  staleNodes: [],
  actors: [],
  maxRepairs: 0,
  hasTombstoneGc: false,
  hasCrashes: false,
  hasMarks: false,
  hasStalls: false,
};

/** Replica D replaces A. */
export const MOVEMENT_SCOPE: RegisterScope = {
  ...BASE_SCOPE,
  replicas: 4,
  layouts: createRebalanceLayouts('abc', 'bcd'),
};

export const MARK_SCOPE: RegisterScope = { ...BASE_SCOPE, hasMarks: true };

export function put(condition: PlannedCondition, ...timestamps: readonly number[]): ActorPlan {
  return { kind: 'put', condition, rounds: timestamps.map((hlc) => ({ hlc, node: 'c' })) };
}

export function remove(condition: PlannedCondition, ...timestamps: readonly number[]): ActorPlan {
  return { kind: 'delete', condition, rounds: timestamps.map((hlc) => ({ hlc, node: 'c' })) };
}

/**
 * Without a timestamp, this is a fast read, which returns only if a quorum agrees. With a timestamp, the read may run a
 * Paxos round to write back the value.
 */
export function get(...timestamps: readonly number[]): ActorPlan {
  return { kind: 'get', condition: 'none', rounds: timestamps.map((hlc) => ({ hlc, node: 'c' })) };
}

export const SMALL_SCOPES: readonly RegisterScope[] = [
  {
    ...BASE_SCOPE,
    name: 'put, put if unchanged, delete, fast read',
    actors: [put('none', 10), put('first', 11), remove('none', 12), get()],
  },
  {
    ...BASE_SCOPE,
    name: 'two conditional puts on an absent key, fast read',
    initial: 'absent',
    actors: [put('absent', 10), put('absent', 11), get()],
  },
  {
    ...BASE_SCOPE,
    name: 'put, put if unchanged, read with write-back, fast read',
    actors: [put('none', 10), put('first', 11), get(12), get()],
  },
  {
    ...BASE_SCOPE,
    name: 'put, put if unchanged, fast read, anti-entropy',
    maxRepairs: 1,
    actors: [put('none', 10), put('first', 11), get()],
  },
  { ...BASE_SCOPE, name: 'put that retries, put, fast read', actors: [put('none', 10, 12), put('none', 11), get()] },
  {
    ...BASE_SCOPE,
    name: 'conditional put that retries, dependent conditional put',
    actors: [put('first', 10, 12), put(0, 13), get()],
  },
  {
    ...BASE_SCOPE,
    name: 'put that retries, delete, tombstone GC',
    hasTombstoneGc: true,
    actors: [put('none', 10, 12), remove('none', 11)],
  },
  {
    ...BASE_SCOPE,
    name: 'put, delete, put, tombstone GC',
    hasTombstoneGc: true,
    actors: [put('none', 10), remove('none', 11), put('none', 12)],
  },
  {
    ...BASE_SCOPE,
    name: 'put, delete, tombstone GC, anti-entropy',
    hasTombstoneGc: true,
    maxRepairs: 1,
    actors: [put('none', 10), remove('none', 11)],
  },
  {
    ...BASE_SCOPE,
    name: 'a node restarts with its clock set back and reuses a ballot',
    actors: [put('none', 10), put('none', 10), get()],
  },
  {
    ...BASE_SCOPE,
    name: 'put, put if unchanged, fast read, anti-entropy, lost promises',
    hasCrashes: true,
    maxRepairs: 1,
    actors: [put('none', 10), put('first', 11), get()],
  },
  {
    ...BASE_SCOPE,
    name: 'put, delete, tombstone GC, anti-entropy, lost promises',
    hasCrashes: true,
    hasTombstoneGc: true,
    maxRepairs: 1,
    actors: [put('none', 10), remove('none', 11)],
  },
  {
    ...MARK_SCOPE,
    name: 'marks: put, put if unchanged, read with write-back',
    actors: [put('none', 10), put('first', 11), get(12)],
  },
  {
    ...MARK_SCOPE,
    name: 'marks: put, delete, tombstone GC, anti-entropy',
    hasTombstoneGc: true,
    maxRepairs: 1,
    actors: [put('none', 10), remove('none', 11)],
  },
  { ...MARK_SCOPE, name: 'marks: put, fast read, stalled logs', hasStalls: true, actors: [put('none', 10), get()] },
  { ...MOVEMENT_SCOPE, name: 'marks: put during a range movement', hasMarks: true, actors: [put('none', 10)] },
  { ...MOVEMENT_SCOPE, name: 'put during a range movement', actors: [put('none', 10)] },
  {
    ...MOVEMENT_SCOPE,
    name: 'a joining node holds a stale value of a purged key',
    initial: 'purged',
    staleNodes: [toNodeId('d')],
    actors: [put('absent', 10)],
  },
];

export const LARGE_SCOPES: readonly RegisterScope[] = [
  {
    ...MARK_SCOPE,
    name: 'marks: two puts, fast read, stalled logs',
    hasStalls: true,
    actors: [put('none', 10), put('none', 11), get()],
  },
  {
    ...MARK_SCOPE,
    name: 'marks: put, put if unchanged, read with write-back, fast read',
    actors: [put('none', 10), put('first', 11), get(12), get()],
  },
  {
    ...MARK_SCOPE,
    name: 'marks: put, put if unchanged, fast read, anti-entropy, lost promises',
    hasCrashes: true,
    maxRepairs: 1,
    actors: [put('none', 10), put('first', 11), get()],
  },
  {
    ...MARK_SCOPE,
    name: 'marks: put that retries, put, fast read',
    actors: [put('none', 10, 12), put('none', 11), get()],
  },
  {
    ...MARK_SCOPE,
    name: 'marks: delete, put if absent, read with write-back, tombstone GC',
    hasTombstoneGc: true,
    actors: [remove('none', 10), put('absent', 11), get(12)],
  },
  {
    ...MOVEMENT_SCOPE,
    name: 'marks: put and fast read during a range movement',
    hasMarks: true,
    actors: [put('none', 10), get()],
  },
  {
    ...MOVEMENT_SCOPE,
    name: 'marks: two puts during a range movement',
    hasMarks: true,
    actors: [put('none', 10), put('first', 11)],
  },
  {
    ...BASE_SCOPE,
    name: 'two conditional puts that retry, fast read',
    actors: [put('first', 10, 13), put('first', 11, 12), get()],
  },
  {
    ...BASE_SCOPE,
    name: 'delete that retries, put if absent, tombstone GC, fast read',
    hasTombstoneGc: true,
    actors: [remove('none', 10, 12), put('absent', 11), get()],
  },
  {
    ...BASE_SCOPE,
    name: 'put that retries late, delete, put, delete, tombstone GC',
    initial: 'absent',
    hasTombstoneGc: true,
    actors: [put('none', 10, 15), remove('none', 11), put('none', 12), remove('none', 13)],
  },
  {
    ...BASE_SCOPE,
    name: 'put if absent that retries, delete, tombstone GC, anti-entropy',
    initial: 'tombstone',
    hasTombstoneGc: true,
    maxRepairs: 1,
    actors: [put('absent', 10, 13), remove('none', 11)],
  },
  {
    ...MOVEMENT_SCOPE,
    name: 'a replica leaves and returns: put during two range movements',
    layouts: [...createRebalanceLayouts('abc', 'bcd'), ...createRebalanceLayouts('bcd', 'abd').slice(1)],
    actors: [put('none', 10)],
  },
  {
    ...BASE_SCOPE,
    name: 'two puts, put if unchanged, delete, fast read, anti-entropy',
    maxRepairs: 1,
    actors: [put('none', 10), put('first', 11), put('none', 12), remove('none', 13), get()],
  },
  {
    ...BASE_SCOPE,
    name: 'put that retries, put if unchanged, delete, put, tombstone GC, anti-entropy',
    hasTombstoneGc: true,
    maxRepairs: 1,
    actors: [put('none', 10, 14), put('first', 11), remove('none', 12), put('none', 13)],
  },
  {
    ...BASE_SCOPE,
    name: 'four replicas: put, put if unchanged, delete, fast read',
    replicas: 4,
    layouts: [createStableScopeLayout('abcd')],
    actors: [put('none', 10), put('first', 11), remove('none', 12), get()],
  },
  { ...MOVEMENT_SCOPE, name: 'two puts during a range movement', actors: [put('none', 10), put('first', 11)] },
  {
    ...MOVEMENT_SCOPE,
    name: 'put and delete during a range movement, tombstone GC',
    hasTombstoneGc: true,
    actors: [put('none', 10), remove('none', 11)],
  },
  {
    ...MOVEMENT_SCOPE,
    name: 'put during a range movement, anti-entropy, fast read',
    maxRepairs: 1,
    actors: [put('none', 10), get()],
  },
];
