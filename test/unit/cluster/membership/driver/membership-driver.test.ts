import { expect, test } from '@jest/globals';
import {
  MembershipDriver,
  type MembershipDriverDeps,
} from '../../../../../src/cluster/membership/driver/membership-driver.ts';
import type { MembershipEvent } from '../../../../../src/cluster/membership/membership-event.ts';
import { ManualClock } from '../../../../support/replica-cluster.ts';

const PAUSE_MS = 10_000;

test('reports the full duration of a process pause even if another event is handled before the next tick', () => {
  const clock = new ManualClock();
  const delaysMs: number[] = [];
  const membership = {
    isIdle: true,
    isQuiet: () => false,
    nextTickMs: () => (membership.isIdle ? 500 : 100),
    clusterView: () => null,
    step: (event: MembershipEvent) => {
      if (event.kind === 'tick') delaysMs.push(event.lateMs);
      else membership.isIdle = false;
      return [];
    },
  };
  const deps = {
    clock,
    membership,
    getLogPosition: () => 0,
    state: { layout: () => null },
    events: { onView: () => undefined },
  };
  const driver = new MembershipDriver(deps as unknown as MembershipDriverDeps, { tickMs: 100, requestsMax: 10 });
  driver.start();
  clock.nowMs = 500 + PAUSE_MS;
  driver.dispatch({ kind: 'bootstrap-authorized' });
  clock.step();
  expect(delaysMs.at(-1)).toBeGreaterThanOrEqual(PAUSE_MS);
  driver.stop();
});

test('a node that has data sends its join request only after it has offered the lost records', async () => {
  const offer = Promise.withResolvers<undefined>();
  const sent: string[] = [];
  const call = (_: unknown, { kind }: { readonly kind: string }): Promise<never> => {
    sent.push(kind);
    return new Promise(() => {});
  };
  const effects = ['join', 'ping'].map((kind) => ({ kind: 'send', request: { kind } }));
  const deps = {
    clock: new ManualClock(),
    caller: { call },
    membership: { clusterView: () => null, step: () => effects },
    state: { layout: () => null },
    getLogPosition: () => 0,
    isEmpty: () => false,
    prepareJoin: () => offer.promise,
  };
  const driver = new MembershipDriver(deps as unknown as MembershipDriverDeps, { tickMs: 100, requestsMax: 10 });
  driver.dispatch({ kind: 'bootstrap-authorized' });
  await new Promise(setImmediate);
  expect(sent).toEqual(['ping']);
  offer.resolve(undefined);
  await new Promise(setImmediate);
  expect(sent).toEqual(['ping', 'join']);
});
