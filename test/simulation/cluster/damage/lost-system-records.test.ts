/** Corrupt system records on complete nodes, and what a node knows of its losses after a restart. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { KEEP } from '../../../../src/common/domain/registers/register-update.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { Documents } from '../../../../src/documents/documents.ts';
import { BUCKET_PREFIX } from '../../../../src/documents/reserved-names.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { createDamageScenario, readOrFail } from '../../../support/damage-scenario.ts';
import { KEY_BITS, type Scenario } from '../../../support/scenario.ts';
import { corruptRecord } from '../../harness/record-damage.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes } from '../run-scenario.ts';
import { peek } from '../../../support/peek.ts';

const NAME = `${BUCKET_PREFIX}photos`;
const VALUE = 'the settings that get damaged';
const REFRESH_MS = 7_000;

function runOnOneNode(body: (scenario: Scenario, node: SimNode) => Promise<void>): Promise<void> {
  const scenario = createDamageScenario(ALL_RULES, { scrub: NODE_TUNING.scrub });
  return runOnNodes(1, (_, nodes) => body(scenario, assertDefined(nodes[0], 'a node')), scenario);
}

function open(scenario: Scenario, node: SimNode): Documents {
  return new Documents(scenario.getInstance(node).service.objects);
}

function corruptText(node: SimNode, text: string, isAffected: (path: string) => boolean): void {
  node.expectLostBodies();
  for (const [path, bytes] of node.disk.snapshot())
    if (isAffected(path) && bytes.includes(text)) node.disk.flipBit(path, bytes.indexOf(text), 0);
}

const isLog = (path: string): boolean => path.endsWith('.seg');

test('a single node repairs a corrupt system record from its copy, and keeps its promise', () =>
  runOnOneNode(async (scenario, node) => {
    await open(scenario, node).write(NAME, VALUE, { kind: 'absent' });
    await scenario.sleep(REFRESH_MS);
    const { store, service, lostItems } = scenario.getInstance(node);
    const key = objectKey(NAME, KEY_BITS);
    await service.objects.update({ name: NAME, opId: null, change: () => KEEP });
    const { promised, accepted } = assertDefined(peek(store).getSummary(key), 'a register');
    expect(promised).not.toEqual(accepted);
    corruptRecord(node, NAME);
    corruptText(node, VALUE, isLog);
    await readOrFail(scenario, node, NAME);
    await scenario.sleep(500);
    expect(peek(store).getSummary(key)).toMatchObject({ promised, accepted });
    await scenario.sleep(REFRESH_MS);
    await scenario.restartAll([node]);
    expect([(await open(scenario, node).read(NAME))?.value, lostItems.count]).toEqual([VALUE, 0]);
  }));

test('an older version in the copy repairs nothing, and the loss does not block the refresh', () =>
  runOnOneNode(async (scenario, node) => {
    const readCopy = (): Buffer | undefined =>
      [...node.disk.snapshot()].find(([path]) => path.endsWith('/system-copy'))?.[1];
    await open(scenario, node).write(NAME, 'outdated', { kind: 'absent' });
    await scenario.sleep(REFRESH_MS);
    await open(scenario, node).write(NAME, VALUE, { kind: 'none' });
    corruptRecord(node, NAME);
    corruptText(node, VALUE, isLog);
    await open(scenario, node).write(`${NAME}2`, 'written after the loss', { kind: 'absent' });
    await scenario.sleep(2 * REFRESH_MS);
    expect(await readOrFail(scenario, node, NAME)).toBe('DHT_ERR_DATA_LOST');
    expect(['written after the loss', 'outdated'].map((text) => readCopy()?.includes(text))).toEqual([true, false]);
  }));

test('a node finds its losses again after a restart, without a read or a scrub', () =>
  runOnOneNode(async (scenario, node) => {
    for (const name of ['kbody', 'krecord']) await scenario.put(node, name, `${name} ${VALUE}`);
    await scenario.restartAll([node]);
    corruptRecord(node, 'krecord');
    corruptText(node, `kbody ${VALUE}`, isLog);
    for (const name of ['kbody', 'krecord']) await readOrFail(scenario, node, name);
    for (let restarts = 0; restarts < 3; restarts++) {
      await scenario.sleep(5_000);
      expect(scenario.getInstance(node).lostItems.count).toBe(2);
      await scenario.restartAll([node]);
    }
  }));
