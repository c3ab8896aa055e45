import * as fs from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { listRunnableBlocks } from '../../deploy/kube/guide-coverage.ts';
import { BLOCKS, QUICK_START, readBlocks, ROOT } from './readme-blocks.ts';

const KUBERNETES_SECTIONS = [
  '1. Install with Helm',
  '2. Put and get over HTTP',
  '3. Watch it in Grafana',
  '4. Load it with k6',
  '5. Kill a pod',
];

test('every code block is run by readme.install.ts, by the test of the Kubernetes guide, or by CI itself', () => {
  const twice = (section: string): string[] => [section, section];
  expect(BLOCKS.map(({ heading }) => heading)).toEqual([
    ...twice('dht'),
    ...KUBERNETES_SECTIONS,
    ...twice(QUICK_START),
    ...twice('Start five nodes'),
    ...twice('The Chord exercise'),
  ]);
  expect(listRunnableBlocks().map(({ text }) => text)).toEqual(
    expect.arrayContaining(KUBERNETES_SECTIONS.flatMap(readBlocks)),
  );
  expect(readBlocks('dht')).toEqual([readBlocks('Start five nodes')[0], 'npm ci && npm test\n']);
  const ciScript = ['run', 'lib.sh'].map((file) => fs.readFileSync(path.join(ROOT, '.ci', file), 'utf8')).join('');
  for (const command of [/^ .*npm ci\b/m, /^ *npm test\b/m]) expect(ciScript).toMatch(command);
});
