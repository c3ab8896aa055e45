/** The CPU time that dht and MinIO need to start on one and on four empty drives, and then while idle. */
import { setTimeout as sleep } from 'node:timers/promises';
import { readCpuSnapshot, sumThreadMs } from './compare/cpu-time.ts';
import { Sandbox } from './compare/sandbox.ts';
import { listSystems, waitForHttp } from './compare/systems.ts';
import type { Report } from './report.ts';

const KEY = { id: 'benchmark', secret: 'benchmark-secret' };
/** A new node has written its ballast file by then. */
const SETTLE_SECONDS = 130;

export async function runStartupBench(report: Report, idleSeconds: number): Promise<void> {
  for (const { topologies, name, readVersion, start } of listSystems()) {
    if (!topologies.includes('single') && !topologies.includes('drives')) continue;
    if (readVersion() === null) {
      console.log(`Skipped ${name}: not on the PATH`);
      continue;
    }
    const sandbox = new Sandbox();
    try {
      const [endpoint] = (await start(sandbox, KEY)).endpoints;
      await waitForHttp(sandbox, `http://${endpoint}/minio/health/cluster`);
      report({ label: `${name}: CPU ms until ready`, value: await readCpuMs(sandbox) });
      if (idleSeconds === 0) continue;
      console.error(`Settling for ${SETTLE_SECONDS} s, then idling for ${idleSeconds} s`);
      await sleep(SETTLE_SECONDS * 1000);
      const beforeMs = await readCpuMs(sandbox);
      await sleep(idleSeconds * 1000);
      report({
        label: `${name}: CPU ms per idle second`,
        value: ((await readCpuMs(sandbox)) - beforeMs) / idleSeconds,
      });
    } finally {
      await sandbox.close();
    }
  }
}

async function readCpuMs({ pids }: Sandbox): Promise<number> {
  return sumThreadMs(await readCpuSnapshot(pids));
}
