import { expect, test } from '@jest/globals';
import type { ClusterId, NodeId } from '../../../../../src/common/domain/ids.ts';
import { ClusterConflicts } from '../../../../../src/node/lifecycle/monitoring/cluster-conflicts.ts';
import type { PeerCaller } from '../../../../../src/rpc/peer/peer-caller.ts';
import { EXPECTS_MEMBER_FEATURE, type Hello } from '../../../../../src/rpc/protocol/hello.ts';
import { buildLayout, buildMember } from '../../../../support/builders.ts';
import { RecordingLog } from '../../../../support/recording-log.ts';
import { ManualClock } from '../../../../support/replica-cluster.ts';

const OTHER_CLUSTER = 'e'.repeat(32) as ClusterId;
const OWN_LAYOUT = buildLayout([buildMember('a' as NodeId, 'a:1', [1])], [], []);
const OTHER_LAYOUT = buildLayout([buildMember('b' as NodeId, 'b:1', [1])], [], [], { clusterId: OTHER_CLUSTER });
const CLAIM = { clusterId: OTHER_CLUSTER, identity: { advertise: 'b:1' }, features: EXPECTS_MEMBER_FEATURE } as Hello;

test('a check that began before the latest claim does not count toward lifting the fence', async () => {
  const clock = new ManualClock();
  const firstReply = Promise.withResolvers<void>();
  const call = async (): Promise<unknown> => {
    await firstReply.promise;
    return { kind: 'reply', reply: { kind: 'layout-reply', layout: OTHER_LAYOUT } };
  };
  const caller = { call } as PeerCaller;
  let layout: typeof OWN_LAYOUT | null = null;
  const files = { readState: () => Promise.resolve(null), writeState: () => Promise.resolve() };
  const conflicts = new ClusterConflicts(
    { clock, log: new RecordingLog(), files, getLayout: () => layout, caller, anonymousCaller: caller, onFenced() {} },
    { advertise: 'a:1', mayFence: true, pollsRemovedMembers: true },
  );
  // A fenced node of a small cluster polls once per second.
  const waitSeconds = async (seconds: number): Promise<void> => {
    for (let i = 0; i < seconds && clock.timerCount > 0; i++) {
      clock.step();
      await new Promise(setImmediate);
    }
  };
  conflicts.start();
  layout = OWN_LAYOUT;
  conflicts.onLayout(layout);
  conflicts.onForeignHello(CLAIM);

  // The first claim expires, and the second arrives while the check is in flight.
  await waitSeconds(15);
  conflicts.onForeignHello(CLAIM);
  firstReply.resolve();

  // The claim must expire, and the address must then stay unlisted for as long again.
  await waitSeconds(29);
  expect(conflicts.isFenced).toBe(true);
  await waitSeconds(2);
  expect(conflicts.isFenced).toBe(false);
});
