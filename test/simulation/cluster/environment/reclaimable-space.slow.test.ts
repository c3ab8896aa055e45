/** Deleted space counts as free, and an upload that fits into it is never rejected as too large (I52). */
import { describe, expect, test } from '@jest/globals';
import { MIN_RESERVE_BYTES } from '../../../../src/common/domain/drives/space-level.ts';
import type { OpId } from '../../../../src/common/domain/ids.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import { buildPut } from '../../../support/builders.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { limitVolume } from '../../../support/limit-volume.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SMALL_CACHES } from '../../harness/sim-tuning.ts';

const COUNT = 90;
const BODY_BYTES = { log: 120_000, files: 16_000 };
const NAMES = Array.from({ length: COUNT }, (_, n) => `file ${n}`);
const STORE = {
  ...NODE_TUNING.store,
  ...SMALL_CACHES,
  segmentBytes: 2 ** 17,
  space: { ...NODE_TUNING.store.space, ballastBytes: 0 },
  tables: { blockBytes: 256, fileBytes: 2 ** 16, mergeWidth: 8 },
};

class SpaceScenario extends CodedScenario {
  readonly #text: string;
  #uploadCount = 0;

  /** `log` stores three copies in the log, and `files` stores 2+1 shards in files. */
  constructor(where: 'log' | 'files') {
    const { bodies, shardSweeper } = NODE_TUNING;
    const tuning = { store: STORE, shardSweeper, ...(where === 'log' && { bodies }) };
    super('2+1', { isReplicated: where === 'log', tuning });
    this.#text = generateText('body', BODY_BYTES[where]);
  }

  /** Runs the script on a cluster that stores NAMES. */
  async check(script: (nodes: readonly SimNode[]) => Promise<void>): Promise<void> {
    const violations = await this.runOnCluster(async (nodes) => {
      for (const name of NAMES) expect(await this.put(this.first, name, this.#text)).toBe('stored');
      await this.sleep(10_000);
      await script(nodes);
    });
    expect(violations).toEqual([]);
  }

  get first(): SimNode {
    return this.getNode('node:1');
  }

  /** Returns the outcome, or the code of a rejection. */
  async upload(): Promise<string> {
    const opId = String(++this.#uploadCount).padStart(32, '0') as OpId;
    const request = buildPut(`new ${opId}`, this.#text, { opId });
    const outcome = await this.getInstance(this.first).objects.put(request);
    return outcome.kind === 'not-applied' ? outcome.code : outcome.kind;
  }

  /** Uploads once a second until one is stored. Returns the distinct outcomes. */
  async uploadUntilStored(): Promise<readonly string[]> {
    const outcomes = new Set<string>();
    for (let seconds = 0; seconds < 60 && !outcomes.has('stored'); seconds++) {
      outcomes.add(await this.upload());
      await this.sleep(1_000);
    }
    return [...outcomes];
  }

  async deleteAll(names: readonly string[]): Promise<void> {
    for (const name of names) expect(await this.remove(this.first, name)).toBe('deleted');
  }

  /** Returns the bytes that the status counts as free and the volume does not. */
  async measureReclaimableBytes(): Promise<number> {
    await this.sleep(2_500);
    const { members } = await this.getStatus(this.first);
    const freeBytes = members.find(({ name }) => name === this.first.name)?.storage?.freeBytes ?? 0;
    return freeBytes - this.first.disk.space().freeBytes;
  }
}

describe('after scattered deletes of small objects', () => {
  const DELETED = NAMES.filter((_, n) => n % 3 === 0);

  test('the status counts their space as free, unless a backup holds it', () => {
    const scenario = new SpaceScenario('log');
    return scenario.check(async (nodes) => {
      await scenario.deleteAll(DELETED);
      for (const node of nodes) limitVolume(node, Math.round(node.disk.usedBytes() / 0.88), 1);
      expect(await scenario.measureReclaimableBytes()).toBeGreaterThan(0.7 * DELETED.length * BODY_BYTES.log);
      const { service } = scenario.getInstance(scenario.first);
      expect(service.view().storage).toMatchObject({ level: 'ample', detail: 'ok' });

      await service.backups.begin(60_000, true);
      expect(await scenario.measureReclaimableBytes()).toBeLessThan(BODY_BYTES.log);
      expect(service.view().storage.level).toBe('low');
      expect(await service.fetchReclaimableBytes()).toBe(0);
    });
  });

  test('an upload that outpaces compaction is asked to slow down', () => {
    const scenario = new SpaceScenario('log');
    return scenario.check(async (nodes) => {
      await scenario.deleteAll(DELETED);
      const stores = nodes.map((node) => scenario.getInstance(node).store as LocalStore);
      for (const node of nodes) limitVolume(node, Math.round(node.disk.usedBytes() / 0.965), 1);
      await scenario.sim.waitUntil(() => stores.every(({ space }) => space.level === 'full'), 20_000, 1);
      expect(await scenario.uploadUntilStored()).toEqual(['DHT_ERR_OVERLOADED', 'stored']);
    });
  });
});

test('small drives free the parts of deleted objects before they reject an upload', () => {
  const scenario = new SpaceScenario('files');
  return scenario.check(async (nodes) => {
    const upload = { name: 'bucket/key', id: 'a', isSpread: false, isOverwritten: false };
    const node = scenario.getInstance(scenario.first).service as DhtNode;
    const probe = (): Promise<boolean> => node.confirmNoDownloads(upload);
    expect(await probe()).toBe(false);
    for (const each of nodes) limitVolume(each, each.disk.usedBytes() + MIN_RESERVE_BYTES + 2 ** 21, 1);
    await scenario.sleep(20_000);
    expect(await probe()).toBe(true);
  });
});

test('small drives from which everything was deleted free their shards within a minute', () => {
  const scenario = new SpaceScenario('files');
  return scenario.check(async (nodes) => {
    const shardBytes = (COUNT * BODY_BYTES.files) / 2;
    for (const node of nodes) limitVolume(node, node.disk.usedBytes() + MIN_RESERVE_BYTES - shardBytes / 2, 1);
    await scenario.sleep(20_000);
    expect(await scenario.upload()).toBe('DHT_ERR_DISK_FULL');

    const usedBytes = scenario.first.disk.usedBytes();
    await scenario.deleteAll(NAMES);
    expect(await scenario.measureReclaimableBytes()).toBeGreaterThan(shardBytes / 2);
    expect(await scenario.upload()).toBe('stored');
    await scenario.sleep(30_000);
    expect(usedBytes - scenario.first.disk.usedBytes()).toBeGreaterThan(0.7 * shardBytes);
  });
});
