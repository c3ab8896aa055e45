import { expect, test } from '@jest/globals';
import { hasher, objectKey } from '../../../../../src/common/domain/cluster/hasher.ts';
import { SYSTEM_POSITION } from '../../../../../src/common/domain/registers/partition.ts';
import { isInTokenRange, type TokenRange } from '../../../../../src/common/domain/cluster/ring-position.ts';
import { NO_OVERLOAD } from '../../../../../src/cluster/ring/cluster-view.ts';
import { findReplicaSets } from '../../../../../src/cluster/ring/placement.ts';
import { listFilesPage } from '../../../../../src/node/status/objects/files-listing.ts';
import { buildInitialLayout, buildJoiningNode } from '../../../cluster/ring/ring-fixture.ts';
import { createFakeStore } from '../../../../support/fake-store.ts';

const KEY_BITS = 8;

test('a file at the position of the system records has one owner and two backups, like any other', async () => {
  const name = Array.from({ length: 5_000 }, (_, i) => `file ${i}`).find(
    (n) => hasher(n, KEY_BITS) === SYSTEM_POSITION,
  );
  const entry = { key: objectKey(name ?? '', KEY_BITS), kind: 'object', isHidden: false };
  const store = createFakeStore({
    scan: ({ from, to }: TokenRange) => ({
      entries: isInTokenRange(SYSTEM_POSITION, from, to) ? [entry] : [],
      isLast: true,
    }),
    findName: () => Promise.resolve(name),
  });
  const members = Array.from({ length: 6 }, (_, i) => buildJoiningNode(`n${i}:1`));
  const layout = buildInitialLayout(members, { keyBits: KEY_BITS });
  const pages = await Promise.all(
    findReplicaSets(layout, SYSTEM_POSITION).old.map((self) =>
      listFilesPage(store, { self, layout, unreachable: new Set(), overload: NO_OVERLOAD }, null, 10),
    ),
  );
  expect(pages.map(({ files }) => files)).toEqual([[name], [], [], [], []]);
  expect(pages.map(({ backUpFiles }) => backUpFiles)).toEqual([[], [name], [name], [], []]);
});
