import { describe, expect, test } from '@jest/globals';
import { createInitialLayout } from '../../../../src/cluster/layout/initial-layout.ts';
import { EMPTY_UPDATE } from '../../../../src/cluster/layout/layout-update.ts';
import { planSizeWeights } from '../../../../src/cluster/layout/weights.ts';
import { getLayoutCode, parseCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import type { ClusterId, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { getVolumeWeight } from '../../../../src/common/domain/cluster/topology.ts';
import { runToEnd } from '../../../../src/common/domain/steps.ts';
import { projectLayout } from '../../../../src/node/status/capacity/code-capacity.ts';
import { describeCodeOffer } from '../../../../src/node/status/previews/code-offer.ts';
import { applyUpdate } from '../../../support/blocking-layouts.ts';

const toId = (i: number): NodeId => String(i).padStart(32, '0') as NodeId;

/** @param hosts - One letter per drive. */
function createLayout(hosts: string, codeText = '', weight = 1): Layout {
  const members = hosts.split('').map((machine, i) => {
    const name = `${machine}:${7400 + i - hosts.indexOf(machine)}`;
    return { nodeId: toId(i), name, advertise: name, zone: '', machine, weight };
  });
  const code = parseCode(codeText);
  const ring = { keyBits: 48, replicas: 3, tokensPerNode: 16, candidatesPerToken: 8, ...(code && { code }) };
  return createInitialLayout({ ...ring, clusterId: toId(0) as string as ClusterId, members });
}

describe('a rename', () => {
  const rename = (layout: Layout, index: number, machine: string): Layout => {
    const entry = { nodeId: toId(index), name: `${machine}:7400`, machine };
    const locations = [{ nodeId: entry.nodeId, advertise: entry.name, zone: '', machine }];
    return applyUpdate(layout, { ...EMPTY_UPDATE, locations, renames: [entry] }) ?? layout;
  };
  const listMembers = ({ members }: Layout): string[] => members.map(({ name, machine }) => `${name} ${machine}`);

  test('relabels all drives of the host at once', () => {
    expect(listMembers(rename(createLayout('aab'), 0, 'c'))).toEqual(['c:7400 c', 'a:7401 c', 'b:7400 b']);
  });

  test('takes no name from a member that is still at that address', () => {
    expect(rename(createLayout('ab'), 0, 'b').members.map(({ name }) => name)).toEqual(['a:7400', 'b:7400']);
  });

  test('exchanges names with a member that has moved', () => {
    expect(listMembers(rename(rename(createLayout('ab'), 0, 'b'), 1, 'a'))).toEqual(['b:7400 b', 'a:7400 a']);
  });
});

test.each([
  ['one drive', createLayout('a'), true],
  ['one host', createLayout('aa'), true],
  ['several hosts', createLayout('ab'), false],
  ["the operator's weights", createLayout('a', '', 2), false],
])('a cluster with %s is weighted by size before it grows, or not', (_, layout, isWeighted) => {
  const drive = { host: '', path: '', totalBytes: 2 ** 40, directoryCount: 1 };
  const applicant = { nodeId: toId(9), name: '', advertise: '', zone: '', machine: 'new', weight: 1 };
  const drives = new Map(layout.members.map(({ nodeId }) => [nodeId, drive]));
  const weights = planSizeWeights(
    layout,
    [{ ...applicant, weightRequest: { ...drive, policy: 'default-size' } }],
    drives,
  );
  expect(weights?.[0]?.weight).toBe(isWeighted ? getVolumeWeight(drive.totalBytes) : undefined);
});

test.each([
  ['aabbcc', '', 3, 3, 'dht topology code 3+3'],
  ['abc', '', 2, 1, 'dht topology code 2+1 --accept-fewer-replicas'],
  ['ab', '', 1, 1, 'dht topology replicas 2 --accept-fewer-replicas'],
  ['aabbcc', '2+2', 3, 3, 'dht topology code 3+3'],
  ['aabbccdd', '2+2', 4, 4, 'dht topology code 4+4'],
  ['abc', '', 1, 2, undefined],
  ['aabb', '', 3, 3, undefined],
  ['aabbcc', '4+2', 3, 3, undefined],
  ['aabbcc', '3+3', 3, 3, undefined],
])('the drives %s with the code "%s" and a plan of %i+%i get the offer %s', (hosts, code, k, m, command) => {
  const offer = describeCodeOffer(createLayout(hosts, code), { dataShards: k, parityShards: m });
  expect(offer?.split('"')[1]).toBe(command && `${command} --dry-run`);
});

test.each([
  ['aabc', 2, 2, true],
  ['abcd', 2, 2, false],
  ['aabb', 2, 2, false],
  ['aaaa', 2, 2, false],
  ['aabbcc', 3, 3, false],
])('the offer for the drives %s and %i+%i says that host outages are no longer tolerated: %s', (hosts, k, m, says) => {
  const offer = describeCodeOffer(createLayout(hosts), { dataShards: k, parityShards: m });
  expect(offer?.includes('outage of one host')).toBe(says);
});

test.each([
  [[100, 100, 100, 100, 100, 100], /3\+3" \(this raises the usable capacity from 1\d\d\.\d GiB to 297\.0 GiB\)/],
  [[190, 10, 100, 100, 100, 100], /3\+3" \(this lowers the usable capacity from 1\d\d\.\d GiB to 27\.0 GiB\)/],
  [[100, 100, 100, 100, 100], /3\+3 --dry-run"/],
])('the offer for drives of %j GiB gives the usable capacity before and after, if it is known', (sizes, expected) => {
  const weights = sizes.map((weight, i) => ({ nodeId: toId(i), weight }));
  const equal = createLayout('aabbcc', '', 100);
  const layout = runToEnd(
    projectLayout(applyUpdate(equal, { ...EMPTY_UPDATE, weights }) ?? equal, getLayoutCode(equal)),
  );
  const volumes = weights.map(({ nodeId, weight }) => {
    const totalBytes = weight * 2 ** 30;
    return [nodeId, { totalBytes, freeBytes: totalBytes, reserveBytes: 2 ** 30, storedBytes: 0 }] as const;
  });
  expect(describeCodeOffer(layout, { dataShards: 3, parityShards: 3 }, new Map(volumes))).toMatch(expected);
});
