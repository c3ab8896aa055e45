/** Regenerates the archive of fixture.test.ts with the old build. Run it with `node` after changing dataset.ts. */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { RealCluster } from '../../support/real-cluster.ts';
import { describeDataset, writeDataset } from './dataset.ts';
import { CONTENTS_NAME, FIXTURE_FILE, startFixtureNode, type FixtureContents } from './fixture.ts';
import { buildOldRelease } from './old-build.ts';

const cluster = await RealCluster.create();
try {
  const node = await startFixtureNode(cluster, buildOldRelease());
  const uploads = (await writeDataset(node, true)).map((upload) => ({
    ...upload,
    data: upload.data.toString('base64'),
  }));
  const contents: FixtureContents = { uploads, responses: [...(await describeDataset(node))] };
  node.kill('SIGTERM');
  await node.exited;
  writeFileSync(path.join(cluster.directory, CONTENTS_NAME), JSON.stringify(contents));
  const files = ['--exclude=ballast', 'data', 'cluster-secret', CONTENTS_NAME];
  execFileSync('tar', ['-czf', FIXTURE_FILE, ...files], { cwd: cluster.directory });
} finally {
  await cluster.stop();
}
