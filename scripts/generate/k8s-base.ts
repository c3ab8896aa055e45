/**
 * `npm run generate -- k8s` renders the chart's defaults and the production NetworkPolicy as plain manifests in k8s/.
 * Requires Helm.
 */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { BASE_MANIFEST_PATH, HELM, ROOT, render } from '../../test/deploy/chart/chart-files.ts';

export interface RenderTarget {
  readonly file: string;
  readonly args: readonly string[];
}

export const RENDER_TARGETS: readonly RenderTarget[] = [
  { file: BASE_MANIFEST_PATH, args: ['--set', 'tests.enabled=false'] },
  {
    file: path.join(ROOT, 'k8s/overlays/production/networkpolicy.yaml'),
    args: [
      '--set',
      'networkPolicy.enabled=true',
      '--set',
      'tests.enabled=false',
      '--show-only',
      'templates/networkpolicy.yaml',
    ],
  },
];

if (process.argv[1] === import.meta.filename) {
  if (HELM === null) throw new Error('Neither helm nor helm3 was found on the PATH');
  for (const { file, args } of RENDER_TARGETS) {
    const result = render('dht', 'dht', args);
    if (result.kind === 'failed') throw new Error(result.message);
    writeFileSync(file, result.text);
  }
}
