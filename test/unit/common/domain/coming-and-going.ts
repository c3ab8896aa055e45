/**
 * Items that come and go in a SlotMap or a Set: prints how often V8 had to collect the whole heap. Twenty are there at
 * a time, so there is next to nothing to keep.
 */
import { constants, PerformanceObserver, type PerformanceNodeEntry } from 'node:perf_hooks';
import { SlotMap } from '../../../../src/common/domain/slot-map.ts';

interface Item {
  number: number;
  readonly bytes: readonly number[];
}

const PRESENT = 20;
const ITEMS = 600_000;
const TURN = 2_000;

const map = new SlotMap<Item>();
const set = new Set<Item>();
const isSet = process.argv[2] === 'set';
const add = (item: Item): void => void (isSet ? set.add(item) : (item.number = map.add(item)));
const remove = (item: Item): void => void (isSet ? set.delete(item) : map.delete(item.number));
const made = (i: number): Item => ({ number: 0, bytes: Array.from({ length: 100 }, () => i) });

let collections = 0;
new PerformanceObserver((list) => {
  for (const { detail } of list.getEntries() as PerformanceNodeEntry[])
    if ((detail as { readonly kind: number }).kind === constants.NODE_PERFORMANCE_GC_MAJOR) collections++;
}).observe({ entryTypes: ['gc'] });

const present = Array.from({ length: PRESENT }, (_, i) => made(i));
for (const item of present) add(item);
// They grow old first, as in a node that has just started.
let sum = 0;
for (let i = 0; i < ITEMS / 4; i++) sum += made(i).bytes.length;

let count = sum === 0 ? 1 : 0;
function turn(): void {
  for (let i = 0; i < TURN; i++) {
    const item = made(count);
    add(item);
    remove(present[count % PRESENT] as Item);
    present[count++ % PRESENT] = item;
  }
  if (count < ITEMS) setImmediate(turn);
  else setTimeout(() => console.log(collections), 50);
}
turn();
