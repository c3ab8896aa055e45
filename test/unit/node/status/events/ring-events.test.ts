/**
 * Tests the derivation, buffering and delivery of cluster events. In the public event names, "moved" means that a
 * rebalance finished and "returned" means that a member is up again.
 */
import { describe, expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../../../src/common/domain/rules.ts';
import { EventLog } from '../../../../../src/node/status/events/event-log.ts';
import type { RingEvent } from '../../../../../src/node/status/node-service.ts';
import { EMPTY_CLUSTER_SNAPSHOT, diffSnapshots } from '../../../../../src/node/status/events/ring-events.ts';
import { Scenario } from '../../../../support/scenario.ts';

const NAMES = ['a:1', 'b:1', 'c:1'];
const buildChange = (message: string) => ({ kind: 'down', member: 'a:1', epoch: 1, count: null, message }) as const;

/** Returns the events of a simulation in which node D joins, and then node B is killed and restarted. */
async function collectEvents(): Promise<readonly RingEvent[]> {
  const scenario = new Scenario(ALL_RULES);
  let events: readonly RingEvent[] = [];
  const violations = await scenario.run(async () => {
    const [a, b] = await scenario.bootstrap(NAMES);
    if (a === undefined || b === undefined) throw new Error('Expected at least two nodes.');
    scenario.addNode('d:1', NAMES, 3);
    await scenario.waitUntilQuiescent();
    await scenario.put(a, 'x', 'one');
    b.kill();
    await scenario.sleep(10_000);
    await scenario.put(a, 'x', 'two');
    b.start();
    await scenario.waitUntilQuiescent();
    await scenario.sleep(5_000);
    events = scenario.getInstance(a).service.events.listEventsAfter(null);
  });
  expect(violations).toEqual([]);
  return events;
}

describe('cluster events', () => {
  test('report joins, failures, restarts and repairs in a deterministic order', async () => {
    const events = await collectEvents();
    const summaries = events
      .filter(({ kind }) => kind !== 'layout')
      .map(({ kind, member }) => `${kind}${member === null ? '' : ` ${member}`}`);
    expect(summaries.slice(0, 3)).toEqual(['joining d:1', 'joined d:1', 'moved']);
    const rest = summaries.slice(3);
    const nodeBEvents = rest.filter((summary) => summary.endsWith('b:1'));
    expect(nodeBEvents).toEqual(['suspected b:1', 'down b:1', 'returned b:1']);
    expect(rest.at(-1)).toBe('repaired');
    expect(new Set(events.map(({ id }) => id)).size).toBe(events.length);
    expect(await collectEvents()).toEqual(events);
  });

  test('are not emitted if nothing changed or while repairs are still pending', () => {
    expect(diffSnapshots(EMPTY_CLUSTER_SNAPSHOT, EMPTY_CLUSTER_SNAPSHOT)).toEqual([]);
    expect(
      diffSnapshots({ ...EMPTY_CLUSTER_SNAPSHOT, unrepaired: 3 }, { ...EMPTY_CLUSTER_SNAPSHOT, unrepaired: 1 }),
    ).toEqual([]);
    expect(diffSnapshots({ ...EMPTY_CLUSTER_SNAPSHOT, unrepaired: 3 }, EMPTY_CLUSTER_SNAPSHOT)).toMatchObject([
      { kind: 'repaired', count: 3 },
    ]);
  });
});

describe('EventLog', () => {
  test('returns the events after an ID, or all events for an unknown ID', () => {
    const log = new EventLog(7);
    for (const message of ['one', 'two', 'three']) log.add(buildChange(message), 0);
    const [first] = log.listEventsAfter(null);
    expect(first).toMatchObject({ id: '7-1', at: '1970-01-01T00:00:00.000Z', message: 'one' });
    expect(log.listEventsAfter('7-2').map(({ message }) => message)).toEqual(['three']);
    expect(log.listEventsAfter('7-3')).toEqual([]);
    expect(log.listEventsAfter('6-2')).toHaveLength(3);
  });

  test('keeps the last 256 events', () => {
    const log = new EventLog(1);
    for (let i = 0; i < 300; i++) log.add(buildChange(String(i)), 0);
    expect(log.listEventsAfter(null)).toHaveLength(256);
    expect(log.listEventsAfter(null)[0]?.message).toBe('44');
    expect(log.listEventsAfter('1-299').map(({ message }) => message)).toEqual(['299']);
  });

  test('notifies listeners of new events until they unsubscribe', () => {
    const log = new EventLog(1);
    const received: string[] = [];
    log.add(buildChange('before'), 0);
    const unsubscribe = log.subscribe(({ message }) => received.push(message));
    log.add(buildChange('now'), 0);
    unsubscribe();
    log.add(buildChange('after'), 0);
    expect(received).toEqual(['now']);
  });
});
