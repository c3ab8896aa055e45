/** Regenerates the archive of release 0.3.0 with that release. Run it with `node` after changing dataset.ts. */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { RealCluster } from '../../support/real-cluster.ts';
import { describeDataset, writeDataset } from './dataset.ts';
import {
  CONTENTS_NAME,
  extractFixture,
  FIXTURE_020,
  FIXTURE_030,
  startFixtureNode,
  type FixtureContents,
} from './fixture.ts';
import { buildOldRelease } from './old-build.ts';

const cluster = await RealCluster.create();
try {
  const migrated = extractFixture(cluster, FIXTURE_020);
  const node = await startFixtureNode(cluster, buildOldRelease());
  const uploads = (await writeDataset(node, true)).map((upload) => ({
    ...upload,
    data: upload.data.toString('base64'),
  }));
  const contents: FixtureContents = {
    uploads: [...migrated.uploads, ...uploads],
    responses: [...(await describeDataset(node))],
  };
  node.kill('SIGTERM');
  await node.exited;
  writeFileSync(path.join(cluster.directory, CONTENTS_NAME), JSON.stringify(contents));
  const files = ['--exclude=ballast', 'data', 'cluster-secret', CONTENTS_NAME];
  execFileSync('tar', ['-czf', FIXTURE_030, ...files], { cwd: cluster.directory });
} finally {
  await cluster.stop();
}
