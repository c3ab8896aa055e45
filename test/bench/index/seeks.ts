/** Counts the seeks of a node on the model hard disk, with the smallest index cache and an empty page cache. */
import { cpSync } from 'node:fs';
import { Sandbox } from '../compare/sandbox.ts';
import { ModelDrive } from '../hardware/model-drive.ts';
import { Dataset } from '../million-dataset.ts';
import { evictFromPageCache } from '../page-cache.ts';
import type { Report } from '../report.ts';
import { LimitedNode } from './limited-node.ts';
import { getRandomKeys, listRandomPages, putNewKeys } from './requests.ts';

const WARM_UP_REQUESTS = 2000;
/** Few, so that the page cache stays nearly empty. */
const WORKLOADS = [
  ['GET', getRandomKeys, 500],
  ['PUT of a new key', putNewKeys, 500],
  ['page of 1,000 keys', listRandomPages, 2],
] as const;

/** Works on a copy of the stopped dataset. */
export async function measureSeeks({ cluster }: Dataset, report: Report): Promise<void> {
  const sandbox = new Sandbox();
  try {
    const drive = await ModelDrive.create(sandbox, 'drive');
    cpSync(cluster.directory, drive.path, { recursive: true });
    drive.remount();
    const server = new LimitedNode(await Dataset.open(drive.path, { nodeCount: 1, objectBytes: 0 }));
    await countSeeks(server, drive, report).finally(() => server.stop());
  } finally {
    await sandbox.close();
  }
}

async function countSeeks(server: LimitedNode, drive: ModelDrive, report: Report): Promise<void> {
  await server.start('never', { DHT_INDEX_MEMORY: '16' });
  await getRandomKeys(server.dataset, WARM_UP_REQUESTS);
  for (const [label, send, count] of WORKLOADS) {
    evictFromPageCache(server.directory);
    const before = drive.readCounters();
    await send(server.dataset, count);
    const { readSeeks, writeSeeks } = drive.readCounters();
    report({ label: `${label}: read seeks`, value: (readSeeks - before.readSeeks) / count });
    report({ label: `${label}: write seeks`, value: (writeSeeks - before.writeSeeks) / count });
  }
}
