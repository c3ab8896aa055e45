/** Versions that are copies of each other share one file on each replica, and repair keeps it that way. */
import { expect, test } from '@jest/globals';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { Fixture } from '../model-fixture.ts';
import { runOnThreeNodes } from '../run-scenario.ts';

const MARKER = 'the shared bytes';

/** Returns the file ID of each link to the shared data. */
function listFileIds({ disk }: SimNode): unknown[] {
  return [...disk.snapshot()].filter(([, bytes]) => bytes.includes(MARKER)).map(([path]) => disk.getFileId(path));
}

test.each(['returning', 'replaced'])('a %s replica stores the data of an object and its copies once', (kind) =>
  runOnThreeNodes(async (scenario, [first, , stale]) => {
    const fixture = await new Fixture(scenario, first).createBucket('enabled');
    await stale.stop();
    await fixture.put('source', 'x'.repeat(600 * 1024) + MARKER);
    const options = { ...PLAIN_OBJECT, checksumAlgorithm: null };
    for (let i = 0; i < 7; i++)
      await fixture.model.objects.copy(authorizeOwner(BUCKET, 'source'), await fixture.open('source'), options);
    if (kind === 'replaced') stale.wipe(['node:1']);
    stale.start();
    await scenario.waitUntilQuiescent();
    await scenario.waitUntilHealthy(first);
    await scenario.waitUntil(() => listFileIds(stale).length === 8, 'every copy is repaired');
    expect(new Set(listFileIds(stale)).size).toBe(1);
  }),
);
