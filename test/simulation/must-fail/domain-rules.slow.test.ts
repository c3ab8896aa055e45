/** C1 for hosts and zones, and the share of a slow disk. */
import { describe, expect, jest, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { compareBallots, HLC_STEPS_PER_MS, ZERO_BALLOT } from '../../../src/common/domain/registers/ballot.ts';
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import { objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import type { Registers } from '../../../src/common/domain/registers/register-update.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import { scaled } from '../../support/long-run.ts';
import { authorizeOwner } from '../../support/object-model-factory.ts';
import { KEY_BITS } from '../../support/scenario.ts';
import {
  commitBody,
  copyToRow,
  createModel,
  getRowName,
  readText,
  requireStaged,
} from '../../support/staged-writes.ts';
import { BUCKET, buildPut } from '../../support/store-fixture.ts';
import type { ShardFile } from '../harness/shard-files.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { peek } from '../../support/peek.ts';

interface Shape {
  readonly code: string;
  /** The domain of each node, as one letter. */
  readonly domains: string;
  readonly isReplicated?: boolean;
  readonly isZoned?: boolean;
}

interface Cast {
  readonly scenario: CodedScenario;
  readonly nodes: readonly SimNode[];
  /** The nodes of domain `a`. */
  readonly first: readonly SimNode[];
  /** Node 1, which is in domain `a`. */
  readonly entry: SimNode;
  readonly registers: Registers;
  readonly last: SimNode;
}

const THREE_HOSTS: Shape = { code: '4+2', domains: 'aabbcc' };
const TWO_HOSTS: Shape = { code: '3+3', domains: 'aaabbb' };
const COPIES: Shape = { code: '2+1', domains: 'aab', isReplicated: true };
const TEXT = generateText('body', 100_000);
const FAILURE_DETECTION_MS = 12_000;

async function run<T>(shape: Shape, rules: Partial<Rules>, script: (cast: Cast) => Promise<T>): Promise<T> {
  const { code, domains, isReplicated = false, isZoned = false } = shape;
  const scenario = new CodedScenario(code, { rules, isReplicated, nodeCount: domains.length });
  for (const [i, label] of domains.split('').entries())
    scenario.locations.set(`node:${i + 1}`, isZoned ? { zone: label, machine: '' } : { zone: '', machine: label });
  const results: T[] = [];
  const violations = await scenario.runOnCluster(async (nodes) => {
    const [entry, last] = [assertDefined(nodes[0], 'a node'), assertDefined(nodes.at(-1), 'a node')];
    const first = nodes.filter((_, i) => domains[i] === 'a');
    const registers = scenario.getInstance(entry).service.objects;
    results.push(await script({ scenario, nodes, first, entry, registers, last }));
  });
  expect(violations).toEqual([]);
  return results[0] as T;
}

/** Loses domain `a` and the messages that it has in flight, recovers if necessary, and reads the register. */
async function readWithoutFirst({ scenario, nodes, first, last }: Cast): Promise<string> {
  // The checker counts losses by node.
  scenario.cluster.stopChecks();
  scenario.cluster.checkShards = () => undefined;
  for (const node of first) node.destroyPermanently();
  last.setDiskLatency(null);
  await scenario.sleep(FAILURE_DETECTION_MS);
  const { service } = scenario.getInstance(last);
  if (2 * first.length >= nodes.length) {
    expect(await service.recover(true)).toMatchObject({ kind: 'recovered' });
    await scenario.waitUntil(() => last.instance()?.layout()?.phase === 'stable', 'the recovery has ended');
  }
  return await readText(service.objects, 'x').then(
    ({ text }) => text,
    (error: Error) => error.message,
  );
}

/** Holds these messages to the last node for `delayMs`. */
function delay({ scenario, last }: Cast, kinds: readonly string[], delayMs: number): void {
  const hold = scenario.hold(({ kind }, _, to) => kinds.includes(kind) && to === last.name);
  void scenario.sleep(delayMs).then(() => hold.release());
}

/** Cuts off domain `a`, so that nothing more arrives from it. */
function isolateFirst({ scenario, first }: Cast): void {
  for (const node of first) scenario.network.crash(node.name);
}

async function put({ scenario, entry }: Cast, text = TEXT): Promise<void> {
  expect(await scenario.put(entry, 'x', text)).toBe('stored');
}

async function makeSlow({ scenario, last }: Cast): Promise<void> {
  last.setDiskLatency(1_200);
  await scenario.sleep(10_000);
}

/** Returns how many hosts the status claims to spare, once its cached reports have expired. */
async function fetchSpareHosts({ scenario, entry }: Cast): Promise<number> {
  const { service } = scenario.getInstance(entry);
  await scenario.sleep(300);
  await service.refreshReports();
  return service.ring().tolerance.hosts.losses;
}

/** Whether the last node lacks the value that the first has. */
function isLastBehind({ scenario, entry, last }: Cast): boolean {
  const [own, other] = [entry, last].map((node) => scenario.getSummary(node, 'x')?.version);
  return compareBallots(other ?? ZERO_BALLOT, own ?? ZERO_BALLOT) < 0;
}

function queueWrites(cast: Cast, count: number): Promise<void>[] {
  return Array.from({ length: count }, (_, i) => put(cast, `value ${i}`));
}

async function writeWithStalledDrive(cast: Cast): Promise<string> {
  const hold = cast.scenario.hold(({ kind }, _, to) => kind === 'stage' && to === cast.last.name);
  await put(cast);
  expect(hold.messages.length).toBeGreaterThan(0);
  return await readWithoutFirst(cast);
}

/** Returns the k of a link to a complete body, which is made after `inject`. */
async function link(cast: Cast, inject: () => void): Promise<number> {
  const { scenario, registers } = cast;
  await put(cast);
  await scenario.waitUntilComplete('x');
  inject();
  await scenario.sleep(FAILURE_DETECTION_MS);
  const body = requireStaged(await copyToRow(registers, 'x', { freesSpace: true }));
  expect((await commitBody(registers, body, { freesSpace: true })).kind).toBe('written');
  return (await readText(registers, getRowName('x'))).dataShards;
}

async function writeWithLateAccept(cast: Cast): Promise<string> {
  // Longer than one call timeout.
  delay(cast, ['accept'], 3_000);
  await put(cast);
  isolateFirst(cast);
  return await readWithoutFirst(cast);
}

const WRITES: readonly (readonly [string, Shape, (cast: Cast) => Promise<string>])[] = [
  ['an upload to two hosts', TWO_HOSTS, writeWithStalledDrive],
  ['a record of which one host has a majority', COPIES, writeWithLateAccept],
  ['an upload to three hosts', THREE_HOSTS, writeWithStalledDrive],
  ['an upload to three zones', { ...THREE_HOSTS, isZoned: true }, writeWithStalledDrive],
  ['an upload to unequal hosts', { code: '3+2', domains: 'aabbc' }, writeWithStalledDrive],
];

test.each(WRITES)('%s survives the loss of a domain', async (_, shape, script) => {
  expect((await run(shape, {}, script)) === TEXT).toBe(true);
});

test.each(scaled(WRITES.slice(0, 2), WRITES))('%s is lost if only nodes count', async (_, shape, script) => {
  expect((await run(shape, { countDomains: false }, script)) === TEXT).toBe(false);
});

describe('with two copies on one host', () => {
  test('a delete survives the loss of that host', async () => {
    const outcome = await run(COPIES, {}, async (cast) => {
      await put(cast, 'small');
      delay(cast, ['accept'], 1_000);
      expect(await cast.scenario.remove(cast.entry, 'x')).toBe('deleted');
      isolateFirst(cast);
      return await readWithoutFirst(cast);
    });
    expect(outcome).toMatch(/^"x" is (absent|not-found)/);
  });

  test('a write is repeated if the third replica rejects its ballot', () =>
    run(COPIES, {}, async (cast) => {
      const { scenario, entry, last } = cast;
      const { store, layout } = scenario.getInstance(last);
      const hlc = (scenario.sim.clock.wallNow() + 1_000) * HLC_STEPS_PER_MS;
      const ballot = { epoch: layout()?.epoch ?? 0, hlc, nodeId: ZERO_BALLOT.nodeId };
      await store.registers.promise(objectKey('x', KEY_BITS), 'x', ballot, null, 'replica');
      expect(await scenario.put(entry, 'x', 'small')).toBe('stored');
      expect(scenario.getSummary(last, 'x')?.kind).toBe('object');
    }));

  test('a write waits briefly for a third replica that refuses connections', () =>
    run(COPIES, {}, async (cast) => {
      const { scenario, last } = cast;
      last.crash();
      last.start();
      // It listens about a second after its start, and is not yet suspected.
      await scenario.sleep(650);
      await put(cast, 'small');
      expect(peek(last.instance()?.store)?.getSummary(objectKey('x', KEY_BITS))?.kind).toBe('object');
    }));

  test('a stalled third replica delays only the first write', () =>
    run(COPIES, {}, async (cast) => {
      const { scenario, entry, last } = cast;
      scenario.hold(({ kind }, _, to) => ['prepare', 'accept'].includes(kind) && to === last.name);
      await put(cast, 'small');
      const startedMs = scenario.sim.clock.nowMs();
      expect(await scenario.remove(entry, 'x')).toBe('deleted');
      expect(scenario.sim.clock.nowMs() - startedMs).toBeLessThan(100);
    }));

  test('a write waits again for a stalled third replica that returns from being suspected', () =>
    run(COPIES, {}, async (cast) => {
      const { scenario, last } = cast;
      const stall = scenario.hold(({ kind }, _, to) => ['prepare', 'accept'].includes(kind) && to === last.name);
      await put(cast, 'first');
      last.crash();
      stall.drop();
      await scenario.sleep(FAILURE_DETECTION_MS);
      last.start();
      await scenario.waitUntilQuiescent();
      // A prompt reply to the PREPARE would also end the stall.
      delay(cast, ['prepare', 'accept'], 1_000);
      await put(cast, 'second');
      expect(isLastBehind(cast)).toBe(false);
    }));

  test.each([
    [1, 400],
    [3, 1_200],
  ])('a hot key with %i coordinators fails no write if the third disk takes %i ms', (count, latencyMs) =>
    run(COPIES, {}, async ({ scenario, nodes, last }) => {
      last.setDiskLatency(latencyMs);
      const writers = Array.from({ length: 60 }, (_, i) => assertDefined(nodes[i % count], 'a node'));
      const outcomes = await Promise.all(writers.map((node, i) => scenario.put(node, 'x', `value ${i}`)));
      last.setDiskLatency(null);
      expect(new Set(outcomes)).toEqual(new Set(['stored']));
    }),
  );

  test('a hot key of a versioned bucket fails no write if the third disk is slow', () =>
    run(COPIES, {}, async (cast) => {
      const { buckets, objects } = createModel(cast.scenario, cast.entry);
      await buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, true);
      await makeSlow(cast);
      const write = (): Promise<unknown> => objects.put(authorizeOwner(BUCKET, 'x'), buildPut('small'));
      const outcomes = await Promise.allSettled(Array.from({ length: 40 }, write));
      cast.last.setDiskLatency(null);
      expect(outcomes.filter(({ status }) => status === 'rejected')).toHaveLength(0);
    }));

  test('the status counts a write to a hot key that did not wait for the slow third disk', () =>
    run(COPIES, {}, async (cast) => {
      expect(await fetchSpareHosts(cast)).toBe(1);
      cast.last.setDiskLatency(900);
      const { clock } = cast.scenario.sim;
      const writes = queueWrites(cast, 20);
      await writes[17];
      const startedMs = clock.nowMs();
      await writes[18];
      expect(clock.nowMs() - startedMs).toBeLessThan(900);
      expect(await fetchSpareHosts(cast)).toBe(0);
      await Promise.all(writes);
      cast.last.setDiskLatency(null);
    }));

  test.each([
    ['an inline', 'small'],
    ['a large', TEXT.slice(0, 20_000)],
  ])('the status counts %s object until the stalled third replica has it', (_, text) =>
    run(COPIES, {}, async (cast) => {
      const { scenario, last } = cast;
      expect(await fetchSpareHosts(cast)).toBe(1);
      const kinds = ['stage', 'prepare', 'accept', 'records'];
      const hold = scenario.hold(({ kind }, from, to) => kinds.includes(kind) && [from, to].includes(last.name));
      await put(cast, text);
      const claims = new Set<number>();
      for (let i = 0; i < 50; i++) claims.add(await fetchSpareHosts(cast));
      expect(isLastBehind(cast)).toBe(true);
      expect(claims).toEqual(new Set([0]));
      hold.drop();
      await scenario.waitUntil(() => !isLastBehind(cast), 'the third replica has the object');
      expect(await fetchSpareHosts(cast)).toBe(1);
    }),
  );

  test('a hot key still waits for a third disk that keeps up with the others', () =>
    run(COPIES, {}, async (cast) => {
      for (const node of cast.nodes) node.setDiskLatency(node === cast.last ? 120 : 100);
      const startedMs = cast.scenario.sim.clock.nowMs();
      await Promise.all(queueWrites(cast, 100));
      expect(cast.scenario.sim.clock.nowMs() - startedMs).toBeGreaterThan(11_000);
      for (const node of cast.nodes) node.setDiskLatency(null);
      expect(await fetchSpareHosts(cast)).toBe(1);
    }));

  test('a short queue of writes still waits for a slow third disk', () =>
    run(COPIES, {}, async (cast) => {
      const { scenario, entry, last } = cast;
      await makeSlow(cast);
      const [first, second] = ['first', 'second'].map((text) => scenario.put(entry, 'x', text));
      await Promise.race([first, second]);
      expect(scenario.getSummary(last, 'x')?.kind).toBe('object');
      await Promise.all([first, second]);
    }));
});

describe('on three hosts', () => {
  test('a dead drive fails no write, before or after it is suspected', () =>
    run(THREE_HOSTS, {}, async (cast) => {
      cast.last.crash();
      for (const delayMs of [0, FAILURE_DETECTION_MS]) {
        await cast.scenario.sleep(delayMs);
        await put(cast);
        expect((await readText(cast.registers, 'x')).dataShards).toBe(3);
      }
    }));

  test('a link without one drive is restaged', async () => {
    expect(await run(THREE_HOSTS, {}, (cast) => link(cast, () => cast.last.crash()))).toBe(3);
  });

  test('a link that a delete needs is kept if there is no space to restage it', async () => {
    const script = (cast: Cast): Promise<number> =>
      link(cast, () => {
        cast.last.crash();
        for (const node of cast.nodes.slice(0, -1))
          jest
            .spyOn(cast.scenario.getInstance(node).store.bodies, 'openBody')
            .mockRejectedValue(new DhtError('DHT_ERR_DISK_FULL', 'no space'));
      });
    expect(await run(THREE_HOSTS, {}, script)).toBe(4);
  });

  test('a link is not restaged for another host while one is down', async () => {
    const script = (cast: Cast): Promise<number> =>
      link(cast, () => cast.nodes.slice(4).forEach((node) => node.crash()));
    expect(await run({ code: '3+3', domains: 'aabbcc' }, {}, script)).toBe(3);
  });

  test('a displaced shard stays while the loss of another host would need it', () =>
    run(THREE_HOSTS, {}, async (cast) => {
      const { scenario, entry, last } = cast;
      await put(cast);
      await scenario.waitUntilComplete('x');
      const [own, other] = [entry, last].map((node) => assertDefined(scenario.findShard(node, 'x'), 'a shard')) as [
        ShardFile,
        ShardFile,
      ];
      last.crash();
      await scenario.sleep(FAILURE_DETECTION_MS);
      entry.expectLostBodies();
      entry.disk.write(own.file, 0, Buffer.from(other.file.read(0, other.file.size)));
      own.file.markSynced(own.file.changeCount);
      await scenario.waitUntil(() => scenario.findShard(entry, 'x')?.index === own.index, 'the shard is rebuilt');
      await scenario.sleep(5_000);
      expect(await scenario.getInstance(entry).store.bodyRepair.listDisplacedShards(own.bodyId)).toEqual([other.index]);
    }));
});

describe('a slow disk', () => {
  /** Returns the k of the shards that it has received. */
  async function listShardsOfSlowDisk(cast: Cast): Promise<number[]> {
    await makeSlow(cast);
    await put(cast, TEXT.slice(0, 20_000));
    await cast.scenario.sleep(20_000);
    const summary = cast.scenario.getSummary(cast.last, 'x');
    return summary?.kind === 'object' ? [summary.dataShards] : [];
  }

  const FOUR_NODES: Shape = { code: '2+2', domains: 'abcd' };

  test('keeps its share if writes need not wait for it', async () => {
    expect(await run(FOUR_NODES, {}, listShardsOfSlowDisk)).toEqual([2]);
  });

  test('gets a full copy if it lowers k', async () => {
    expect(await run(FOUR_NODES, { relieveSlowDisk: false }, listShardsOfSlowDisk)).toEqual([1]);
  });

  test('otherwise gets nothing until it has recovered', () =>
    run(THREE_HOSTS, {}, async (cast) => {
      expect(await listShardsOfSlowDisk(cast)).toEqual([]);
      expect(cast.scenario.listShards(cast.last)).toEqual([]);
      cast.last.setDiskLatency(null);
      await cast.scenario.waitUntilComplete('x');
    }));

  test.each([THREE_HOSTS, { code: '2+1', domains: 'abc' }])(
    'that is not reported is left out of a restage with $code',
    (shape) =>
      run(shape, {}, async (cast) => {
        const bodyIds = new Set<string>();
        cast.scenario.hold((message, _, to) => {
          if (message.kind !== 'stage' || to !== cast.last.name) return false;
          bodyIds.add(message.bodyId);
          return true;
        });
        // A body of unknown length is streamed.
        const chunks = [Buffer.from(TEXT.slice(0, 20_000))];
        const staged = await cast.registers.stage('x', { next: () => Promise.resolve(chunks.shift() ?? null) });
        await commitBody(cast.registers, requireStaged(staged));
        expect((await readText(cast.registers, 'x')).dataShards).toBe(cast.scenario.code.dataShards - 1);
        expect(bodyIds.size).toBe(1);
      }),
  );

  test('that is left out costs no protection', async () => {
    const text = await run(TWO_HOSTS, {}, async (cast) => {
      await makeSlow(cast);
      await put(cast);
      return await readWithoutFirst(cast);
    });
    expect(text === TEXT).toBe(true);
  });
});
