/** The last known address of a peer may belong to another process by now (protocol#name-resolution). */
import { expect, jest, test } from '@jest/globals';
import type { ClusterId } from '../../../../src/common/domain/ids.ts';
import type { PeerTarget } from '../../../../src/common/domain/cluster/peer-identity.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { AddressBook } from '../../../../src/rpc/peer/address-book.ts';
import { Dialer } from '../../../../src/rpc/peer/dialer.ts';
import { IDENTIFY_FEATURE } from '../../../../src/rpc/protocol/hello.ts';
import { runPeerSimulation, type PeerNode, type PeerSimulation } from './peer-simulation.ts';

/** Exceeds the lifetime of an address and the dial backoff. */
const EXPIRY_MS = 6_000;

interface Fixture extends PeerSimulation {
  readonly caller: PeerNode;
  readonly other: PeerNode;
  readonly target: PeerTarget;
  /** Calls the peer `b`, and returns the kind of the outcome. */
  readonly call: (target?: PeerTarget) => Promise<string>;
}

/** Runs `main` once the address of `b` is known, and no connection is open. */
async function run(main: (fixture: Fixture) => Promise<void>): Promise<void> {
  await runPeerSimulation(1, {}, async (simulation) => {
    const caller = await simulation.startNode('a:1', '1');
    const { nodeId, advertise } = (await simulation.startNode('b:1', '2')).self.identity;
    const other = await simulation.startNode('c:1', '3');
    const target = { nodeId, advertise };
    const call = async (to: PeerTarget = target): Promise<string> =>
      (await caller.client.call(to, { kind: 'layout-fetch' }, 1_000)).kind;
    expect(await call()).toBe('reply');
    simulation.network.resetConnections('a:1');
    await simulation.sleep(100);
    await main({ ...simulation, caller, other, target, call });
  });
}

async function reassignDuringOutage({ network, sleep }: Fixture): Promise<void> {
  network.setLookupFault('nxdomain');
  network.moveHost('b', 'new-b', 'c');
  await sleep(EXPIRY_MS);
}

test('another node at a stale address gets no request, and is not recorded as a contact', () =>
  run(async (fixture) => {
    await reassignDuringOutage(fixture);
    expect(await fixture.call({ nodeId: null, advertise: 'b:1' })).toBe('not-sent');
    expect(fixture.caller.peerContacts.map(({ peer }) => peer.name)).not.toContain('c:1');
  }));

test('another cluster at a stale address counts only as a failed dial', () =>
  run(async (fixture) => {
    fixture.other.self.clusterId = 'd'.repeat(32) as ClusterId;
    const observer = {
      expectsMemberAt: () => true,
      isTaken: () => false,
      onForeignHello: jest.fn(),
      onForeignRejection: jest.fn(),
    };
    for (const { local } of [fixture.caller, fixture.other]) Object.assign(local, { foreignClusters: observer });
    await reassignDuringOutage(fixture);
    expect(await fixture.call()).toBe('not-sent');
    expect(observer.onForeignRejection).not.toHaveBeenCalled();
    expect(observer.onForeignHello.mock.calls).toMatchObject([[{ features: IDENTIFY_FEATURE }]]);
    expect(fixture.caller.client.hasFailedDial(fixture.target)).toBe(true);
  }));

test('a node does not introduce itself at a stale address, where a copy of its cluster could be', () =>
  run(async (fixture) => {
    const { caller } = fixture;
    const deps = { self: caller.self.identity, getLayout: () => null, onAddressRejected: () => {} };
    Object.assign(caller.local, { addressBook: new AddressBook(deps, ['b:1']) });
    const addressBook = new AddressBook({ ...deps, self: fixture.other.self.identity }, []);
    Object.assign(fixture.other.local, { addressBook });
    const check = jest.spyOn(addressBook, 'check');
    await reassignDuringOutage(fixture);
    await fixture.call();
    expect(check.mock.calls.map(([{ features }]) => features)).toEqual([0]);
  }));

test('a cached address that leads to another node is looked up again at once', () =>
  run(async ({ network, call, sleep }) => {
    network.moveHost('b', 'new-b', 'c');
    expect(await call()).toBe('wrong-node');
    await sleep(200);
    expect(await call()).toBe('reply');
  }));

test('a peer that has moved during an outage is found where it connects from', () =>
  run(async ({ network, caller, call, sleep, startNode, crash }) => {
    network.moveHost('b', 'old-b');
    await sleep(EXPIRY_MS);
    await call();
    network.setLookupFault('hang', 'a:1');
    network.moveHost('b', 'b');
    crash('b:1');
    const moved = await startNode('b:1', '2');
    await sleep(EXPIRY_MS);
    await moved.client.call(caller.self.identity, { kind: 'layout-fetch' }, 1_000);
    expect(await call()).toBe('not-sent');
    await sleep(200);
    expect(await call()).toBe('reply');
  }));

test('a failed data connection does not delay a control connection', () =>
  run(async ({ caller, target, call }) => {
    jest.spyOn(caller.endpoint, 'dial').mockRejectedValueOnce(new Error('refused'));
    const outcome = await caller.client.call(target, { kind: 'lost-items', after: '', limit: 1 }, 1_000);
    expect([outcome.kind, await call()]).toEqual(['not-sent', 'reply']);
    expect(caller.client.hasFailedDial(target)).toBe(true);
  }));

test('a prefetched name can be dialed for the first time during an outage', () =>
  run(async ({ network, sim, caller, sleep }) => {
    const dialer = new Dialer({ network: caller.endpoint, clock: sim.clock, rules: ALL_RULES });
    dialer.prefetch(['c:1']);
    network.setLookupFault('servfail');
    await sleep(EXPIRY_MS);
    expect((await dialer.dial({ host: 'c', port: 1 }, 1_000)).stream?.remote).toBe('c:1');
  }));

test('dials share a lookup that hangs, and end at their timeout', () =>
  run(async ({ network, sim, caller }) => {
    const dialer = new Dialer({ network: caller.endpoint, clock: sim.clock, rules: ALL_RULES });
    const lookup = jest.spyOn(caller.endpoint, 'lookup');
    network.setLookupFault('hang');
    const results = await Promise.all([1, 2, 3].map((port) => dialer.dial({ host: 'c', port }, 1_000)));
    expect(results.map(({ stream }) => stream)).toEqual([null, null, null]);
    expect(lookup).toHaveBeenCalledTimes(1);
  }));
