/** Tests the Kubernetes nemesis (the fault injector) against a fake Helm release that records the injected faults. */
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { SimRandom } from '../../simulation/harness/sim-random.ts';
import { ClusterNemesis, type NemesisTarget } from '../../e2e/chaos/cluster-nemesis.ts';

const FAULT_MS = 3_000;

class FakeRelease implements NemesisTarget {
  replicas = 3;
  readonly actions: string[] = [];
  /** Number of faults currently in effect. */
  activeFaults = 0;
  readonly activeFaultsAtVolumeLoss: number[] = [];
  isFullyReplicated = true;
  #partitions = 0;
  get ordinals(): readonly number[] {
    return Array.from({ length: this.replicas }, (_, i) => i);
  }
  get pods(): NemesisTarget['pods'] {
    return this.ordinals.map((i) => ({
      name: this.podName(i),
      uid: '',
      ip: '',
      node: '',
      isReady: true,
      isTerminating: false,
      restarts: 0,
    }));
  }
  podName(ordinal: number): string {
    return `dht-${ordinal}`;
  }
  deletePod(): Promise<void> {
    return this.#injectFault('delete');
  }
  async evict(): Promise<boolean> {
    await this.#injectFault('evict');
    return true;
  }
  killContainer(): Promise<void> {
    return this.#injectFault('kill');
  }
  scale(replicas: number): Promise<void> {
    this.replicas = replicas;
    this.actions.push('scale');
    return Promise.resolve();
  }
  wipeVolume(): Promise<void> {
    this.activeFaultsAtVolumeLoss.push(this.activeFaults);
    this.actions.push('lose');
    return Promise.resolve();
  }
  rollingRestart(): Promise<void> {
    this.actions.push('roll');
    return Promise.resolve();
  }
  upgrade(): Promise<void> {
    this.actions.push('upgrade');
    return Promise.resolve();
  }
  drainHost(): Promise<string> {
    this.actions.push('drain');
    return Promise.reject(new Error('blocked by the PodDisruptionBudget'));
  }
  partition(): Promise<void> {
    this.#partitions += 1;
    this.activeFaults += 1;
    this.actions.push('partition');
    return Promise.resolve();
  }
  healPartitions(): Promise<void> {
    this.activeFaults -= this.#partitions;
    this.#partitions = 0;
    return Promise.resolve();
  }
  disconnectHost(): Promise<string> {
    return Promise.resolve('');
  }
  powerOffHost(): Promise<string> {
    return Promise.resolve('');
  }
  restoreHosts(): Promise<void> {
    return Promise.resolve();
  }
  waitUntilHealthy(): Promise<number> {
    return this.isFullyReplicated ? Promise.resolve(0) : Promise.reject(new Error('an object is under-replicated'));
  }

  async #injectFault(action: string): Promise<void> {
    this.actions.push(action);
    this.activeFaults += 1;
    await new Promise((resolve) => {
      setTimeout(resolve, FAULT_MS);
    });
    this.activeFaults -= 1;
  }
}

async function runNemesis(release: FakeRelease, seed: number, minutes: number): Promise<ClusterNemesis> {
  const nemesis = new ClusterNemesis(
    release,
    new SimRandom(`nemesis ${seed}`),
    { minReplicas: 3, maxReplicas: 5 },
    () => undefined,
  );
  const run = nemesis.run();
  await jest.advanceTimersByTimeAsync(minutes * 60_000);
  nemesis.stop();
  await jest.advanceTimersByTimeAsync(60_000);
  await run;
  return nemesis;
}

describe('ClusterNemesis', () => {
  beforeEach(() => {
    jest.useFakeTimers();
  });
  afterEach(() => {
    jest.useRealTimers();
  });

  test('injects every kind of fault and heals each one', async () => {
    const release = new FakeRelease();
    const { counts } = await runNemesis(release, 1, 90);
    expect(release.activeFaults).toBe(0);
    for (const kind of [
      'delete',
      'delete with grace 0',
      'evict',
      'partition',
      'scale',
      'lost volume',
      'rolling restart',
      'helm upgrade',
      'drain',
    ])
      expect([kind, counts.get(kind) ?? 0]).not.toEqual([kind, 0]);
  });

  test('deletes a volume only while no other fault is active', async () => {
    const release = new FakeRelease();
    for (let seed = 0; seed < 3; seed++) await runNemesis(release, seed, 40);
    expect(release.activeFaultsAtVolumeLoss.length).toBeGreaterThan(5);
    expect(new Set(release.activeFaultsAtVolumeLoss)).toEqual(new Set([0]));
  });

  test('never deletes a volume while data is under-replicated', async () => {
    const release = new FakeRelease();
    release.isFullyReplicated = false;
    await runNemesis(release, 1, 60);
    expect(release.activeFaultsAtVolumeLoss).toEqual([]);
  });

  test('keeps the replica count within the configured bounds', async () => {
    const release = new FakeRelease();
    const scale = jest.spyOn(release, 'scale');
    await runNemesis(release, 2, 120);
    expect(scale.mock.calls.length).toBeGreaterThan(5);
    for (const [replicas] of scale.mock.calls) expect([3, 4, 5]).toContain(replicas);
  });
});
