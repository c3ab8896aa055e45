import {
  Demand,
  findIndexShortage,
  findSpaceShortages,
  type DriveSpace,
} from '../../../../../src/app/program/conversion/capacity-check.ts';

const GIB = 2 ** 30;

function createDemand(dataShards: number, parityShards: number, count: number, size: number): Demand {
  const demand = new Demand({ dataShards, parityShards });
  for (let i = 0; i < count; i++) demand.addKey(`photos/${i}`, [[size]]);
  return demand;
}

function createDrives(devices: readonly number[], freeGib: number, freeInodes = 1e6): DriveSpace[] {
  const space = { totalBytes: 100 * GIB, freeBytes: freeGib * GIB, totalInodes: 1e6, freeInodes };
  return devices.map((device, i) => ({ directory: `/d${i}`, device, ...space }));
}

test('a copy must leave the reserve free', () => {
  const demand = createDemand(1, 0, 40, GIB);
  expect(findSpaceShortages(demand, createDrives([1], 49))).toEqual([]);
  expect(findSpaceShortages(demand, createDrives([1], 48))).toEqual([
    '/d0: the copy needs 40.0 GiB and a reserve of 8.3 GiB, but 48.0 GiB of 100.0 GiB are free',
  ]);
});

test('drives on one file system share its space', () => {
  const demand = createDemand(2, 2, 40, GIB);
  expect(findSpaceShortages(demand, createDrives([1, 2, 3, 4], 30))).toEqual([]);
  expect(findSpaceShortages(demand, createDrives([1, 1, 1, 1], 80))).toEqual([
    expect.stringContaining('needs 80.0 GiB'),
  ]);
});

test('drives beyond the width of the code take a share', () => {
  const demand = createDemand(2, 2, 40, GIB);
  expect(findSpaceShortages(demand, createDrives([1, 2, 3, 4, 5, 6, 7, 8], 19))).toEqual([]);
});

test('a large object needs an inode', () => {
  expect(findSpaceShortages(createDemand(1, 0, 1000, 2 ** 20), createDrives([1], 90, 80_500))).toEqual([
    '/d0: the copy needs 81000 inodes, but 80500 are free',
  ]);
});

test('every shard counts toward the index', () => {
  expect(findIndexShortage(createDemand(1, 0, 50_000, 1), 16 * 2 ** 20)).toBeNull();
  expect(findIndexShortage(createDemand(2, 2, 50_000, 1), 16 * 2 ** 20)).toMatch(/needs 20 MiB .* may use 16 MiB/);
});
