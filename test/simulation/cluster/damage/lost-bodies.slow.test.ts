/** A body that is damaged on every replica affects only reads of itself. Source: protocol#lost-bodies. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { KEY_BITS, Scenario } from '../../../support/scenario.ts';
import { BUCKET, buildPut, LEGAL_HOLD, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { Fixture, toCode } from '../model-fixture.ts';
import { runOnNodes } from '../run-scenario.ts';
import { peek } from '../../../support/peek.ts';

type Damage = 'corrupt file' | 'missing file' | 'truncated file' | 'corrupt inline body';

const MARKER = 'the bytes that get damaged';
/** The marker is in the second chunk, so that the first one stays intact. */
const LARGE = 'x'.repeat(270 * 1024) + MARKER;
const SMALL = MARKER + 'y'.repeat(500);
const DAMAGES: readonly Damage[] = ['corrupt file', 'missing file', 'corrupt inline body'];
const DATA_LOST = 'DHT_ERR_DATA_LOST';
const DETECTION_MS = 12_000;

const getBody = (damage: Damage): string => (damage === 'corrupt inline body' ? SMALL : LARGE);

/** Damages every copy of the marker on these nodes. */
async function damageBodies(scenario: Scenario, nodes: readonly SimNode[], damage: Damage): Promise<void> {
  await scenario.sleep(500);
  const flips: (() => void)[] = [];
  for (const node of nodes) {
    node.expectLostBodies();
    const fileIds = new Set<unknown>();
    for (const [path, bytes] of node.disk.snapshot()) {
      if (damage !== 'missing file' && fileIds.has(node.disk.getFileId(path))) continue;
      fileIds.add(node.disk.getFileId(path));
      for (let at = bytes.indexOf(MARKER); at >= 0; at = bytes.indexOf(MARKER, at + 1)) {
        const position = at;
        if (damage === 'missing file') node.disk.remove(path);
        else if (damage === 'truncated file') flips.push(() => node.disk.truncateFile(path, position));
        else flips.push(() => node.disk.flipBit(path, position, 0));
      }
    }
  }
  for (const flip of flips) flip();
  // The caches would repair it.
  if (damage === 'corrupt inline body') await scenario.restartAll(nodes);
}

describe.each([1, 3])('on %d nodes', (count) => {
  test.each(DAMAGES)('every change to a versioned key succeeds over a %s', async (damage) => {
    await runOnNodes(count, async (scenario, nodes) => {
      const fixture = await new Fixture(scenario, nodes[0]).createBucket('enabled');
      const authz = authorizeOwner(BUCKET, 'a');
      const older = await fixture.put('a', 'older');
      const lost = await fixture.put('a', getBody(damage));
      await fixture.put('b', 'so that the damage is not in the last batch of the log');
      await damageBodies(scenario, nodes, damage);
      await fixture.waitForLost(nodes.map(() => 1));
      expect(await fixture.open('a').catch(toCode)).toBe(DATA_LOST);
      expect((await fixture.open('a', null, false)).version.id).toBe(lost);
      expect([await fixture.read('a', lost), await fixture.read('a', older)]).toEqual([DATA_LOST, 'older']);

      const { objects } = fixture.model;
      await objects.updateProtection(authz, null, {
        event: 'ObjectTagging:Put',
        change: () => ({ tags: [['k', 'v']] }),
      });
      const newer = await fixture.put('a', 'newer');
      expect([await fixture.read('a'), await fixture.read('a', lost)]).toEqual(['newer', DATA_LOST]);
      await fixture.waitForLost(nodes.map(() => 1));
      await objects.deleteVersion(authz, newer, { bypassesGovernance: false });
      expect(await fixture.read('a')).toBe(DATA_LOST);
      const { marker } = await objects.delete(authz, {});
      expect(marker).not.toBeNull();
      for (const set of [LEGAL_HOLD, { legalHold: 'OFF' } as const])
        expect(await objects.updateProtection(authz, lost, { event: 'ObjectTagging:Put', change: () => set })).toBe(
          lost,
        );
      await objects.deleteVersion(authz, lost, { bypassesGovernance: false });
      await fixture.waitForLost(nodes.map(() => 0));
      expect(await fixture.read('a', older)).toBe('older');
    });
  });

  test('the state survives a restart and a new version, and clears when the bytes return', async () => {
    await runOnNodes(count, async (scenario, nodes) => {
      const fixture = await new Fixture(scenario, nodes[0]).createBucket('enabled');
      const lost = await fixture.put('a', LARGE);
      await damageBodies(scenario, nodes, 'corrupt file');
      await fixture.waitForLost(nodes.map(() => 1));
      await fixture.put('a', 'newer');
      await scenario.sleep(500);
      await scenario.restartAll(nodes);
      await fixture.waitForLost(nodes.map(() => 1));
      const { disk } = assertDefined(nodes.at(-1), 'a node');
      for (const [path, bytes] of disk.snapshot()) {
        const at = bytes.indexOf(MARKER.slice(1));
        if (at > 0) disk.flipBit(path, at - 1, 0);
      }
      await fixture.waitForLost(nodes.map(() => 0));
      expect((await fixture.read('a', lost)) === LARGE).toBe(true);
    });
  });
});

describe.each([...DAMAGES, 'truncated file'] as const)('over a %s on every replica', (damage) => {
  const states = ['not known yet', ...(damage.startsWith('corrupt') ? ['known, and a replica is down'] : [])];
  test.each(states)('versions change if the loss is %s', async (state) => {
    await runOnNodes(3, async (scenario, nodes) => {
      const fixture = await new Fixture(scenario, nodes[0]).createBucket('enabled');
      const older = await fixture.put('a', 'older');
      const [lost] = [await fixture.put('a', getBody(damage)), await fixture.put('b', getBody(damage))];
      await fixture.put('c', 'so that the damage is not in the last batch of the log');
      await damageBodies(scenario, nodes, damage);
      const down = state === 'not known yet' ? null : nodes[2];
      if (down) await fixture.waitForLost([2, 2, 2]);
      down?.crash();
      if (down) expect(await fixture.read('a', older)).toBe('older');
      const { objects } = fixture.model;
      const newer = await fixture.put('a', 'newer');
      expect((await objects.delete(authorizeOwner(BUCKET, 'b'), {})).marker).not.toBeNull();
      expect(await fixture.read('a')).toBe('newer');
      await objects.deleteVersion(authorizeOwner(BUCKET, 'a'), newer, { bypassesGovernance: false });
      down?.start();
      // A promoted version keeps its row, and only a large body is also linked to the head.
      await fixture.waitForLost(getBody(damage) === SMALL ? [2, 2, 2] : [3, 3, 3]);
      expect([await fixture.read('a'), await fixture.read('a', lost)]).toEqual([DATA_LOST, DATA_LOST]);
    });
  });
});

test('while the only intact copy is down, its version can be replaced but does not move', async () => {
  await runOnNodes(3, async (scenario, nodes) => {
    const fixture = await new Fixture(scenario, nodes[0]).createBucket('off');
    const configure = (versioning: 'enabled' | 'suspended'): Promise<unknown> =>
      fixture.model.buckets.update(BUCKET, () => ({ versioning }));
    for (const key of ['a', 'b']) await fixture.put(key, LARGE);
    await configure('enabled');
    await scenario.sleep(500);
    nodes[2]?.crash();
    await damageBodies(scenario, nodes.slice(0, 2), 'missing file');
    await scenario.sleep(DETECTION_MS);
    await expect(fixture.put('a', 'newer')).rejects.toThrow();
    await configure('suspended');
    await fixture.put('b', 'replaced');
    nodes[2]?.start();
    await scenario.sleep(DETECTION_MS);
    expect([(await fixture.read('a', 'null')) === LARGE, await fixture.read('b')]).toEqual([true, 'replaced']);
  });
});

test('a range of a lost body is served if it is intact, and otherwise fails before its first byte', async () => {
  await runOnNodes(3, async (scenario, nodes) => {
    const fixture = await new Fixture(scenario, nodes[0]).createBucket('off');
    await fixture.put('a', LARGE);
    await damageBodies(scenario, nodes, 'corrupt file');
    await fixture.waitForLost([1, 1, 1]);
    const { open } = await fixture.open('a', null, true, true);
    expect(String(await readAllBytes(open({ offset: 5, length: 3 })))).toBe('xxx');
    expect(
      await open({ offset: 5, length: LARGE.length - 5 })
        .next()
        .catch(toCode),
    ).toBe(DATA_LOST);
  });
});

test.each([1, 3])(
  'on %d nodes, the retry of a download that found damage fails before its first byte',
  async (count) => {
    await runOnNodes(count, async (scenario, nodes) => {
      const fixture = await new Fixture(scenario, nodes[0]).createBucket('off');
      await fixture.put('a', LARGE);
      await damageBodies(scenario, nodes, 'corrupt file');
      expect(await fixture.read('a')).toBe(DATA_LOST);
      const retry = new Fixture(scenario, nodes.at(-1)).open('a');
      const first = retry.then(({ open }) => open({ offset: 0, length: LARGE.length }).next());
      expect(await first.then(() => 'a chunk', toCode)).toBe(DATA_LOST);
    });
  },
);

test('while a replica is down, bodies that are corrupt on the others block neither HEAD nor repair', async () => {
  await runOnNodes(3, async (scenario, nodes) => {
    const [first, second] = [assertDefined(nodes[0], 'a node'), assertDefined(nodes[1], 'a node')];
    const fixture = await new Fixture(scenario, first).createBucket('off');
    const keys = Array.from({ length: NODE_TUNING.downloads.downloadsMax + 1 }, (_, i) => `damaged ${i}`);
    const { store } = scenario.getInstance(first);
    const getBodyId = (key: ObjectKey): BodyId => assertDefined(peek(store).getSummary(key)?.bodyId, 'a body');
    const detect = async (key: string): Promise<void> => {
      const position = objectKey(`${BUCKET}/${key}`, KEY_BITS);
      await store.bodies.readBody(position, getBodyId(position), 0, LARGE.length);
    };
    for (const key of keys) await fixture.put(key, MARKER + 'x'.repeat(130 * 1024));
    await damageBodies(scenario, [second], 'corrupt file');
    await fixture.put('repairable', LARGE);
    await damageBodies(scenario, [first], 'corrupt file');
    nodes[2]?.crash();
    await scenario.sleep(DETECTION_MS);
    // Repair then proposes each record again, which the second node accepts because it has not noticed its damage.
    for (const key of [...keys, 'repairable']) await detect(key);
    await scenario.sleep(DETECTION_MS);
    const key = objectKey(`${BUCKET}/repairable`, KEY_BITS);
    expect(peek(store).hasBody(key, getBodyId(key))).toBe(true);
    for (const name of keys) await fixture.open(name, null, false);
    expect(fixture.countLost()).toEqual([0, 0]);
  });
});

test('a replica that is down is no evidence', async () => {
  const scenario = new Scenario(ALL_RULES);
  await runOnNodes(
    3,
    async (_, nodes) => {
      const fixture = await new Fixture(scenario, nodes[0]).createBucket('off');
      await fixture.put('a', LARGE);
      await scenario.sleep(500);
      nodes[2]?.crash();
      await damageBodies(scenario, nodes, 'corrupt file');
      await scenario.sleep(3 * DETECTION_MS);
      expect(fixture.countLost()).not.toContain(1);
      await fixture.put('a', 'replaced');
      expect(await fixture.read('a')).toBe('replaced');
    },
    scenario,
  );
});

test('a multipart object with a lost part cannot be copied, but can be replaced', async () => {
  await runOnNodes(3, async (scenario, nodes) => {
    const fixture = await new Fixture(scenario, nodes[0]).createBucket('enabled');
    const { objects, uploads } = fixture.model;
    const authz = authorizeOwner(BUCKET, 'a');
    const upload = await uploads.create(authz, { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
    for (const [i, text] of ['first', LARGE].entries())
      await uploads.putPart(upload, i + 1, { body: buildPut(text).body, customerKey: null });
    const parts = [1, 2].map((number) => ({ number, etag: null, checksum: null }));
    // An import has no minimum part size.
    await uploads.complete(authz, upload.id, { parts, imported: { versionId: 'v', modifiedMs: 0, etag: 'etag-2' } });
    await damageBodies(scenario, nodes, 'corrupt file');
    await fixture.waitForLost([1, 1, 1]);
    expect(await fixture.read('a')).toBe(DATA_LOST);
    const source = await fixture.open('a');
    expect(String(await readAllBytes(source.open({ offset: 0, length: 7 })))).toBe('firstxx');
    for (const offset of [0, 1000]) {
      const reader = source.open({ offset, length: source.version.content.size - offset });
      expect(await reader.next().then(() => 'a chunk', toCode)).toBe(DATA_LOST);
    }
    for (const key of ['a', 'b']) {
      const copy = objects.copy(authorizeOwner(BUCKET, key), source, { ...PLAIN_OBJECT, checksumAlgorithm: null });
      expect(await copy.catch(toCode)).toBe(DATA_LOST);
    }
    await fixture.put('a', 'newer');
    expect(await fixture.read('a')).toBe('newer');
  });
});

describe.each(DAMAGES)('with a %s on every replica', (damage) => {
  const KEYS = Array.from({ length: 12 }, (_, i) => `key${i}`);
  const isLost = (key: string): boolean => KEYS.indexOf(key) % 3 === 0;

  /** Runs a change of membership, and checks that every replica then has every record and every intact body. */
  async function checkChange(
    count: number,
    change: (scenario: Scenario, nodes: readonly SimNode[]) => Promise<void> | void,
  ): Promise<void> {
    await runOnNodes(count, async (scenario, nodes) => {
      const first = assertDefined(nodes[0], 'a node');
      const fixture = await new Fixture(scenario, first).createBucket('off');
      for (const key of KEYS) await fixture.put(key, isLost(key) ? getBody(damage) : key);
      await damageBodies(scenario, nodes, damage);
      for (const key of KEYS.filter(isLost)) expect(await fixture.read(key)).toBe(DATA_LOST);
      const epoch = scenario.getInstance(first).status().epoch;
      await change(scenario, nodes);
      await scenario.waitUntil(() => scenario.getInstance(first).status().epoch > epoch, 'the rebalance starts');
      await scenario.waitUntilQuiescent();
      await scenario.sleep(DETECTION_MS);
      for (const key of KEYS) {
        const registerKey = objectKey(`${BUCKET}/${key}`, KEY_BITS);
        for (const name of scenario.findReplicas(`${BUCKET}/${key}`, first)) {
          const { store, lostItems } = scenario.getInstance(scenario.getNode(name));
          const bodyId = assertDefined(peek(store).getSummary(registerKey)?.bodyId, `${key} on ${name}`);
          expect([peek(store).hasBody(registerKey, bodyId), lostItems.get(registerKey) === null]).toEqual([
            !isLost(key),
            !isLost(key),
          ]);
        }
        expect(await fixture.read(key)).toBe(isLost(key) ? DATA_LOST : key);
      }
    });
  }

  test('a replaced disk is refilled', () =>
    checkChange(3, (_, [, , node]) => {
      node?.wipe(['node:1']);
      node?.start();
    }));

  test('a node leaves', () =>
    checkChange(4, async (scenario, nodes) => {
      const node = assertDefined(nodes[3], 'a node');
      await scenario.getInstance(node).service.leave();
      await scenario.waitUntil(() => node.instance()?.status().state === 'left', 'the node has left');
      await node.stopIfLeft();
    }));
});

describe('the remains of a lost body', () => {
  const DAMAGED_MARKER = `u${MARKER.slice(1)}`;

  /** Adds a node, and removes all the others. */
  async function replaceNodes(scenario: Scenario, nodes: readonly SimNode[]): Promise<SimNode> {
    const added = scenario.addNode('node:9', ['node:1'], 1);
    added.expectLostBodies();
    await scenario.waitUntilQuiescent();
    for (const node of nodes) {
      await scenario.getInstance(node).service.leave();
      await scenario.waitUntil(() => node.instance()?.status().state === 'left', 'the node has left');
      await node.stopIfLeft();
    }
    return added;
  }

  /** Undoes `damageBodies` on one node, and returns the number of places. */
  function restoreBytes({ disk }: SimNode): number {
    const places = [...disk.snapshot()].filter(
      ([path, bytes]) => !path.includes('/staging/') && bytes.includes(DAMAGED_MARKER),
    );
    for (const [path, bytes] of places) disk.flipBit(path, bytes.indexOf(DAMAGED_MARKER), 0);
    return places.length;
  }

  test.each([1, 2])('survive the replacement of all %d nodes, and versions still share them', async (count) => {
    await runOnNodes(count, async (scenario, nodes) => {
      let fixture = await new Fixture(scenario, nodes[0]).createBucket('enabled');
      const lost = await fixture.put('a', LARGE);
      const copy = { ...PLAIN_OBJECT, checksumAlgorithm: null };
      await fixture.model.objects.copy(authorizeOwner(BUCKET, 'a'), await fixture.open('a'), copy);
      await damageBodies(scenario, nodes, 'corrupt file');
      const node = await replaceNodes(scenario, nodes);
      fixture = new Fixture(scenario, node);
      await fixture.waitForLost([2]);
      const files = node.disk.files().filter(([path]) => path.includes('/bodies/'));
      expect(new Set(files.map(([path]) => node.disk.getFileId(path))).size).toBe(1);
      await fixture.put('a', 'newer');
      const { open } = await fixture.open('a', lost, true, true);
      expect(String(await readAllBytes(open({ offset: 5, length: 3 })))).toBe('xxx');
      expect(await fixture.read('a', lost)).toBe(DATA_LOST);
      node.disk.flipBit(
        assertDefined(
          node.disk.files().find(([path]) => path.includes('/bodies/')),
          'a file',
        )[0],
        LARGE.indexOf(MARKER),
        0,
      );
      await fixture.waitForLost([0]);
      expect((await fixture.read('a', lost)) === LARGE).toBe(true);
    });
  });

  test('of a corrupt inline body survive a new version and the replacement of the node', async () => {
    await runOnNodes(1, async (scenario, nodes) => {
      const fixture = await new Fixture(scenario, nodes[0]).createBucket('enabled');
      for (const key of ['a', 'b']) await fixture.put(key, SMALL);
      await fixture.put('c', 'so that the damage is not in the last batch of the log');
      await damageBodies(scenario, nodes, 'corrupt inline body');
      await fixture.put('a', 'newer');
      const node = await replaceNodes(scenario, nodes);
      await new Fixture(scenario, node).waitForLost([2]);
      expect(restoreBytes(node)).toBe(2);
    });
  });

  test('of a corrupt inline body stay in the log, so that the state clears when they are restored', async () => {
    await runOnNodes(1, async (scenario, nodes) => {
      const node = assertDefined(nodes[0], 'a node');
      const fixture = await new Fixture(scenario, node).createBucket('off');
      await fixture.put('a', SMALL);
      await fixture.put('b', 'so that the damage is not in the last batch of the log');
      await damageBodies(scenario, nodes, 'corrupt inline body');
      for (let i = 0; i < 20; i++) await fixture.put('b', 'z'.repeat(60_000));
      await fixture.waitForLost([1]);
      await scenario.restartAll(nodes);
      await fixture.waitForLost([1]);
      expect(restoreBytes(node)).toBe(1);
      await fixture.waitForLost([0]);
      expect(await fixture.read('a')).toBe(SMALL);
    });
  });

  test('of a truncated file are handed over unverified, and are never served', async () => {
    await runOnNodes(1, async (scenario, nodes) => {
      const first = assertDefined(nodes[0], 'a node');
      await (await new Fixture(scenario, first).createBucket('off')).put('a', LARGE);
      first.expectLostBodies();
      for (const [path] of first.disk.files())
        if (path.includes('/bodies/')) first.disk.truncateFile(path, LARGE.length - 1);
      const node = await replaceNodes(scenario, nodes);
      const { open } = await new Fixture(scenario, node).open('a', null, true, true);
      expect(await open({ offset: 5, length: 3 }).next().catch(toCode)).toBe(DATA_LOST);
      const copies = [...node.disk.snapshot()].filter(([path]) => path.includes('/bodies/'));
      expect(copies.map(([, bytes]) => bytes.includes(LARGE.slice(0, -1)))).toEqual([true]);
    });
  });

  test('that only a previous replica has are handed over before it deletes them', async () => {
    await runOnNodes(4, async (scenario, nodes) => {
      const first = assertDefined(nodes[0], 'a node');
      await (await new Fixture(scenario, first).createBucket('off')).put('a', LARGE);
      await damageBodies(scenario, nodes, 'corrupt file');
      const leaver = scenario.getNode(assertDefined(scenario.findReplicas(`${BUCKET}/a`, first)[0], 'a replica'));
      const others = nodes.filter((node) => node !== leaver);
      const { epoch } = scenario.getInstance(leaver).status();
      await scenario.getInstance(leaver).service.leave();
      const isMoved = (): boolean => scenario.getInstance(leaver).status().epoch >= epoch + 2;
      await scenario.sim.waitUntil(isMoved, 60_000, 0.1);
      for (const { disk } of others)
        for (const [path] of disk.files()) if (path.includes('/bodies/')) disk.flipBit(path, 5, 0);
      await scenario.waitUntil(() => leaver.instance()?.status().state === 'left', 'the node has left');
      await leaver.stopIfLeft();
      const { open } = await new Fixture(scenario, others[0]).open('a', null, true, true);
      expect(String(await readAllBytes(open({ offset: 5, length: 3 })))).toBe('xxx');
    });
  });
});
