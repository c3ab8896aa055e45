import { SnapshotThreads } from '../../../../../src/platform/runtime/conversion/snapshot-threads.ts';

/** Hangs on the directory "hung" until the test ends it, and fails on "fatal". */
const WORKER = `
  import { BroadcastChannel, parentPort } from 'node:worker_threads';
  parentPort.on('message', ({ directory }) => {
    if (directory === 'fatal') throw new Error('fatal');
    if (directory !== 'hung') parentPort.postMessage([null]);
    else new BroadcastChannel('recovery').onmessage = () => { throw new Error('done'); };
  });`;
const run = (threads: SnapshotThreads, directory: string): Promise<unknown> =>
  threads.run(directory, { directory, names: ['a'], fileName: 'xl.meta' });
const createThreads = (): SnapshotThreads =>
  new SnapshotThreads(new URL(`data:text/javascript,${encodeURIComponent(WORKER)}`), 1);

test('a hung drive does not hold up the others', async () => {
  const threads = createThreads();
  const hung = run(threads, 'hung');
  expect(await run(threads, 'healthy')).toEqual([null]);
  const recovery = new BroadcastChannel('recovery');
  const timer = setInterval(() => recovery.postMessage(null), 5);
  await hung;
  clearInterval(timer);
  recovery.close();
});

test('a thread that fails leaves the directories to the caller, and is replaced', async () => {
  const threads = createThreads();
  expect(await Promise.all([run(threads, 'fatal'), run(threads, 'healthy')])).toEqual([[], [null]]);
});
