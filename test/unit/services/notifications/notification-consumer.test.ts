import { expect, test } from '@jest/globals';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import type { Documents } from '../../../../src/documents/documents.ts';
import { WEBHOOK_CONSUMER } from '../../../../src/model/buckets/notification-rules.ts';
import { isItemFailure } from '../../../../src/model/jobs/item-error.ts';
import type { Delivery } from '../../../../src/model/jobs/outbox.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { DeliveryError } from '../../../../src/services/notifications/notification-client.ts';
import { NotificationConsumer } from '../../../../src/services/notifications/notification-consumer.ts';
import type { NotificationTarget } from '../../../../src/services/notifications/notification-targets.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';
import { silentLog } from '../../../support/silent-log.ts';

const EVENT = { type: 'ObjectRemoved:Delete', seq: '1', timeMs: 0, principal: null, versionId: 'version' };

/** Delivers to a target that accepts only the key "good". Returns whether each failure was blamed on its key. */
async function listBlame(targetId: string, keys: readonly string[]): Promise<boolean[]> {
  const consumer = new NotificationConsumer({
    targets: { find: () => Promise.resolve({} as NotificationTarget) },
    client: {
      send: (_target, { Key }) =>
        Key === 'b/good' ? Promise.resolve(null) : Promise.reject(new DeliveryError('down')),
    },
    ciphers: { revealEtag: () => Promise.resolve('') },
    getDisplayName: (id) => Promise.resolve(id),
    region: '',
    documents: {} as Documents,
    getClusterNodeId: () => null,
    scope: new TaskScope(new NodeClock(), silentLog),
    meter: new RecordingMeter(),
    log: silentLog,
  });
  const blame: boolean[] = [];
  for (const key of keys) {
    const delivery = { bucket: { name: 'b' }, key, events: [EVENT] } as unknown as Delivery;
    await consumer
      .deliver(delivery, `${WEBHOOK_CONSUMER}/${targetId}`)
      .catch((error: unknown) => blame.push(isItemFailure(error)));
  }
  return blame;
}

test('a key is stuck only while its broker accepts others', async () => {
  const keys = ['bad', 'good', 'bad', 'good', 'bad', 'bad', 'bad'];
  expect(await listBlame('test:kafka', keys)).toEqual([false, true, true, false, false]);
});

test('a key stays stuck once its webhook has accepted another', async () => {
  expect(await listBlame('test', ['bad', 'good', 'bad', 'bad'])).toEqual([false, true, true]);
});
