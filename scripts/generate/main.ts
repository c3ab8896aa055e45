/** `npm run generate`: rewrites the generated files that are committed. Tests fail while one of them is out of date. */
import { spawnSync } from 'node:child_process';
import path from 'node:path';
import { exitWithUsage, parseToolArguments } from '../../test/support/tool-arguments.ts';

const GENERATORS: Readonly<Record<string, string>> = {
  settings: './settings-reference.ts',
  metrics: './metrics-reference.ts',
  differences: './minio-differences.ts',
  mc: './mc-commands.ts',
  dashboards: '../../charts/dashboards/main.ts',
  links: './repository-links.ts',
  chart: './chart-readme.ts',
  k8s: './k8s-base.ts',
  kernel: './kernels.ts',
  screenshots: './console-screenshots.ts',
};

const USAGE = `Usage: npm run generate -- [NAME...]

Runs the given generators, or all except screenshots.

  settings      docs/reference/settings.md and errors.md
  metrics       docs/reference/metrics.md
  differences   the differences from MinIO in docs/reference/minio-differences.md
  mc            docs/reference/minio-differences.md#mc-commands
  dashboards    the Grafana dashboards in the chart
  links         the chart's and the alerts' links to "repository" in package.json
  chart         the values table in the chart's README
  k8s           k8s/base; requires Helm
  kernel        the WebAssembly bytes of the CRC, MD5 and Reed-Solomon kernels
  screenshots   the console screenshots; requires Chromium and a build`;

const { positionals } = parseToolArguments(USAGE, { allowPositionals: true, options: {} });
const names = positionals.length > 0 ? positionals : Object.keys(GENERATORS).filter((name) => name !== 'screenshots');
for (const name of names) {
  const script = GENERATORS[name] ?? exitWithUsage(USAGE, `Unknown generator "${name}".`);
  console.log(`Generating ${name}`);
  const { status } = spawnSync(process.execPath, [path.resolve(import.meta.dirname, script)], { stdio: 'inherit' });
  if (status !== 0) process.exitCode = 1;
}
