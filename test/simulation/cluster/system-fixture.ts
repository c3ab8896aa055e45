/** Helpers for scenarios that write system records and then lose nodes. */
import { expect } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { GetOutcome } from '../../../src/common/domain/registers/object-operation.ts';
import { SYSTEM_PREFIX } from '../../../src/common/domain/registers/partition.ts';
import { Documents } from '../../../src/documents/documents.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { SYSTEM_COPY_NAME } from '../../../src/storage/directory/system-copy-file.ts';
import type { Scenario } from '../../support/scenario.ts';
import type { SimNode } from '../harness/sim-node.ts';

/** Time for every node to refresh its copy. */
export const REFRESH_MS = NODE_TUNING.systemCopy.intervalMs + 1_000;
/** Time for every node to declare a failed peer down. */
export const FAILURE_DETECTION_MS = 12_000;

export function getDocuments(scenario: Scenario, node: SimNode): Documents {
  return new Documents(scenario.getInstance(node).service.objects);
}

export async function write(scenario: Scenario, node: SimNode, name: string, value: unknown): Promise<void> {
  await getDocuments(scenario, node).write(SYSTEM_PREFIX + name, value, { kind: 'none' });
}

export async function remove(scenario: Scenario, node: SimNode, name: string): Promise<void> {
  await getDocuments(scenario, node).remove(SYSTEM_PREFIX + name, { kind: 'none' });
}

/** Returns null if the record is absent. Throws if it is unavailable. */
export async function read(scenario: Scenario, node: SimNode, name: string): Promise<unknown> {
  return (await getDocuments(scenario, node).read(SYSTEM_PREFIX + name))?.value ?? null;
}

export function get(scenario: Scenario, node: SimNode, name: string): Promise<GetOutcome> {
  const request = { name: SYSTEM_PREFIX + name, wantBody: true } as const;
  return scenario.getInstance(node).service.objects.get(request);
}

/** Splits the nodes into the replicas of the system records and the others. */
export function splitByRole(scenario: Scenario, nodes: readonly SimNode[]): Record<'replicas' | 'others', SimNode[]> {
  const names = scenario.findReplicas(SYSTEM_PREFIX, assertDefined(nodes[0], 'a node'));
  return {
    replicas: names.map((name) => scenario.getNode(name)),
    others: nodes.filter(({ name }) => !names.includes(name)),
  };
}

export function findCopyPath(node: SimNode): string | undefined {
  return node.disk.files().find(([path]) => path.endsWith(`/${SYSTEM_COPY_NAME}`))?.[0];
}

/** Destroys all other nodes, restarts the survivors and waits until they have detected the loss. */
export async function loseAllExcept(scenario: Scenario, survivors: readonly SimNode[]): Promise<void> {
  for (const node of scenario.cluster.nodes()) {
    if (survivors.includes(node)) node.crash();
    else node.destroyPermanently();
  }
  for (const node of survivors) node.start();
  await scenario.sleep(FAILURE_DETECTION_MS);
}

/** Like `loseAllExcept`, and then runs `dht recover`. Does not wait for the rebalance. */
export async function recoverFrom(scenario: Scenario, survivors: readonly SimNode[]): Promise<void> {
  await loseAllExcept(scenario, survivors);
  const { service } = scenario.getInstance(assertDefined(survivors[0], 'a survivor'));
  expect(await service.recover(true)).toMatchObject({ kind: 'recovered' });
}
