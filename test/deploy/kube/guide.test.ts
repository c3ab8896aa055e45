import { expect, test } from '@jest/globals';
import { listRunnableBlocks, TESTED_SECTIONS, UNTESTED_STEPS } from './guide-coverage.ts';
import { Guide, listGuideBlocks, readCommands } from './guide.ts';

process.env['TEST_KUBE_CONTEXT'] = 'unused';
const guide = new Guide('unused');

test('every code block of the Kubernetes guides is either tested or listed as untested', () => {
  const expected = Object.entries(TESTED_SECTIONS).flatMap(([heading, count]) => Array<string>(count).fill(heading));
  expect(
    listRunnableBlocks()
      .map(({ heading }) => heading)
      .sort(),
  ).toEqual(expected.sort());
});

test.each([...UNTESTED_STEPS])('the untested step "$start" is exactly one block', ({ start }) => {
  expect(listGuideBlocks().filter(({ text }) => text.startsWith(start))).toHaveLength(1);
});

test.each(['Replace a volume', 'Move a pod to another host'])(
  '"%s" keeps the volume of a single pod',
  async (heading) => {
    const run = (replicas: number): Promise<string> => {
      const stub = `kubectl() { if [ "$1" = get ]; then echo ${replicas}; else echo "called $*"; fi; }`;
      return guide.runBlocks([stub, ...readCommands(heading)]).catch(String);
    };
    expect(await run(3)).toContain('called delete pvc');
    expect(await run(1)).not.toContain('called delete');
  },
);

test('a variable replaces the example value', async () => {
  expect(await guide.runBlocks(['POD=dht-2\nSIZE=1', 'echo $POD $SIZE'], { variables: { POD: 'a' } })).toBe('a 1\n');
});

test.each(['false; true', 'false && true', 'false | true'])('the block "%s" fails the run', async (block) => {
  await expect(guide.runBlocks([block, 'true'])).rejects.toThrow('Exit code 1');
});

test('the time limit also stops child processes', async () => {
  await expect(guide.runBlocks(['sleep 600'], { timeoutMs: 100 })).rejects.toThrow('Timed out');
});
