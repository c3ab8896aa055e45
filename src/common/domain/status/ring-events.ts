/** Has no imports, because the console bundles it. */
export const RING_EVENT_KINDS = [
  'layout',
  'joining',
  'joined',
  'leaving',
  'left',
  'suspected',
  'refuted',
  'down',
  'restarting',
  'returned',
  'moved',
  'repaired',
] as const;
/**
 * `layout`: a new layout was adopted. `moved`: a rebalance finished. `suspected` is followed by `refuted` or `down`.
 * `returned`: a down or restarting member is back. `repaired`: no known object is under-replicated.
 */
export type RingEventKind = (typeof RING_EVENT_KINDS)[number];
