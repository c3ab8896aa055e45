import type { LocalStore } from '../../src/storage/local-store.ts';

const PARTS = [
  'registers',
  'scanner',
  'bodies',
  'bodyRepair',
  'pins',
  'unreferenced',
  'identity',
  'space',
  'maintenance',
] as const;

/** Makes one object with the few members that a test needs serve as every part of a store. */
export function createFakeStore<T extends object>(members: T): T & LocalStore {
  return Object.assign(members, Object.fromEntries(PARTS.map((part) => [part, members]))) as T & LocalStore;
}
