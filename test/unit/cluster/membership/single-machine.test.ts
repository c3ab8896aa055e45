/**
 * Drives one membership state machine directly to cover event orderings that randomized runs rarely reach. A layout is
 * the agreed membership and replica placement; its voters choose the next layout with Paxos.
 */
import { describe, expect, test } from '@jest/globals';
import { PROTOCOL_VERSIONS, UNGATED_VERSION } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { ClusterId, NodeId } from '../../../../src/common/domain/ids.ts';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { EMPTY_SLOT, type Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { createInitialLayout } from '../../../../src/cluster/layout/initial-layout.ts';
import { Membership } from '../../../../src/cluster/membership/membership.ts';
import type { MembershipEffect } from '../../../../src/cluster/membership/membership-effect.ts';
import type { MembershipEvent, MembershipRequest } from '../../../../src/cluster/membership/membership-event.ts';
import { MEMBERSHIP_TIMES, type DurableState } from '../../../../src/cluster/membership/membership-options.ts';
import type { PeerReply, WhoAreYouReply } from '../../../../src/rpc/protocol/message.ts';
import { SimRandom } from '../../../simulation/harness/sim-random.ts';
import { planNextLayout } from '../../../support/blocking-layouts.ts';
import { steadyState, buildJoiningNode, toSortableNodeId } from '../ring/ring-fixture.ts';
import { buildJoinEvent } from './membership-fixture.ts';

const RING = { keyBits: 16, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1 };
const NAMES = ['a:1', 'b:1', 'c:1'] as const;
const NEW_DISK: DurableState = {
  layout: null,
  layoutAcceptorState: EMPTY_SLOT,
  caughtUpRanges: new Set(),
  promisedBootstrapNode: null,
};

const toNodeId = (name: string): NodeId => toSortableNodeId(`disk of ${name}`);
const toNodeRef = (name: string) => ({ nodeId: toNodeId(name), name, advertise: name });
const bootstrapLayout = (bootstrapNode: string): Layout =>
  createInitialLayout({
    ...RING,
    clusterId: toNodeId(bootstrapNode) as unknown as ClusterId,
    members: NAMES.map((name) => buildJoiningNode(name, '', toNodeId(name))),
  });

function buildEmptyNodeReply(name: string, promisedBootstrapNode: NodeId | null): WhoAreYouReply {
  const node = {
    from: toNodeRef(name),
    zone: '',
    machine: '',
    weight: 1,
    keyBits: RING.keyBits,
    versionMax: PROTOCOL_VERSIONS.max,
    versionMin: UNGATED_VERSION,
  };
  return { ...node, kind: 'who-are-you-reply', state: 'empty', clusterId: null, promisedBootstrapNode };
}

class MachineDriver {
  readonly #membership: Membership;
  #now = 0;
  #lastRequestId = 0;
  /** Emitted effects, oldest first. */
  effects: MembershipEffect[] = [];

  constructor(name: string, durable: DurableState = NEW_DISK) {
    this.#membership = new Membership(
      { random: new SimRandom('one machine'), durable, now: 0 as MonotonicMs },
      {
        self: toNodeRef(name),
        bootCount: 1,
        zone: '',
        machine: '',
        weight: 1,
        ring: RING,
        versionMax: PROTOCOL_VERSIONS.max,
        versionMin: UNGATED_VERSION,
        needsBootstrapAuthorization: false,
        times: MEMBERSHIP_TIMES,
        rules: ALL_RULES,
      },
    );
  }

  step(event: MembershipEvent): void {
    this.effects.push(...this.#membership.step(event, this.#now as MonotonicMs));
  }

  tick(ms = 600): void {
    this.#now += ms;
    this.step({ kind: 'tick', position: 0, lateMs: 0 });
  }

  /** Delivers a request from a peer and returns the request ID. */
  request(from: string, request: MembershipRequest, epoch = 0): number {
    const id = ++this.#lastRequestId;
    this.step({ kind: 'request', id, from: { ...toNodeRef(from), bootCount: 1 }, epoch, request });
    return id;
  }

  findReply(id: number): PeerReply | null {
    return (
      this.effects.flatMap((effect) => (effect.kind === 'reply' && effect.id === id ? [effect.reply] : []))[0] ?? null
    );
  }

  writes(
    kind: 'save-acceptor-state' | 'save-bootstrap-node' | 'adopt',
  ): readonly Extract<MembershipEffect, { kind: 'save-acceptor-state' | 'save-bootstrap-node' | 'adopt' }>[] {
    return this.effects.flatMap((effect) => (effect.kind === kind ? [effect] : []));
  }

  /** Completes all pending writes. */
  persist(): void {
    const writes = [
      ...this.writes('save-acceptor-state'),
      ...this.writes('save-bootstrap-node'),
      ...this.writes('adopt'),
    ].sort((x, y) => x.effectId - y.effectId);
    this.effects = this.effects.filter((effect) => !writes.some((write) => write === effect));
    for (const { effectId } of writes) this.step({ kind: 'persisted', effectId });
  }

  /**
   * Replies to every pending discovery request as an empty node that has promised to follow bootstrap node `promised`.
   */
  replyToDiscovery(promised: NodeId | null): void {
    const requests = this.effects.filter((effect) => effect.kind === 'send' && effect.request.kind === 'who-are-you');
    this.effects = this.effects.filter((effect) => !requests.includes(effect));
    for (const effect of requests) {
      if (effect.kind !== 'send') continue;
      const name = effect.target.advertise;
      const reply = buildEmptyNodeReply(name, promised);
      this.step({ kind: 'reply', effectId: effect.effectId, from: toNodeId(name), reply });
    }
  }

  /** Removes the oldest pending request of this kind, and returns its target and a function that replies to it. */
  takeRequest(kind: MembershipRequest['kind']): { readonly to: string; readonly reply: (reply: PeerReply) => void } {
    const sent = this.effects.filter((effect) => effect.kind === 'send').find(({ request }) => request.kind === kind);
    const { effectId, target } = assertDefined(sent, `a ${kind} request`);
    this.effects = this.effects.filter((effect) => effect !== sent);
    const from = toNodeId(target.advertise);
    return { to: target.advertise, reply: (reply) => this.step({ kind: 'reply', effectId, from, reply }) };
  }

  get epoch(): number {
    return this.#membership.clusterView()?.layout.epoch ?? 0;
  }

  get state(): string {
    return this.#membership.state.kind;
  }
}

const BOOTSTRAP_JOIN: MembershipEvent = buildJoinEvent(NAMES, { initialNames: NAMES });

test('retries a failed layout fetch, rotating through the peers that reported the epoch', () => {
  const layout = bootstrapLayout('a:1');
  const machine = new MachineDriver('b:1', { ...NEW_DISK, layout });
  const listFetches = (): readonly Extract<MembershipEffect, { kind: 'send' }>[] =>
    machine.effects.flatMap((effect) =>
      effect.kind === 'send' && effect.request.kind === 'layout-fetch' ? [effect] : [],
    );
  // Each peer reports the epoch only once.
  for (const name of ['a:1', 'c:1'])
    machine.step({
      kind: 'peer-seen',
      peer: { ...toNodeRef(name), bootCount: 1 },
      clusterId: layout.clusterId,
      epoch: 2,
    });
  for (const failure of ['no-reply', 'not-sent', 'no-reply'] as const) {
    machine.tick(100);
    machine.step({ kind: 'no-reply', effectId: listFetches().at(-1)?.effectId ?? 0, failure, detail: '' });
  }
  expect(listFetches().map(({ target }) => target.advertise)).toEqual(['a:1', 'c:1', 'a:1']);
});

test('a node readmitted by a stale join request gossips that it is alive', () => {
  const current = bootstrapLayout('a:1');
  const remaining = current.members.filter(({ name }) => name !== 'b:1');
  const machine = new MachineDriver('b:1', { ...NEW_DISK, layout: current });
  const adopt = (layout: Layout): void => {
    machine.step({ kind: 'layout-seen', layout });
    machine.persist();
  };
  const lastGossip = (): { readonly state: string; readonly incarnation: number } | undefined =>
    machine.effects
      .flatMap((effect) => (effect.kind === 'send' && effect.request.kind === 'ping' ? [effect.request] : []))
      .at(-1)?.gossip[0];
  machine.step({ kind: 'leave' });
  adopt({ ...current, epoch: 2, members: remaining, voters: remaining.map(({ nodeId }) => nodeId) });
  for (const name of ['a:1', 'c:1'])
    machine.step({
      kind: 'peer-seen',
      peer: { ...toNodeRef(name), bootCount: 1 },
      clusterId: current.clusterId,
      epoch: 2,
    });
  machine.tick();
  const leftGossip = lastGossip();
  expect([machine.state, leftGossip?.state]).toEqual(['left', 'left']);
  adopt({ ...current, epoch: 3 });
  machine.tick();
  expect([machine.state, lastGossip()?.state]).toEqual(['leaving', 'alive']);
  // Without a higher incarnation, peers would keep the `left` state.
  expect(lastGossip()?.incarnation).toBeGreaterThan(leftGossip?.incarnation ?? 0);
});

describe('a voter', () => {
  const layout = bootstrapLayout('a:1');
  const voter = (): MachineDriver => new MachineDriver('b:1', { ...NEW_DISK, layout });
  // In layout ballots, the `hlc` field holds a round counter, not a timestamp.
  const ballot = { epoch: 2, hlc: 7, nodeId: toNodeId('a:1') };
  const value = planNextLayout(
    layout,
    steadyState(layout, {
      joins: [buildJoiningNode('d:1', '', toNodeId('d:1'))],
      live: new Set([...NAMES, 'd:1'].map(toNodeId)),
      reportedEpochs: new Map(),
    }),
    { abortAfterMs: 1, catchUpWaitMs: 1 },
  ) as Layout;

  test.each(['layout-prepare', 'layout-accept'] as const)('replies to %s only after its vote is durable', (kind) => {
    const machine = voter();
    const id = machine.request(
      'a:1',
      kind === 'layout-prepare' ? { kind, layout, ballot } : { kind, layout, ballot, value },
    );
    expect(machine.writes('save-acceptor-state')).toHaveLength(1);
    machine.tick();
    expect(machine.findReply(id)).toBeNull();
    machine.persist();
    expect(machine.findReply(id)).toMatchObject({ kind: `${kind}-reply`, promised: ballot });
  });

  test('rejects a lower ballot only after the higher promise is durable', () => {
    const machine = voter();
    machine.request('a:1', { kind: 'layout-prepare', layout, ballot });
    const id = machine.request('c:1', { kind: 'layout-prepare', layout, ballot: { ...ballot, hlc: 3 } });
    expect(machine.findReply(id)).toBeNull();
    machine.persist();
    expect(machine.findReply(id)).toMatchObject({ kind: 'layout-prepare-reply', state: 'rejected' });
  });

  test('suspends normal voting for recoveryVoteBlockMs after agreeing to a forced recovery', () => {
    const machine = voter();
    expect(
      machine.findReply(machine.request('a:1', { kind: 'recover-prepare', layout, ballot, lost: [] })),
    ).toMatchObject({ state: 'promised' });
    expect(
      machine.findReply(machine.request('c:1', { kind: 'layout-prepare', layout, ballot: { ...ballot, hlc: 9 } })),
    ).toMatchObject({ kind: 'fault' });
    machine.tick(MEMBERSHIP_TIMES.recoveryVoteBlockMs);
    const id = machine.request('c:1', { kind: 'layout-prepare', layout, ballot: { ...ballot, hlc: 10 } });
    machine.persist();
    expect(machine.findReply(id)).toMatchObject({ state: 'promised' });
  });

  test('rejects a forced recovery whose ballot differs from the latest promised ballot', () => {
    const machine = voter();
    const recoveredLayout = {
      ...layout,
      epoch: 99,
      recoveries: [{ epoch: 99, fromEpoch: 1, atMs: 0, by: 'a:1', lost: [] }],
    };
    expect(
      machine.findReply(machine.request('a:1', { kind: 'recover-adopt', layout: recoveredLayout, ballot })),
    ).toMatchObject({
      state: 'rejected',
    });
    machine.request('a:1', { kind: 'recover-prepare', layout, ballot, lost: [] });
    machine.request('c:1', { kind: 'recover-prepare', layout, ballot: { ...ballot, hlc: 8 }, lost: [] });
    expect(
      machine.findReply(machine.request('a:1', { kind: 'recover-adopt', layout: recoveredLayout, ballot })),
    ).toMatchObject({
      state: 'rejected',
    });
    expect(machine.writes('adopt')).toEqual([]);
  });
});

describe('bootstrap', () => {
  test('the bootstrap node waits for a promise from every initial node', () => {
    const machine = new MachineDriver('a:1');
    machine.step(BOOTSTRAP_JOIN);
    for (const promised of [null, toNodeId('x:1'), null]) {
      machine.replyToDiscovery(promised);
      machine.persist();
      expect(machine.epoch).toBe(0);
      expect(machine.writes('adopt')).toEqual([]);
      machine.tick();
    }
    machine.replyToDiscovery(toNodeId('a:1'));
    machine.persist();
    expect(machine.epoch).toBe(1);
  });

  test('a node that may have been wiped and restarted during a round counts only in the next', () => {
    const machine = new MachineDriver('a:1');
    machine.step(BOOTSTRAP_JOIN);
    machine.replyToDiscovery(toNodeId('a:1'));
    expect(machine.writes('adopt')).toEqual([]);
    machine.tick();
    machine.replyToDiscovery(toNodeId('a:1'));
    expect(machine.writes('adopt')).toHaveLength(1);
  });

  test('a node reports its promise only after the promise is durable', () => {
    const machine = new MachineDriver('b:1');
    machine.step(BOOTSTRAP_JOIN);
    machine.replyToDiscovery(null);
    expect(machine.writes('save-bootstrap-node')).toHaveLength(1);
    const id = machine.request('a:1', { kind: 'who-are-you', from: toNodeRef('a:1') });
    expect(machine.findReply(id)).toBeNull();
    machine.persist();
    expect(machine.findReply(id)).toMatchObject({ promisedBootstrapNode: toNodeId('a:1') });
  });

  test("after promising, a node accepts an announced first layout only from the bootstrap node's cluster", () => {
    const machine = new MachineDriver('b:1', { ...NEW_DISK, promisedBootstrapNode: toNodeId('a:1') });
    machine.step(BOOTSTRAP_JOIN);
    machine.request('c:1', { kind: 'layout-announce', layout: bootstrapLayout('c:1') });
    machine.request('c:1', {
      kind: 'layout-prepare',
      layout: bootstrapLayout('c:1'),
      ballot: { ...ZERO_BALLOT, epoch: 2, hlc: 1 },
    });
    machine.persist();
    expect(machine.epoch).toBe(0);
    machine.request('c:1', { kind: 'layout-announce', layout: bootstrapLayout('a:1') });
    machine.persist();
    expect(machine.epoch).toBe(1);
  });
});

describe('a node that has promised to follow a bootstrap node, and then finds a cluster', () => {
  const NOT_A_MEMBER: PeerReply = { kind: 'fault', code: 'DHT_ERR_NOT_READY', detail: '' };
  const MEMBER: PeerReply = { kind: 'join-reply', state: 'member', detail: '' };
  const layout = bootstrapLayout('c:1');

  function findCluster(successor: string): MachineDriver {
    const machine = new MachineDriver('b:1', { ...NEW_DISK, promisedBootstrapNode: toNodeId('a:1') });
    machine.step(buildJoinEvent(['c:1']));
    const seedReply = { ...buildEmptyNodeReply('c:1', null), state: 'member', clusterId: layout.clusterId } as const;
    machine.takeRequest('who-are-you').reply(seedReply);
    machine.takeRequest('find-successor').reply({ kind: 'find-successor-reply', node: toNodeRef(successor), hops: 0 });
    return machine;
  }
  const query = (machine: MachineDriver): number =>
    machine.request('a:1', { kind: 'who-are-you', from: toNodeRef('a:1') });

  test('joins it without the bootstrap node, and no longer reports its promise', () => {
    const machine = findCluster('c:1');
    const whileJoining = query(machine);
    machine.takeRequest('join').reply(MEMBER);
    machine.takeRequest('layout-fetch').reply({ kind: 'layout-reply', layout });
    machine.persist();
    expect(machine.epoch).toBe(1);
    expect(machine.findReply(whileJoining)).toMatchObject({ state: 'empty', promisedBootstrapNode: null });
  });

  test('ignores a layout that arrives after it has reported its promise again', () => {
    const machine = findCluster('c:1');
    machine.takeRequest('join').reply(MEMBER);
    machine.tick();
    machine.takeRequest('join').reply(NOT_A_MEMBER);
    expect(machine.findReply(query(machine))).toMatchObject({ promisedBootstrapNode: toNodeId('a:1') });
    machine.takeRequest('layout-fetch').reply({ kind: 'layout-reply', layout });
    expect(machine.writes('adopt')).toEqual([]);
  });

  test('asks the seed if its successor has no layout either', () => {
    const machine = findCluster('a:1');
    machine.takeRequest('join').reply(NOT_A_MEMBER);
    machine.tick();
    expect(machine.takeRequest('join').to).toBe('c:1');
  });
});

describe('a node that finds no cluster', () => {
  const joinEvent = (seeds: readonly string[]): MembershipEvent => buildJoinEvent(seeds, { initialNames: seeds });
  const listWarnings = (machine: MachineDriver) =>
    machine.effects.flatMap((effect) => (effect.kind === 'log' && effect.level === 'warn' ? [effect.fields] : []));

  test('does not bootstrap unless it is an initial node, and warns once about --join', () => {
    const machine = new MachineDriver('a:1');
    machine.step(joinEvent(['b:1']));
    for (let i = 0; i < 40; i++) {
      machine.replyToDiscovery(null);
      machine.tick();
    }
    expect(machine.epoch).toBe(0);
    expect(listWarnings(machine)).toEqual([
      { detail: 'searching for a cluster through b:1', advice: expect.stringContaining('--bootstrap-expect') },
    ]);
  });

  test('logs the unreachable seed and the likely cause', () => {
    const machine = new MachineDriver('a:1');
    machine.step(joinEvent(['b:1']));
    for (let i = 0; i < 40; i++) {
      const sent = machine.effects.filter((effect) => effect.kind === 'send');
      machine.effects = machine.effects.filter((effect) => effect.kind !== 'send');
      for (const { effectId } of sent)
        machine.step({ kind: 'no-reply', effectId, failure: 'not-sent', detail: 'the secrets differ' });
      machine.tick();
    }
    expect(listWarnings(machine)).toEqual([
      {
        detail: 'searching for a cluster through b:1; no response from b:1: the secrets differ',
        advice: expect.stringContaining('--cluster-secret-file'),
      },
    ]);
  });

  test('warns if a seed address is an alias for the node itself', () => {
    const machine = new MachineDriver('a:1');
    machine.step(joinEvent(['10.0.0.1:1', 'b:1']));
    const [sendEffect] = machine.effects.filter((effect) => effect.kind === 'send');
    const reply = buildEmptyNodeReply('a:1', null);
    machine.step({
      kind: 'reply',
      effectId: sendEffect?.kind === 'send' ? sendEffect.effectId : 0,
      from: toNodeId('a:1'),
      reply,
    });
    for (let i = 0; i < 20; i++) machine.tick();
    expect(listWarnings(machine)).toMatchObject([
      { detail: expect.stringContaining('10.0.0.1:1 is this node, which --join must list as a:1') },
    ]);
  });
});

describe('a node whose name is taken by another node', () => {
  const [self, voter] = ['c:1', 'a:1'];
  const buildLayout = (epoch: number, nodeId: NodeId): Layout => {
    const layout = bootstrapLayout(voter);
    return {
      ...layout,
      epoch,
      members: layout.members.map((member) => (member.name === self ? { ...member, nodeId } : member)),
    };
  };
  const other = toNodeId('another disk of c:1');
  const announce = (machine: MachineDriver, layout: Layout): void => {
    machine.request(voter, { kind: 'layout-announce', layout });
    machine.persist();
  };

  test('reclaims the name only once per start, so two live nodes cannot keep replacing each other', () => {
    const machine = new MachineDriver(self, { ...NEW_DISK, layout: buildLayout(1, toNodeId(self)) });
    announce(machine, buildLayout(3, other));
    expect(machine.state).toBe('joining');
    announce(machine, buildLayout(5, toNodeId(self)));
    expect(machine.state).toBe('member');
    announce(machine, buildLayout(7, other));
    expect(machine.state).toBe('replaced');
  });
});

describe('a leader that is asked to raise the minimum version', () => {
  const layout = bootstrapLayout('a:1');
  const leader = NAMES.find((name) => toNodeId(name) === layout.voters[0]) ?? '';
  const peer = NAMES.find((name) => name !== leader) ?? '';
  const { max } = PROTOCOL_VERSIONS;

  test.each([
    ['proposes it once every member supports it', [max, max], 0, true],
    ['waits for an older member', [max, max - 1], 0, false],
    ['waits for a silent member', [max], 0, false],
    ['distrusts old reports', [max, max], MEMBERSHIP_TIMES.pendingChangeTtlMs + 1, false],
  ])('%s', (_title, reported, ageMs, isProposed) => {
    const machine = new MachineDriver(leader, { ...NEW_DISK, layout });
    const request = { kind: 'version-update', epoch: layout.epoch, minVersion: max } as const;
    machine.request(peer, request, layout.epoch);
    for (const versionMax of reported)
      machine.takeRequest('version-check').reply({ kind: 'version-check-reply', versionMax });
    machine.tick(ageMs);
    machine.request(peer, request, layout.epoch);
    const kinds = machine.effects.flatMap((effect) => (effect.kind === 'send' ? [effect.request.kind] : []));
    expect(kinds.includes('layout-prepare')).toBe(isProposed);
  });
});
