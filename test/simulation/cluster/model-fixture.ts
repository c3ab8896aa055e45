/** The object model on one node of a scenario, with one bucket. */
import { expect } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import type { ObjectModel } from '../../../src/model/object-model.ts';
import type { FoundObject } from '../../../src/model/objects/object-reader.ts';
import { readAllBytes } from '../../../src/model/uploads/upload-data.ts';
import { MemoryObjects } from '../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../support/object-model-factory.ts';
import type { Scenario } from '../../support/scenario.ts';
import { BUCKET, buildPut } from '../../support/store-fixture.ts';
import { createTestEncryption } from '../../support/test-encryption.ts';
import type { SimNode } from '../harness/sim-node.ts';

export class Fixture {
  readonly #scenario: Scenario;
  readonly #node: SimNode;
  readonly #models = new Map<unknown, ObjectModel>();

  constructor(scenario: Scenario, node: SimNode | undefined) {
    this.#scenario = scenario;
    this.#node = assertDefined(node, 'a node');
  }

  /** The model on the node's current process. */
  get model(): ObjectModel {
    const { sim } = this.#scenario;
    const registers = this.#scenario.getInstance(this.#node).service.objects;
    const { ciphers } = createTestEncryption(registers, { clock: sim.clock, random: sim.random.fork('model') });
    const model =
      this.#models.get(registers) ??
      createTestObjectStore(new MemoryObjects(), 'node', sim.clock, { registers, ciphers });
    this.#models.set(registers, model);
    return model;
  }

  async createBucket(versioning: 'off' | 'enabled'): Promise<this> {
    await this.model.buckets.create(BUCKET, { owner: 'anna', versioning }, true);
    return this;
  }

  async put(key: string, body: string): Promise<string> {
    return (await this.model.objects.put(authorizeOwner(BUCKET, key), buildPut(body))).version.id;
  }

  async open(key: string, versionId: string | null = null, wantBody = true, isPartial = false): Promise<FoundObject> {
    const authz = Object.assign(authorizeOwner(BUCKET, key), { bucketId: (await this.model.buckets.get(BUCKET)).id });
    const found = await this.model.reader.get(authz, { wantBody, isPartial, versionId, customerKey: null });
    if (found.kind === 'absent') throw new Error(`${key} is absent`);
    return found;
  }

  /** Returns the body, or the error code. */
  read(key: string, versionId: string | null = null): Promise<string> {
    const readBody = async (found: FoundObject): Promise<string> =>
      String(await readAllBytes(found.open({ offset: 0, length: found.version.content.size })));
    return this.open(key, versionId).then(readBody).catch(toCode);
  }

  /** Returns the number of lost items on each running node. */
  countLost(): number[] {
    return this.#scenario.cluster.nodes().flatMap((node) => node.instance()?.lostItems.count ?? []);
  }

  async waitForLost(counts: readonly number[]): Promise<void> {
    for (let i = 0; i < 200 && String(this.countLost()) !== String(counts); i++) await this.#scenario.sleep(500);
    expect(this.countLost()).toEqual(counts);
  }
}

export function toCode(error: unknown): string {
  if (error instanceof DhtError) return error.code;
  throw error;
}
