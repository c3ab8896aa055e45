/** Coded reads under one supervisor, with faults. Source: docs/internals/erasure-coding/reads.md#direct-reads. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { SiblingDrives, SiblingFile } from '../../../../src/common/ports/sibling-drives.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { corruptCell } from '../../../support/shard-damage.ts';
import { commitBody, readText, stageText } from '../../../support/staged-writes.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';

const THREADS = 4;
const ROUNDS = 18;

/** The simulated disks as their siblings see them. Like real files, they stay readable while their node is down. */
class SimDrives implements SiblingDrives {
  readonly threadsMax = THREADS;
  frozen: SimNode | null = null;
  failing: SimNode | null = null;
  openCount = 0;
  frozenCount = 0;
  readBytes = 0;
  readCount = 0;
  readonly #scenario: CodedScenario;

  constructor(scenario: CodedScenario) {
    this.#scenario = scenario;
  }

  findDirectory(name: string): string {
    return `${name}|${this.#scenario.getNode(name).disk.findNodeDirectory()}`;
  }

  async open(siblingPath: string): Promise<SiblingFile> {
    const [name, path = ''] = siblingPath.split('|');
    const node = this.#scenario.getNode(name);
    await this.#access(node);
    const file = node.disk.open(path, 'read');
    this.openCount++;
    return {
      read: async (position, buffers) => {
        await this.#access(node);
        const count = buffers.reduce((sum, buffer) => sum + file.read(position + sum, buffer.length).copy(buffer), 0);
        this.readBytes += count;
        this.readCount++;
        return count;
      },
      close: () => Promise.resolve(void this.openCount--),
    };
  }

  async #access(node: SimNode): Promise<void> {
    await this.#scenario.sleep(1);
    if (this.failing === node) throw new Error('EIO');
    if (this.frozen !== node) return;
    this.frozenCount++;
    while (this.frozen === node) await this.#scenario.sleep(20);
    this.frozenCount--;
  }
}

function createScenario(): [CodedScenario, SimDrives] {
  const scenario = new CodedScenario('2+2');
  const drives = new SimDrives(scenario);
  scenario.siblingDrives = drives;
  return [scenario, drives];
}

async function write(scenario: CodedScenario, node: SimNode, name: string, text: string): Promise<void> {
  const registers = scenario.getInstance(node).service.objects;
  expect((await commitBody(registers, await stageText(registers, name, text))).kind).toBe('written');
}

async function read(scenario: CodedScenario, node: SimNode, name: string): Promise<string> {
  return (await readText(scenario.getInstance(node).service.objects, name)).text;
}

test('reads return a written value during any one fault, hold few threads, and leave no file open', async () => {
  const [scenario, drives] = createScenario();
  const violations = await scenario.runOnCluster(async (nodes) => {
    const random = scenario.sim.random.fork('direct reads');
    const pick = <T>(items: readonly T[]): T => items[random.intBelow(items.length)] as T;
    let writtenBytes = 0;
    for (let round = 0; round < ROUNDS; round++) {
      const name = `object ${round}`;
      const size = SIM_BODIES.chunkBytes + random.intBelow(30 * SIM_BODIES.chunkBytes);
      const values = [generateText(name, size)];
      await write(scenario, pick(nodes), name, values[0] as string);
      await scenario.waitUntilComplete(name);
      writtenBytes += size;
      const victim = pick(scenario.listReplicas(name).slice(0, 2));
      const others = nodes.filter((node) => node !== victim);
      const shard = assertDefined(scenario.findShard(victim, name), 'the shard');
      const faults: (() => unknown)[] = [
        () => (drives.frozen = victim),
        () => (drives.failing = victim),
        () => corruptCell(victim, shard, random.intBelow(Math.ceil(shard.length / shard.chunkBytes))),
        () => victim.disk.truncateFile(shard.path, random.intBelow(shard.length)),
        () => victim.pause(),
        () => write(scenario, victim, name, (values[1] = generateText('newer', size))),
      ];
      const reads = Promise.all([...others, ...others].map((node) => read(scenario, node, name)));
      await scenario.sleep(random.intBelow(16));
      await faults[round % faults.length]?.();
      const lateReads = Promise.all(others.map((node) => read(scenario, node, name)));
      expect((await reads).every((text) => values.includes(text))).toBe(true);
      expect((await lateReads).every((text) => text === values.at(-1))).toBe(true);
      expect(drives.frozenCount).toBeLessThanOrEqual((others.length * THREADS) / 2);
      drives.frozen = drives.failing = null;
      if (victim.isPaused()) victim.resume();
      await scenario.sleep(2_000);
      expect(drives.openCount).toBe(0);
    }
    expect(drives.readBytes).toBeGreaterThan(4 * writtenBytes);
  });
  expect(violations).toEqual([]);
});

test('the replies of the quorum read permit the direct reads', async () => {
  const [scenario, drives] = createScenario();
  const text = generateText('video', 8 * SIM_BODIES.chunkBytes);
  const violations = await scenario.runOnCluster(async (nodes) => {
    await write(scenario, nodes[0] as SimNode, 'x', text);
    await scenario.waitUntilComplete('x');
    await scenario.sleep(1_000);
    const fetches = scenario.hold(({ kind }) => kind === 'chunk-fetch');
    for (const node of nodes) expect(await read(scenario, node, 'x')).toBe(text);
    expect(Math.floor(drives.readBytes / text.length)).toBe(nodes.length);
    expect(drives.readCount).toBe(2 * nodes.length);
    const registers = scenario.getInstance(nodes[0] as SimNode).service.objects;
    const found = await registers.get({ name: 'x', wantBody: true });
    const reader = found.kind === 'found' ? found.open({ offset: 0, length: text.length }) : null;
    expect((await reader?.next())?.length).toBe(4 * SIM_BODIES.chunkBytes);
    reader?.cancel();
    fetches.drop();
  });
  expect(violations).toEqual([]);
});
