import { Notifications, type NotificationsDeps } from '../../src/services/notifications/notifications.ts';
import type { ObjectModel } from '../../src/model/object-model.ts';
import { createBrokerPublisher } from '../../src/platform/runtime/brokers/create-publisher.ts';
import { NodeHttpClient } from '../../src/platform/runtime/http/node-http-client.ts';
import { RecordingMeter } from './recording-meter.ts';
import { silentLog } from './silent-log.ts';

/** Returns the notification service of a single node. */
export function createTestNotifications(
  deps: Partial<NotificationsDeps> & Pick<NotificationsDeps, 'keyring' | 'clock'> & { readonly store: ObjectModel },
): Notifications {
  return new Notifications({
    log: silentLog,
    meter: new RecordingMeter(),
    region: 'us-east-1',
    declaredTargets: [],
    createBrokerPublisher,
    getClusterNodeId: () => null,
    getDisplayName: (id) => Promise.resolve(id),
    createHttpClient: (ca, keepAliveMs) =>
      new NodeHttpClient({ bytesMax: 0, keepAliveMs, connect: ca === null ? {} : { ca } }),
    fetchChanges: (feed, cursors) =>
      Promise.resolve(new Map([['self', deps.store.changeFeed.read(feed, cursors.get('self') ?? 0)]])),
    ...deps,
  });
}
