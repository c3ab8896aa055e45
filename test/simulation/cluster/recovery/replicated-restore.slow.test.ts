/**
 * Histories of a null version that a replicated cluster can restore only from pinned records and `isNullDeleted`
 * (erasure-coding/recovery.md#snapshot-restore).
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { PART_PREFIX, VERSION_PREFIX } from '../../../../src/common/domain/cluster/restore.ts';
import type { ObjectModel } from '../../../../src/model/object-model.ts';
import { getPartPrefix } from '../../../../src/model/uploads/upload-records.ts';
import { AUTHZ, putMultipart, putSmall, readNullVersion, restoreVersions } from '../../../support/backup-objects.ts';
import { runWithBackup, type Backup } from '../../../support/coded-backup.ts';
import { BUCKET } from '../../../support/store-fixture.ts';
import type { MessageHold } from '../../harness/message-filter.ts';
import type { SimNode } from '../../harness/sim-node.ts';

/** Three of four nodes replicate the key. The other one coordinates, so any replica can miss a write. */
class History {
  readonly model: ObjectModel;
  /** With the coordinator, this replica of the key is a majority for the part of `putIncomplete`. */
  readonly first: SimNode;
  readonly second: SimNode;
  readonly last: SimNode;
  readonly #backup: Backup;
  readonly #coordinator: SimNode;
  readonly #partNumber: number;
  readonly #holds: MessageHold[] = [];

  constructor(backup: Backup) {
    const { scenario, nodes } = backup;
    const replicas = scenario.listReplicas(AUTHZ.name);
    const listPartReplicas = (number: number): SimNode[] =>
      scenario.listReplicas(getPartPrefix({ name: AUTHZ.name, id: '' }, number));
    const coordinator = assertDefined(
      nodes.find((node) => !replicas.includes(node)),
      'a fourth node',
    );
    const partNumber = [...Array(100).keys()].find((number) => listPartReplicas(number).includes(coordinator));
    this.#backup = backup;
    this.#coordinator = coordinator;
    this.#partNumber = assertDefined(partNumber, 'a part on the fourth node');
    this.first = listPartReplicas(this.#partNumber).find((node) => node !== coordinator) as SimNode;
    [this.second, this.last] = replicas.filter((node) => node !== this.first) as [SimNode, SimNode];
    this.model = backup.createModel(nodes.indexOf(coordinator));
  }

  /** Until the restore, the node accepts no record whose name has the prefix. */
  miss(node: SimNode, prefix: string): void {
    this.#holds.push(
      this.#backup.scenario.hold(
        (message, _from, to) =>
          to === node.name &&
          (message.kind === 'accept' ? message.name.startsWith(prefix) : message.kind === 'records-reply'),
      ),
    );
  }

  async setVersioning(versioning: 'enabled' | 'suspended'): Promise<void> {
    await this.model.buckets.update(BUCKET, () => ({ versioning }));
  }

  /** Inline overwrites pin no head, so only its row holds the null version afterward. */
  async createNoncurrentNull(): Promise<void> {
    await putSmall(this.model, 'null');
    await this.setVersioning('enabled');
    await putSmall(this.model, 'current');
    await this.setVersioning('suspended');
  }

  /** Completes an upload whose part reaches only the nodes of the first snapshots. */
  async putIncomplete(): Promise<void> {
    for (const node of [this.second, this.last]) this.miss(node, PART_PREFIX);
    await putMultipart(this.model, 'incomplete', this.#partNumber);
  }

  /**
   * Takes the snapshots of the coordinator and the `early` replicas, runs `between`, takes the others, and restores.
   * Returns the labels of the versions, newest first. That of a version with an ID is `id`.
   */
  async restoreAround(between: () => Promise<void>, early = [this.first]): Promise<string[]> {
    const backup = this.#backup;
    const isEarly = (node: SimNode): boolean => node === this.#coordinator || early.includes(node);
    await this.#takeSnapshots(backup.nodes.filter(isEarly));
    await between();
    await this.#takeSnapshots(backup.nodes.filter((node) => !isEarly(node)));
    for (const hold of this.#holds) hold.drop();
    const versions = await restoreVersions(backup);
    const label = await readNullVersion(backup);
    return versions.map(({ id }) => (id === 'null' ? label : 'id'));
  }

  async #takeSnapshots(nodes: readonly SimNode[]): Promise<void> {
    await this.#backup.scenario.sleep(100);
    this.#backup.takeSnapshots(...nodes.map((node) => this.#backup.nodes.indexOf(node)));
  }
}

function run(steps: (history: History) => Promise<void>): Promise<void> {
  const start = async (backup: Backup): Promise<void> => {
    const history = new History(backup);
    await history.model.buckets.create(BUCKET, { owner: 'anna' }, false);
    await steps(history);
  };
  return runWithBackup('2+1', start, { isReplicated: true, nodeCount: 4 });
}

describe('an overwrite whose part is on no snapshot', () => {
  test('gives way to an acknowledged write that the first snapshot has missed', () =>
    run(async (history) => {
      await putSmall(history.model, 'old');
      history.miss(history.first, AUTHZ.name);
      await putSmall(history.model, 'acknowledged');
      expect(await history.restoreAround(() => history.putIncomplete())).toEqual(['acknowledged']);
    }));

  test('does not give way to a value whose deletion the first snapshot has missed', () =>
    run(async (history) => {
      await putSmall(history.model, 'deleted');
      history.miss(history.first, AUTHZ.name);
      await history.model.objects.delete(AUTHZ, {});
      expect(await history.restoreAround(() => history.putIncomplete())).toEqual([]);
    }));

  test('does not give way to such a value if an older version has kept the key alive', () =>
    run(async (history) => {
      await history.setVersioning('enabled');
      await putSmall(history.model, 'kept');
      await history.setVersioning('suspended');
      await putSmall(history.model, 'deleted');
      history.miss(history.first, AUTHZ.name);
      await history.model.objects.deleteVersion(AUTHZ, 'null', { bypassesGovernance: false });
      expect(await history.restoreAround(() => history.putIncomplete())).toEqual(['id']);
    }));

  test('gives way to the write between the snapshots that has replaced a noncurrent null version', () =>
    run(async (history) => {
      await history.createNoncurrentNull();
      const overwriteTwice = async (): Promise<void> => {
        await putSmall(history.model, 'between');
        await history.putIncomplete();
      };
      expect(await history.restoreAround(overwriteTwice)).toEqual(['between', 'id']);
    }));

  test('gives way to a noncurrent null version whose row the first snapshot has missed', () =>
    run(async (history) => {
      history.miss(history.first, VERSION_PREFIX);
      await history.createNoncurrentNull();
      expect(await history.restoreAround(() => history.putIncomplete())).toEqual(['id', 'null']);
    }));
});

test('a noncurrent null version returns if a snapshot has its tombstone, but none has its overwrite', () =>
  run(async (history) => {
    await history.createNoncurrentNull();
    const overwrite = async (): Promise<void> => {
      history.miss(history.last, AUTHZ.name);
      await putSmall(history.model, 'on no snapshot');
    };
    expect(await history.restoreAround(overwrite, [history.first, history.second])).toEqual(['id', 'null']);
  }));
