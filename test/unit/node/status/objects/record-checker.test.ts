import { expect, test } from '@jest/globals';
import type { NodeId } from '../../../../../src/common/domain/ids.ts';
import { ZERO_BALLOT } from '../../../../../src/common/domain/registers/ballot.ts';
import { RecordChecker } from '../../../../../src/node/status/objects/record-checker.ts';
import type { PeerCaller, PeerTarget } from '../../../../../src/rpc/peer/peer-caller.ts';
import { MAX_DESCRIBE_ENTRIES } from '../../../../../src/rpc/protocol/list-messages.ts';
import type { DescribeRequest } from '../../../../../src/rpc/protocol/message.ts';
import { ManualClock } from '../../../../support/replica-cluster.ts';

/** Returns whether the node has each record, or null for a timeout. */
type Describe = (names: readonly string[], nodeId: NodeId | null) => readonly boolean[] | null;

/** Asks each node about all names at once. Returns the results by node, and the size of each RPC. */
async function checkAll(nodes: readonly string[], names: readonly string[], describe: Describe) {
  const clock = new ManualClock();
  const sizes: number[] = [];
  const call = ({ nodeId }: PeerTarget, { entries }: DescribeRequest): Promise<unknown> => {
    sizes.push(entries.length);
    const asked = entries.map(({ name }) => name);
    const records = describe(asked, nodeId)?.map((isStored) => (isStored ? { kind: 'object' } : null));
    const reply = { kind: 'describe-reply', records };
    return Promise.resolve(records === undefined ? { kind: 'no-reply' } : { kind: 'reply', reply });
  };
  const checker = new RecordChecker(clock, () => ({ call }) as unknown as PeerCaller);
  const checkNode = (node: string): Promise<(boolean | null)[]> => {
    const target = { advertise: node, nodeId: node as NodeId };
    return Promise.all(names.map((name) => checker.check(target, name, { version: ZERO_BALLOT })));
  };
  return { results: await clock.runUntilSettled(Promise.all(nodes.map(checkNode))), sizes };
}

test('concurrent checks share one RPC per node, up to the limit of the message', async () => {
  const names = Array.from({ length: MAX_DESCRIBE_ENTRIES + 2 }, (_, i) => String(i));
  const { results, sizes } = await checkAll(['up', 'down'], names, (asked, nodeId) =>
    nodeId === 'up' ? asked.map(() => true) : null,
  );
  expect(results).toEqual([names.map(() => true), names.map(() => null)]);
  expect(sizes).toEqual([MAX_DESCRIBE_ENTRIES, 2, MAX_DESCRIBE_ENTRIES, 2]);
});

test.each<[string, Describe]>([
  ['a missing record', (asked) => asked.map((name) => name !== 'b')],
  ['a damaged index block', (asked) => asked.map(() => !asked.includes('b'))],
  ['a truncated reply', (asked) => [asked[0] !== 'b']],
])('%s does not affect the other records of the RPC', async (_title, describe) => {
  expect((await checkAll(['node'], ['a', 'b', 'c'], describe)).results).toEqual([[true, false, true]]);
});
