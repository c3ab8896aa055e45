/**
 * Churns short-lived items through a SlotMap or a Set and prints the number of major GCs. Only 20 items are live at a
 * time, so almost none should be promoted to the old generation.
 */
import { constants, PerformanceObserver, type PerformanceNodeEntry } from 'node:perf_hooks';
import { SlotMap } from '../../../../src/common/domain/slot-map.ts';

interface Item {
  id: number;
  readonly bytes: readonly number[];
}

const LIVE_ITEMS = 20;
const TOTAL_ITEMS = 600_000;
const BATCH_SIZE = 2_000;

const map = new SlotMap<Item>();
const set = new Set<Item>();
const isSet = process.argv[2] === 'set';
const add = (item: Item): void => void (isSet ? set.add(item) : (item.id = map.add(item)));
const remove = (item: Item): void => void (isSet ? set.delete(item) : map.delete(item.id));
const createItem = (i: number): Item => ({ id: 0, bytes: Array.from({ length: 100 }, () => i) });

let majorGcCount = 0;
new PerformanceObserver((list) => {
  for (const { detail } of list.getEntries() as PerformanceNodeEntry[])
    if ((detail as { readonly kind: number }).kind === constants.NODE_PERFORMANCE_GC_MAJOR) majorGcCount++;
}).observe({ entryTypes: ['gc'] });

const liveItems = Array.from({ length: LIVE_ITEMS }, (_, i) => createItem(i));
for (const item of liveItems) add(item);
// Allocate garbage first, so that V8 promotes the map and the set to the old generation, as during node startup.
let sum = 0;
for (let i = 0; i < TOTAL_ITEMS / 4; i++) sum += createItem(i).bytes.length;

let count = sum === 0 ? 1 : 0;
function runBatch(): void {
  for (let i = 0; i < BATCH_SIZE; i++) {
    const item = createItem(count);
    add(item);
    remove(liveItems[count % LIVE_ITEMS] as Item);
    liveItems[count++ % LIVE_ITEMS] = item;
  }
  if (count < TOTAL_ITEMS) setImmediate(runBatch);
  else setTimeout(() => console.log(majorGcCount), 50);
}
runBatch();
