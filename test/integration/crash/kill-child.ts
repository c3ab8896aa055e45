/**
 * Child process for kill.test.ts. Writes to a store on the real disk, with frequent checkpoints and compaction, and
 * prints `<key> <write number>` after each durable write. Each write is a Paxos promise followed by an accept.
 *
 * Usage: `node kill-child.ts <directory> <first write number>`.
 */
import { writeSync } from 'node:fs';
import { ballot, bodyId, buildKeyAt, buildLiveRecord } from '../../unit/storage/store-fixture.ts';
import { CRASH_TEST_KEY_COUNT, createCrashTestBody, openCrashTestStore } from './kill-store.ts';

const [directory = '', firstWrite = '1'] = process.argv.slice(2);
const store = await openCrashTestStore(directory);
for (let batchStart = Number(firstWrite); ; batchStart += 8) {
  await Promise.all(
    Array.from({ length: 8 }, async (_, i) => {
      const keyIndex = ((batchStart + i) * 7919) % CRASH_TEST_KEY_COUNT;
      void store.registers.promise(buildKeyAt(keyIndex), `key ${keyIndex}`, ballot(batchStart + i), {
        bodyId: bodyId(batchStart + i),
        bytes: createCrashTestBody(batchStart + i),
      });
      await store.registers.accept(
        buildKeyAt(keyIndex),
        `key ${keyIndex}`,
        ballot(batchStart + i),
        buildLiveRecord(ballot(batchStart + i), bodyId(batchStart + i), createCrashTestBody(batchStart + i).length),
      );
      writeSync(1, `${keyIndex} ${batchStart + i}\n`);
    }),
  );
}
