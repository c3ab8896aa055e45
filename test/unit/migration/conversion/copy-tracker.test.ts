import { beforeEach, expect, test } from '@jest/globals';
import { selectCheckpoints } from '../../../../src/migration/conversion/conversion-rules.ts';
import { createState, type Checkpoint } from '../../../../src/migration/conversion/conversion-state.ts';
import { CopyTracker, sumCheckpoints } from '../../../../src/migration/conversion/copy-tracker.ts';
import { isSameFingerprint, type Fingerprint } from '../../../../src/migration/conversion/fingerprint.ts';
import { scanVolume } from '../../../../src/migration/conversion/volume-scan.ts';
import { MinioVolumeBuilder } from '../../../support/minio-volume-builder.ts';

let builder: MinioVolumeBuilder;
let scanned: Fingerprint;

const scan = async (): Promise<Fingerprint> =>
  (await scanVolume(await builder.open(), undefined, () => undefined)).fingerprint;
const removeKey = (key: string): void => {
  for (const file of builder.files.entries.keys()) if (file.includes(`/bucket/${key}/`)) builder.files.remove(file);
};

beforeEach(async () => {
  builder = new MinioVolumeBuilder();
  builder.putBucket('bucket');
  for (const key of ['a', 'b', 'b/c', 'd', 'é', '\u{ff5e}', '\u{1f600}']) builder.putObject('bucket', key, 'data');
  scanned = await scan();
});

/** Returns the keys that a copy gets. Those in `hanging` are still in flight at its end. */
async function copy(tracker: CopyTracker, { hanging = [''], failing = [''] } = {}): Promise<string[]> {
  const keys = await Array.fromAsync(tracker.wrap(await builder.open()).walk('bucket'));
  for (const key of keys.toReversed())
    if (!hanging.includes(key.key)) tracker.finishKey('bucket', key, !failing.includes(key.key));
  return keys.map(({ key }) => key);
}

async function interrupt(options?: Parameters<typeof copy>[1]): Promise<readonly Checkpoint[]> {
  const tracker = new CopyTracker([], false);
  await copy(tracker, options);
  return tracker.listCheckpoints();
}

test('a later start continues at the oldest key that was in flight, and still sees the whole bucket', async () => {
  const checkpoints = await interrupt({ hanging: ['d', '\u{ff5e}'] });
  const tracker = new CopyTracker(checkpoints, false);
  expect(sumCheckpoints(checkpoints)).toEqual({ versions: 3, bytes: 12 });
  expect(await copy(tracker)).toEqual(['d', 'é', '\u{ff5e}', '\u{1f600}']);
  expect(isSameFingerprint(tracker.observe(scanned), scanned)).toBe(true);
  expect(await copy(new CopyTracker(tracker.listCheckpoints(), false))).toEqual([]);
});

test('a scan from a checkpoint reads only the rest, and has the result of a whole one', async () => {
  builder.putObject('bucket', 'a', 'data', { versionId: 'new', metadata: { 'x-amz-object-lock-legal-hold': 'ON' } });
  const checkpoints = await interrupt({ hanging: ['\u{ff5e}'] });
  const read: string[] = [];
  const rest = await scanVolume(await builder.open(), undefined, ({ key }) => void read.push(key), null, checkpoints);
  expect(read).toEqual(['\u{ff5e}', '\u{1f600}']);
  expect(rest).toMatchObject({ fingerprint: await scan(), buckets: [{ hasVersionIds: true, hasLocks: true }] });
});

test('every start repeats each failed key once, so that it stays on the list', async () => {
  const failing = ['b', '\u{ff5e}', '\u{1f600}'];
  const second = new CopyTracker(await interrupt({ failing, hanging: ['\u{1f600}'] }), false);
  expect((await copy(second, { failing })).sort()).toEqual(failing.toSorted());
  const third = new CopyTracker(second.listCheckpoints(), false);
  expect((await copy(third, { failing })).sort()).toEqual(failing.toSorted());
  expect(isSameFingerprint(third.observe(scanned), scanned)).toBe(true);
});

test('the progress can tell a repeated key, which it has already counted', async () => {
  const checkpoints = await interrupt({ failing: ['b'], hanging: ['d'] });
  const tracker = new CopyTracker(checkpoints, false);
  const keys = await Array.fromAsync(tracker.wrap(await builder.open()).walk('bucket'));
  expect(sumCheckpoints(checkpoints).versions + keys.filter((key) => !tracker.isRepeated(key)).length).toBe(7);
});

test('no checkpoint passes a key whose versions are unknown', async () => {
  const file = builder.files.entries.keys().find((name) => name.endsWith('/d/xl.meta')) ?? '';
  builder.files.corrupt(file, 20);
  expect(await interrupt({ failing: ['d'] })).toMatchObject([{ after: 'b/c' }]);
});

test.each(['b', 'é'])('the key %s does not pass for copied if it disappears after the scan', async (key) => {
  const tracker = new CopyTracker(await interrupt({ failing: ['b'], hanging: ['d'] }), false);
  removeKey(key);
  await copy(tracker);
  expect(isSameFingerprint(tracker.observe(scanned), scanned)).toBe(false);
});

test('a changed bucket loses its checkpoint, and gets none until its outdated versions are deleted', async () => {
  const state = createState({ phase: 'copying', fingerprint: scanned, checkpoints: await interrupt() });
  expect(new CopyTracker(selectCheckpoints(state, scanned), true).isOutdated('bucket')).toBe(false);
  removeKey('a');
  const tracker = new CopyTracker(selectCheckpoints(state, await scan()), true);
  expect([tracker.isOutdated('bucket'), (await copy(tracker)).length]).toEqual([true, 6]);
  expect(tracker.listCheckpoints()).toEqual([]);
  expect(tracker.listCheckpoints({ isFinished: true })).toHaveLength(1);
});
