/** The chart sets no CPU limit, so its default pod sees every core of a large machine. */
import { hash } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { readPeakRssMiB } from '../../support/process-memory.ts';
import { useTestDirectory } from '../../support/program.ts';
import { generateData } from '../../support/sealed-uploads.ts';
import { NODE_KEY, startSecuredNode } from '../../support/secured-node.ts';

const LIMIT_MIB = 1024;
/** The index cache may take this much of the limit, and is empty here. */
const CACHE_MIB = 256;
const LARGE_MACHINE = `
  process.getBuiltinModule('node:os').availableParallelism = () => 64;
  process.getBuiltinModule('node:module').syncBuiltinESMExports();
  process.constrainedMemory = () => ${LIMIT_MIB} * 2 ** 20;`;

useTestDirectory();

const countByteThreads = (pid: number): number =>
  globSync(`/proc/${pid}/task/*/comm`).filter((file) => readFileSync(file, 'utf8') === 'bytes\n').length;

test('the default pod on 64 cores starts four threads, and stays within its memory under 64 clients', async () => {
  const NODE_OPTIONS = `--import=data:text/javascript,${encodeURIComponent(LARGE_MACHINE).replaceAll("'", '%27')}`;
  const { program, ports } = await startSecuredNode([], { NODE_OPTIONS });
  const pid = program.process.pid ?? 0;
  const headers = { authorization: `Bearer ${NODE_KEY.id}:${NODE_KEY.secret}` };
  const data = generateData(5_000_000);
  const roundTrip = async (client: number): Promise<boolean> => {
    const url = `http://localhost:${ports.gateway}/v1/objects/files/${client}`;
    const body = new Uint8Array(data.subarray(1000 * client));
    await (await fetch(url, { method: 'PUT', headers, body })).arrayBuffer();
    return hash('sha1', await (await fetch(url, { headers })).bytes()) === hash('sha1', body);
  };
  expect(await Promise.all(Array.from({ length: 64 }, (_, client) => roundTrip(client)))).not.toContain(false);
  expect(countByteThreads(pid)).toBe(4);
  expect(await readPeakRssMiB(pid)).toBeLessThan(LIMIT_MIB - CACHE_MIB);
});
