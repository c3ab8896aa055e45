/**
 * Child process for kill.test.ts. Writes to a store on the real disk, with frequent checkpoints and compaction, and
 * prints `<key> <write number>` after each durable write. Each write is a Paxos promise followed by an accept.
 *
 * Usage: `node kill-child.ts <directory> <first write number>`.
 */
import { writeSync } from 'node:fs';
import { ballot, bodyId, keyAt, liveRecord } from '../../unit/storage/store-fixture.ts';
import { KILL_KEYS, makeKillBody, openKillStore } from './kill-store.ts';

const [directory = '', firstWrite = '1'] = process.argv.slice(2);
const store = await openKillStore(directory);
for (let batchStart = Number(firstWrite); ; batchStart += 8) {
  await Promise.all(
    Array.from({ length: 8 }, async (_, i) => {
      const keyIndex = ((batchStart + i) * 7919) % KILL_KEYS;
      void store.promise(keyAt(keyIndex), `key ${keyIndex}`, ballot(batchStart + i), {
        bodyId: bodyId(batchStart + i),
        bytes: makeKillBody(batchStart + i),
      });
      await store.accept(
        keyAt(keyIndex),
        `key ${keyIndex}`,
        ballot(batchStart + i),
        liveRecord(ballot(batchStart + i), bodyId(batchStart + i), makeKillBody(batchStart + i).length),
      );
      writeSync(1, `${keyIndex} ${batchStart + i}\n`);
    }),
  );
}
