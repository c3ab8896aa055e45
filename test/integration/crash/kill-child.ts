/**
 * Child process for kill.test.ts. Writes to a store on the real disk, with frequent checkpoints and compaction, and
 * prints `<key> <write number>` after each durable write.
 *
 * Usage: `node kill-child.ts <directory> <first write number>`.
 */
import { writeSync } from 'node:fs';
import { ballot, bodyId, keyAt, liveRecord } from '../../unit/storage/store-fixture.ts';
import { KILL_KEYS, makeKillBody, openKillStore } from './kill-store.ts';

const [directory = '', first = '1'] = process.argv.slice(2);
const store = await openKillStore(directory);
for (let n = Number(first); ; n += 8) {
  await Promise.all(
    Array.from({ length: 8 }, async (_, i) => {
      const k = ((n + i) * 7919) % KILL_KEYS;
      void store.promise(keyAt(k), `key ${k}`, ballot(n + i), { bodyId: bodyId(n + i), bytes: makeKillBody(n + i) });
      await store.accept(
        keyAt(k),
        `key ${k}`,
        ballot(n + i),
        liveRecord(ballot(n + i), bodyId(n + i), makeKillBody(n + i).length),
      );
      writeSync(1, `${k} ${n + i}\n`);
    }),
  );
}
