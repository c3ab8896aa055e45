/** Races between the work that frees disk space and the writes that run concurrently on a nearly full volume. */
import { expect, test } from '@jest/globals';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { deriveLinkId } from '../../../../src/common/domain/ids.ts';
import type { Disk } from '../../../../src/common/ports/disk.ts';
import { BodyFiles } from '../../../../src/storage/bodies/body-files.ts';
import { getBodyPath } from '../../../../src/storage/bodies/body-format.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { ballot, bodyId, buildKeyAt, DIRECTORY, openStoreOrThrow, storeOptions, tombstone } from '../store-fixture.ts';
import { createTestClock, createTestDisk, tick } from '../test-disk.ts';

const ignore = (): void => undefined;
const succeed = (): Promise<void> => Promise.resolve();

/** Returns `target` with some of its methods replaced. */
function override<T extends object>(target: T, methods: Partial<T>): T {
  return new Proxy(target, {
    get: (_, name) => {
      const value: unknown = Reflect.get(methods, name) ?? Reflect.get(target, name);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  });
}

test('removing orphans spares a link that is committed meanwhile', async () => {
  const [orphan, source, upload] = [bodyId(1), bodyId(2), bodyId(3)];
  const link = deriveLinkId(source, '1'.repeat(16));
  const paths = new Set<string>();
  const mounted = createTestDisk('1').boot();
  const disk = override<Disk>(mounted, {
    removeDirectory: succeed,
    syncDirectory: succeed,
    link: (_, path) => Promise.resolve(void paths.add(path)),
    remove: async (path) => {
      if (path.includes(orphan)) await linking;
      paths.delete(path);
    },
  });
  const store = await openStoreOrThrow(createTestDisk('2').boot());
  const files = new BodyFiles(
    {
      disk,
      clock: createTestClock(),
      log: silentLog,
      onFailure: ignore,
      space: {
        ledger: store.space.ledger,
        describeShortfall: () => Promise.resolve('the volume is full'),
        recordRejection: ignore,
      },
      state: store.state,
      paceUpload: () => null,
      dropExpired: () => [],
      mayHaveShards: () => false,
      mayBeUnknownOrphan: () => false,
      beforeReplace: succeed,
    },
    { ...storeOptions, bodies: BODY_LIMITS },
  );
  files.addOrphan(orphan);
  const linking = files.link(source, link, { key: null, shard: undefined }, succeed);
  const opening = files.openWriter(upload, {
    origin: 'client',
    key: buildKeyAt(1, 1),
    check: 'size',
    onCommit: succeed,
    isReferenced: () => false,
    onReleased: () => undefined,
    mayBeLogged: () => false,
    hasLeftover: false,
  });
  await expect(opening).rejects.toMatchObject({ code: 'DHT_ERR_DISK_FULL' });
  expect([await linking, [...paths]]).toEqual(['stored', [getBodyPath(DIRECTORY, link)]]);
});

test('a checkpoint gives up its space instead of waiting for a log that needs it', async () => {
  const clock = createTestClock();
  const mounted = createTestDisk('1').boot();
  const remove = (n: number): Promise<void> =>
    store.registers.accept(buildKeyAt(n), `${n}`, ballot(n), tombstone(ballot(n)));
  const state = { isFull: false, isWritten: false, checkpoints: 0 };
  const disk = override<Disk>(mounted, {
    open: async (path, mode) => {
      const file = await mounted.open(path, mode);
      if (path.includes('/index/') && state.checkpoints++ === 0) {
        state.isFull = true;
        void remove(2).then(() => (state.isWritten = true));
      }
      const noSpace = Object.assign(new Error('no space'), { code: 'ENOSPC' });
      return override(file, {
        writeDurably: (...args) => (state.isFull ? Promise.reject(noSpace) : file.writeDurably(...args)),
      });
    },
    remove: (path) => {
      if (path.includes('/index/')) state.isFull = false;
      return mounted.remove(path);
    },
  });
  const store = await openStoreOrThrow(disk, {}, { clock });
  await remove(1);
  store.maintenance.requestCheckpoint();
  for (let i = 0; i < 20; i++) {
    await tick();
    clock.advance(storeOptions.space.retryMs);
  }
  expect(state).toMatchObject({ isFull: false, isWritten: true });
});
