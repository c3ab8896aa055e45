/** The startup inventory of body files. Recovery from its findings is covered in body-crash.slow.test.ts. */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { describe, expect, test } from '@jest/globals';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import { scanBodyFiles } from '../../../../src/storage/bodies/body-inventory.ts';

const KEY = 'c'.repeat(40) as ObjectKey;
const FAN_OUT = ['00', '01', '02', '03'];

/** IDs with the same `directory` and `file` are hard links. */
const makeId = (directory: string, file: number, link = 0): BodyId =>
  (directory + file.toString(16).padStart(12, '0') + String(link).padStart(16, '0')) as BodyId;

/** @param listFiles - Is given the four hex digits of a directory, or "staging". */
function createDisk(listFiles: (directory: string) => string[], onGetFileId = (): void => undefined): Disk {
  const disk: Pick<Disk, 'makeDirectory' | 'list' | 'getFileId'> = {
    makeDirectory: () => Promise.resolve(),
    list: (path) => {
      const directory = path.replace(/^data\/(bodies)?/, '').replaceAll('/', '');
      return Promise.resolve(directory.length < 4 ? FAN_OUT : listFiles(directory));
    },
    getFileId: (path) => {
      onGetFileId();
      return Promise.resolve(path.slice(-32, -16));
    },
  };
  return disk as Disk;
}

describe('scanBodyFiles', () => {
  test('reports missing, unreferenced, redundant and linked files, and ignores misplaced ones', async () => {
    const id = (file: number, link = 0): BodyId => makeId('0102', file, link);
    const files: Record<string, string[]> = {
      '0102': [id(1), id(2), id(2, 1), id(2, 2), id(3), id(3, 1), 'notes.txt'],
      '0103': [id(4)],
      staging: [id(1), id(4), id(5)],
    };
    const disk = createDisk((directory) => files[directory] ?? []);
    const inventory = await scanBodyFiles(disk, 'data', (visit) => {
      visit(id(2, 2), null);
      for (const bodyId of [id(4), id(3, 1), id(2, 1), id(2), id(1), makeId('ffff', 1)]) visit(bodyId, KEY);
    });
    expect(inventory).toEqual({
      repairFiles: [],
      missing: new Map([
        [id(4), KEY],
        [makeId('ffff', 1), KEY],
      ]),
      unreferenced: [id(3), id(4), id(5)],
      unexplained: [id(3)],
      redundantStaged: [id(1)],
      marks: new Map(),
      links: [
        { sourceId: id(2), bodyId: id(2, 1), key: KEY },
        { sourceId: id(2), bodyId: id(2, 2), key: null },
      ],
    });
  });

  test('keeps nothing on the heap for a file that is as the log expects', async () => {
    setFlagsFromString('--expose-gc');
    const collectGarbage = runInNewContext('gc') as () => void;
    const measureHeap = (): number => {
      collectGarbage();
      return getHeapStatistics().used_heap_size;
    };
    const filesPerDirectory = 5000;
    const listFiles = (directory: string): BodyId[] => [
      ...Array.from({ length: directory === 'staging' ? 0 : filesPerDirectory }, (_, file) => makeId(directory, file)),
      ...(directory === '0000' ? [makeId(directory, 0, 1)] : []),
    ];
    const directories = FAN_OUT.flatMap((first) => FAN_OUT.map((second) => first + second));
    // Hard links are resolved last, when the scan holds the most memory.
    let peakBytes = Infinity;
    const disk = createDisk(listFiles, () => void (peakBytes = measureHeap()));
    const initialBytes = measureHeap();
    const { missing, unreferenced } = await scanBodyFiles(disk, 'data', (visit) => {
      for (const directory of directories) for (const bodyId of listFiles(directory)) visit(bodyId, KEY);
    });
    expect([...missing, ...unreferenced]).toEqual([]);
    expect((peakBytes - initialBytes) / (directories.length * filesPerDirectory)).toBeLessThan(32);
  });
});
