/** The purge of versions that a write left behind when it lost a race with DeleteBucket. It ignores Object Lock. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { Transactions } from '../../../../src/model/transaction/transaction.ts';
import { BUCKET, LEGAL_HOLD, StoreFixture } from '../../../support/store-fixture.ts';
import { trustLocalClock } from '../../../simulation/harness/trust-local-clock.ts';

const NAME = `${BUCKET}/a`;
const RECORD_NAME = BUCKET_PREFIX + BUCKET;

function purge({ registers, clock, node: { buckets, ciphers } }: StoreFixture): Promise<void> {
  const deps = {
    registers: registers.connect(),
    buckets,
    ciphers,
    clusterTime: trustLocalClock(clock),
    checkBacklog: () => Promise.resolve(),
  };
  return new Transactions(deps).purge(NAME);
}

async function createOrphan(): Promise<StoreFixture> {
  const fixture = await StoreFixture.create();
  await fixture.put('orphan', LEGAL_HOLD);
  const { entries } = fixture.registers;
  const head = assertDefined(entries.get(NAME), 'head');
  entries.delete(NAME);
  await fixture.recreateBucket();
  entries.set(NAME, head);
  return fixture;
}

test('removes an orphan, even on a full disk', async () => {
  const fixture = await createOrphan();
  fixture.registers.isFull = true;
  await purge(fixture);
  expect(fixture.registers.listLiveKeys()).not.toContain(NAME);
});

test('keeps an object that replaces the orphan concurrently', async () => {
  const fixture = await createOrphan();
  fixture.runBefore(
    (operation, name) => operation === 'update' && name === NAME,
    () => fixture.put('new'),
  );
  await purge(fixture);
  expect(await fixture.read()).toBe('new');
});

test.each(['lost', 'restored from the time of its predecessor'])(
  'keeps an object if the record of its bucket was %s',
  async (fate) => {
    const fixture = await StoreFixture.create();
    const { entries } = fixture.registers;
    const predecessor = assertDefined(entries.get(RECORD_NAME), 'bucket');
    await fixture.recreateBucket();
    await fixture.put('kept');
    if (fate === 'lost') entries.delete(RECORD_NAME);
    else entries.set(RECORD_NAME, predecessor);
    await purge(fixture);
    expect(fixture.registers.listLiveKeys()).toContain(NAME);
  },
);
