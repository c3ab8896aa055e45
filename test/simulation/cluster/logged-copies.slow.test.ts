/** Copies of up to one chunk are stored in the log. Source: docs/internals/protocol/registers.md#writing-the-body. */
import { expect, test } from '@jest/globals';
import { BODY_LIMITS } from '../../../src/common/domain/bodies/body-limits.ts';
import { LOGGED_STRIPES_VERSION } from '../../../src/common/domain/cluster/protocol-versions.ts';
import { CHUNK_BYTES } from '../../../src/common/domain/limits.ts';
import type { Registers } from '../../../src/common/domain/registers/register-update.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import {
  commitBody,
  copyToRow,
  getRowName,
  readRegister,
  readText,
  requireStaged,
  stageText,
} from '../../support/staged-writes.ts';
import type { SimNode } from '../harness/sim-node.ts';

const TEXT = generateText('photo', CHUNK_BYTES);

class Copies extends CodedScenario {
  constructor() {
    super('2+1', { isReplicated: true, hasInlineShards: true, tuning: { bodies: BODY_LIMITS } });
  }

  get registers(): Registers {
    return this.getInstance(this.getNode('node:1')).service.objects;
  }

  async check(script: (nodes: readonly SimNode[]) => Promise<void>): Promise<void> {
    expect(await this.runOnCluster(script)).toEqual([]);
  }

  /** Returns where the body is stored. */
  async write(name: string, text = TEXT): Promise<string> {
    expect((await commitBody(this.registers, await stageText(this.registers, name, text))).kind).toBe('written');
    return await this.locate(name, text);
  }

  async copy(name: string): Promise<string> {
    expect((await commitBody(this.registers, requireStaged(await copyToRow(this.registers, name)))).kind).toBe(
      'written',
    );
    return await this.locate(getRowName(name));
  }

  async locate(name: string, text = TEXT): Promise<string> {
    expect((await readText(this.registers, name)).text).toBe(text);
    return (await readRegister(this.registers, name)).record.body.where;
  }
}

test('a copy of one chunk and its next version are logged, and survive a power failure', async () => {
  const copies = new Copies();
  await copies.check(async (nodes) => {
    const places = [await copies.write('x'), await copies.copy('x'), await copies.write('y', `${TEXT}!`)];
    expect(places).toEqual(['inline', 'inline', 'file']);
    for (const node of nodes) node.crash();
    for (const node of nodes) node.start();
    await copies.sleep(10_000);
    expect([await copies.locate('x'), await copies.locate(getRowName('x'))]).toEqual(['inline', 'inline']);
  });
});

test('a copy is streamed if it does not arrive within the timeout of a PREPARE, and so is the next', async () => {
  const copies = new Copies();
  await copies.check(async () => {
    copies.hold((message) => message.kind === 'prepare' && message.body !== null);
    expect(await copies.write('x')).toBe('file');
    expect((await stageText(copies.registers, 'y', TEXT)).descriptor.where).toBe('file');
  });
});

test('while a replica is down, a new version is streamed, and the replica gets both bodies later', async () => {
  const copies = new Copies();
  await copies.check(async ([, second, third]) => {
    third?.crash();
    expect(await copies.write('x')).toBe('inline');
    await copies.sleep(5000);
    expect(await copies.copy('x')).toBe('file');
    third?.start();
    const hasBody = (name: string): boolean =>
      third?.instance() !== null && copies.getSummary(third as SimNode, name)?.size === CHUNK_BYTES;
    await copies.waitUntil(() => hasBody('x') && hasBody(getRowName('x')), 'the replica has caught up');
    second?.crash();
    expect([await copies.locate('x'), await copies.locate(getRowName('x'))]).toEqual(['inline', 'file']);
  });
});

test('a copy is a file until every member accepts it with a PREPARE', async () => {
  const copies = new Copies();
  for (const i of [1, 2, 3]) copies.protocolMax.set(`node:${i}`, LOGGED_STRIPES_VERSION - 1);
  await copies.check(async (nodes) => {
    const upgradeAndWrite = async (upgraded: readonly SimNode[], name: string): Promise<string> => {
      for (const node of upgraded) copies.protocolMax.delete(node.name);
      await copies.restartAll(upgraded);
      await copies.sleep(10_000);
      return await copies.write(name);
    };
    expect(await upgradeAndWrite(nodes.slice(0, 2), 'before')).toBe('file');
    expect(await upgradeAndWrite(nodes.slice(2), 'after')).toBe('inline');
  });
});
