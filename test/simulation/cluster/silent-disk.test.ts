/**
 * A disk that stops answering while a node starts: whichever operation it hangs at, the start ends in time and names
 * the directory.
 */
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { PROTOCOL_VERSIONS } from '../../../src/common/domain/protocol-versions.ts';
import { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { SimDisk } from '../harness/sim-disk.ts';
import { SimLog } from '../harness/sim-log.ts';
import { SIM_METER } from '../harness/sim-meter.ts';
import { CALM_NETWORK, SimNetwork } from '../harness/sim-network.ts';
import { Simulation } from '../harness/simulation.ts';

interface Start {
  /** Why it ended; null: it didn't. */
  readonly error: string | null;
  readonly tookMs: number;
  /** What the readiness showed. */
  readonly heldUp: readonly (string | null)[];
  readonly log: string;
}

/** Writes a file, ends in order, and starts again on a disk that hangs from its `hangsAt`th operation on. */
async function startAgain(hangsAt: number): Promise<Start> {
  const sim = new Simulation({ seed: 1, linesMax: 5000, durationMsMax: 600_000, eventsMax: 1_000_000 });
  const latency = { minMs: 0, maxMs: 0 };
  let count = 0;
  const disk = new SimDisk(
    {
      clock: sim.clock,
      random: sim.random.fork('disk'),
      onOperation: () => {
        if (++count >= hangsAt) Object.assign(latency, { minMs: 10 ** 9, maxMs: 10 ** 9 });
      },
    },
    { capacityBytes: 2 ** 30, syncLatency: latency, otherLatency: latency },
  );
  const network = new SimNetwork({ clock: sim.clock, random: sim.random.fork('network') }, CALM_NETWORK);
  const heldUp: (string | null)[] = [];
  const lines: string[] = [];
  const start = (life: number): Promise<DhtNode> =>
    DhtNode.start(
      {
        clock: sim.clock,
        random: sim.random.fork(`life ${life}`),
        network: network.endpoint('localhost:7400'),
        disk: disk.boot(),
        log: new SimLog((level, text) => {
          lines.push(`${level}: ${text}`);
        }, {}),
        meter: SIM_METER,
        loopDelayMs: () => 0,
        mayFound: null,
        rules: ALL_RULES,
      },
      {
        address: { host: 'localhost', port: 7400 },
        advertise: null,
        listenHost: 'localhost',
        dataDirectory: '/data',
        join: [],
        bootstrapExpect: 1,
        isJoinOff: false,
        ring: { keyBits: 48, replicas: 3, tokensPerNode: 4, candidatesPerToken: 2 },
        zone: '',
        weight: 1,
        outAfterMs: null,
        metricsPerPeer: false,
        transport: 'plaintext',
        versions: PROTOCOL_VERSIONS,
        tuning: NODE_TUNING,
      },
      (detail) => {
        heldUp.push(detail);
      },
    );
  const outcome: { error: string | null; tookMs: number } = { error: null, tookMs: 0 };
  await sim.run(async () => {
    count = -(10 ** 9);
    const first = await start(1);
    await sim.waitUntil(() => first.readiness().isOk, 10_000, 20);
    await first.objects.put({
      name: 'file',
      body: Buffer.from('text'),
      contentType: '',
      meta: [],
      condition: { kind: 'none' },
      opId: null,
    });
    await first.stop();
    count = 0;
    const beganAt = sim.clock.monotonicNow();
    outcome.error = await start(2)
      .then((node) => node.stop())
      .then(() => null, String);
    outcome.tookMs = sim.clock.monotonicNow() - beganAt;
  });
  return { ...outcome, heldUp, log: lines.join('\n') };
}

test('a start ends with the directory that does not answer, at whichever operation that begins', async () => {
  let hangsAt = 1;
  for (; hangsAt < 200; hangsAt++) {
    const { error, tookMs, heldUp, log } = await startAgain(hangsAt);
    if (error === null) break;
    expect(error).toMatch(/^DhtError: data directory \/data\/localhost_7400 is no longer usable: the disk has/);
    expect(tookMs).toBeLessThan(70_000);
    if (tookMs > 30_000) {
      expect(heldUp.at(-1)).toBe('I/O on data directory /data/localhost_7400 is stalled; check its volume');
      expect(log).toContain('warn: Data directory I/O is stalled; check its volume');
    }
  }
  expect(hangsAt).toBeGreaterThan(15);
  expect(hangsAt).toBeLessThan(200);
});
