import { describe, expect, test } from '@jest/globals';
import { ActionPacer } from '../../../../src/common/pacing/action-pacer.ts';
import { StoreFixture } from '../../../support/store-fixture.ts';

const PUT_CPU_MS = 2;
const ACTION_CPU_MS = 1;
const CLIENTS = 64;
const SECONDS = 9;

/** Nodes on one CPU. Each operation waits for the CPU, and then for an fsync that any number can share. */
class Host {
  readonly fixture = new StoreFixture();
  readonly #scope = this.fixture.node.scope;
  readonly #syncMs: number;
  #requests = 0;
  #actions = 0;
  #freeAt = 0;
  #intervalMs = 0;
  #nextAt = 0;
  latencyMs = 0;

  constructor(syncMs = 0) {
    this.#syncMs = syncMs;
  }

  createPacer(minConcurrency: number): ActionPacer {
    const deps = { clock: this.fixture.clock, scope: this.#scope, countRequests: () => this.#requests };
    return new ActionPacer({ ...deps, getMinConcurrency: () => minConcurrency });
  }

  startBacklog(nodeCount: number, batchSize = 1): void {
    for (let i = 0; i < nodeCount; i++) {
      const pacer = this.createPacer(8 / nodeCount);
      this.#repeat(() => {
        const action = (): Promise<void> => this.#operate(batchSize * ACTION_CPU_MS);
        void pacer.run(action, batchSize, batchSize).then(() => (this.#actions += batchSize));
        return pacer.waitForRoom();
      });
    }
  }

  startClients(): void {
    for (let i = 0; i < CLIENTS; i++)
      this.#repeat(async () => {
        const delayMs = (this.#nextAt += this.#intervalMs) - this.fixture.clock.monotonicNow();
        if (delayMs > 0) await this.#scope.wait(delayMs);
        this.#requests++;
        await this.#operate(PUT_CPU_MS);
      });
  }

  /** Returns the rates per second, after the pacers have had time to adapt. */
  async measure(offeredRate: number): Promise<{ requests: number; actions: number }> {
    this.#intervalMs = 1000 / offeredRate;
    this.#nextAt = this.fixture.clock.monotonicNow();
    await this.fixture.advance(5_000);
    const [requests, actions] = [this.#requests, this.#actions];
    await this.fixture.advance(SECONDS * 1000);
    return { requests: (this.#requests - requests) / SECONDS, actions: (this.#actions - actions) / SECONDS };
  }

  #repeat(step: () => Promise<void>): void {
    this.#scope.run('load', async () => {
      for (;;) await step();
    });
  }

  #operate(cpuMs: number): Promise<void> {
    const now = this.fixture.clock.monotonicNow();
    this.#freeAt = Math.max(this.#freeAt, now) + cpuMs;
    this.latencyMs = this.#freeAt - now + this.#syncMs;
    return this.#scope.wait(this.latencyMs);
  }
}

describe.each([1, 4])('on %i nodes', (nodeCount) => {
  test.each([2, 50, 250])('with an fsync of %i ms, actions outrun half load and yield at full load', async (syncMs) => {
    const host = new Host(syncMs);
    const highest = 1000 * Math.min(1 / PUT_CPU_MS, CLIENTS / (syncMs + PUT_CPU_MS));
    host.startClients();
    host.startBacklog(nodeCount);
    const half = await host.measure(highest / 2);
    const full = await host.measure(Infinity);
    expect(half.requests).toBeGreaterThan(0.49 * highest);
    expect(half.actions).toBeGreaterThan(0.6 * highest);
    expect(full.requests).toBeGreaterThan(0.8 * highest);
    expect(full.actions).toBeGreaterThan(0.05 * highest);
  });

  test.each([2, 50])('with an fsync of %i ms, batches yield at full load and outrun half load', async (syncMs) => {
    const host = new Host(syncMs);
    const highest = 1000 / PUT_CPU_MS;
    host.startClients();
    host.startBacklog(nodeCount, 8);
    expect((await host.measure(Infinity)).requests).toBeGreaterThan(0.7 * highest);
    expect((await host.measure(highest / 2)).actions).toBeGreaterThan(0.6 * highest);
  });

  test('without clients, actions use the whole CPU but keep its queue short', async () => {
    const host = new Host(10);
    host.startBacklog(nodeCount);
    expect((await host.measure(Infinity)).actions).toBeGreaterThan(900 / ACTION_CPU_MS);
    expect(host.latencyMs).toBeLessThan(50);
  });
});

test('actions that hang do not block the others', async () => {
  const host = new Host();
  const pacer = host.createPacer(2);
  for (let i = 0; i < 5; i++) void pacer.run(() => new Promise(() => undefined));
  let isDone = false;
  void pacer.run(() => Promise.resolve((isDone = true)));
  await host.fixture.advance(4_000);
  expect(isDone).toBe(true);
});

test('the operations in flight are bounded, and no action starts after a stop', async () => {
  const host = new Host();
  const { scope } = host.fixture.node;
  const pacer = host.createPacer(8);
  let started = 0;
  const results = Promise.allSettled(
    Array.from({ length: 100 }, () => pacer.run(() => scope.wait(60_000 + started++), 32)),
  );
  await host.fixture.advance(20_000);
  scope.stop();
  await results;
  expect(started).toBe(32);
});
