/** An idle host must cost few wakeups and messages, and still notice news as fast as a busy one. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { ByteStream } from '../../../src/common/ports/byte-network.ts';
import type { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { buildPut } from '../../support/builders.ts';
import { put } from '../../support/conditional-writes.ts';
import { ProcessGate } from '../harness/process-gate.ts';
import { ProcessNetwork } from '../harness/process-network.ts';
import { watchHistogram } from '../harness/sim-meter.ts';
import type { NodePorts } from './server-machine.ts';
import { ServerRun } from './server-run.ts';

const MINUTE_MS = 60_000;
/** Without a supervisor: a period until the next ping, three timeouts, and two ticks between them. */
const DETECTION_MS = 2_200;

class IdleHost extends ServerRun {
  readonly #ports = new Map<number, NodePorts & { readonly gate: ProcessGate }>();
  costs = { timers: 0, messages: 0 };
  readonly detectionSeconds: number[] = [];
  readonly meter = watchHistogram('dht_failure_detector_detection_duration_seconds', (seconds) => {
    this.detectionSeconds.push(seconds);
  });

  wrapNodePorts({ clock, network }: NodePorts, port: number): NodePorts {
    const gate = new ProcessGate(this.sim.clock);
    const gated = new ProcessNetwork(network, gate);
    const dial = gated.dial.bind(gated);
    gated.dial = async (...args) => this.#countWrites(await dial(...args));
    const after: typeof clock.after = (delayMs, fn) =>
      clock.after(delayMs, () => {
        this.costs.timers++;
        gate.deliver(fn);
      });
    const monotonicNow = clock.monotonicNow.bind(clock);
    const ports = {
      gate,
      network: gated,
      clock: { after, monotonicNow, hostNow: monotonicNow, wallNow: () => clock.wallNow() },
    };
    this.#ports.set(port, ports);
    return { clock: ports.clock, network: gated };
  }

  #countWrites(stream: ByteStream): ByteStream {
    const write = stream.write.bind(stream);
    stream.write = (chunks) => {
      this.costs.messages++;
      return write(chunks);
    };
    return stream;
  }

  getGate(node: DhtNode): ProcessGate {
    const member = node.store.node.layout()?.members.find(({ nodeId }) => nodeId === node.nodeId);
    return assertDefined(this.#ports.get(Number(member?.name.split(':')[1])), 'ports').gate;
  }

  getNow(): ReturnType<NodePorts['clock']['monotonicNow']> {
    return assertDefined([...this.#ports.values()][0], 'ports').clock.monotonicNow();
  }
}

async function runIdleHost(script: (host: IdleHost, nodes: DhtNode[]) => Promise<void>): Promise<void> {
  const host = new IdleHost(1);
  const violation = await host.run(async () => {
    const machine = host.addMachine(4);
    machine.start(['/data{1...4}']);
    await host.populate([machine]);
    await host.sim.clock.sleep(MINUTE_MS / 2);
    await script(host, machine.nodes);
  });
  expect(violation).toBeNull();
}

function countAlive(node: DhtNode): number {
  return node.ring().members.filter(({ liveness }) => liveness === 'alive').length;
}

test('four drives stay within their budget for an idle minute', () =>
  runIdleHost(async (host) => {
    host.costs = { timers: 0, messages: 0 };
    await host.sim.clock.sleep(MINUTE_MS);
    // One message per call. Pings every 0.5 s would add 1,440.
    expect(host.costs.messages).toBeLessThanOrEqual(80);
    expect(host.costs.timers).toBeLessThanOrEqual(1_150);
  }));

test('a scrape polls each drive once', () =>
  runIdleHost(async (host, [node]) => {
    host.costs.messages = 0;
    await node?.refreshReports('scrape');
    expect(node?.ring().health).toBe('healthy');
    // Three collectors would send at least 11.
    expect(host.costs.messages).toBeLessThan(8);
  }));

test.each([1, 2])('%i hung nodes are suspected as soon as with every ping sent', (count) =>
  runIdleHost(async (host, nodes) => {
    const gates = nodes.slice(0, count).map((node) => host.getGate(node));
    for (const phaseMs of [20, 500, 980]) {
      await host.sim.clock.sleep(1_000 - (host.getNow() % 1_000) + phaseMs);
      expect(nodes.map((node) => node.isQuietSince(host.getNow()))).not.toContain(false);
      for (const gate of gates) gate.pause();
      await host.sim.clock.sleep(DETECTION_MS);
      for (const node of nodes.slice(count)) expect(countAlive(node)).toBe(4 - count);
      for (const gate of gates) gate.resume();
      await host.sim.clock.sleep(MINUTE_MS / 2);
    }
  }),
);

test('the reported detection time omits the period in which no ping was due', () =>
  runIdleHost(async (host, [node]) => {
    await host.sim.clock.sleep(MINUTE_MS / 4);
    host.getGate(assertDefined(node, 'a node')).pause();
    await host.sim.clock.sleep(DETECTION_MS);
    expect(host.detectionSeconds).not.toEqual([]);
    expect(Math.max(...host.detectionSeconds)).toBeLessThan(DETECTION_MS / 1000);
  }));

test('a late heartbeat alone makes no node a suspect', () =>
  runIdleHost(async (host, nodes) => {
    for (const node of nodes) node.recordHeartbeats([]);
    expect(await host.sim.waitUntil(() => nodes.some((node) => countAlive(node) < 4), 3_000, 50)).toBe(false);
  }));

test('a write resumes the polls, and the peers learn the new log position (R16)', () =>
  runIdleHost(async (host, [first, ...others]) => {
    const node = assertDefined(first, 'a node');
    const before = { at: host.getNow(), position: node.store.node.durablePosition() };
    await put(node.objects, buildPut('key', 'value'));
    await host.sim.clock.sleep(1_200);
    for (const { store } of others)
      expect(store.node.getPeerPosition(node.store.node.nodeId)?.position).toBeGreaterThan(before.position);
    await host.sim.clock.sleep(MINUTE_MS / 2);
    expect([before.at, host.getNow()].map(node.isQuietSince)).toEqual([false, true]);
  }));
