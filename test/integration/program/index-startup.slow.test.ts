/** What probes and operators see of an index build, and of a memory limit that is too small. */
import { rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { expect, jest, test } from '@jest/globals';
import { KEEP_DRIVE_ADVICE } from '../../../src/common/domain/drives/drive-confirmation.ts';
import { scaled } from '../../support/long-run.ts';
import { directory, Program, useTestDirectory, waitUntil } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';

useTestDirectory();

const MAIN = path.resolve(import.meta.dirname, '../../support/index-build-main.ts');

jest.setTimeout(120_000);

interface Server {
  readonly program: Program;
  readonly url: string;
  readonly adminUrl: string;
}

/** The memory limit is reported as 200 MiB. */
async function start(command: string): Promise<Server> {
  const port = await reservePortRange(4);
  const flags =
    command === 'node' ? ['--port=0', `--http-port=${port}`, '--anonymous'] : [`--address=127.0.0.1:${port}`];
  const environment = {
    HOME: directory,
    DHT_ADMIN_PORT: String(port + 3),
    NODE_OPTIONS: '--import=data:text/javascript,process.constrainedMemory=()=>200*2**20',
    ...(command !== 'node' && { MINIO_ROOT_USER: 'admin', MINIO_ROOT_PASSWORD: 'example-password' }),
  };
  const program = new Program([...command.split(' '), ...flags], environment, null, MAIN);
  return { program, url: `http://127.0.0.1:${port}`, adminUrl: `http://127.0.0.1:${port + 3}` };
}

async function waitForReadiness({ program, adminUrl }: Server, pattern: RegExp): Promise<void> {
  const read = async (): Promise<string> => {
    const response = await fetch(`${adminUrl}/readyz`);
    return `${response.status} ${await response.text()}`;
  };
  await waitUntil(
    async () => pattern.test(await read().catch(String)),
    () => program.stderr,
  );
}

const COMMANDS: [command: string, drives: number, mib: number][] = [
  ['node', 1, 272],
  ['server drive{1...2}', 2, 576],
  ['server drive', 1, 272],
];

test.each(COMMANDS.slice(0, scaled(2, 3)))(
  'dht %s is live but not ready during a build, and warns once about memory',
  async (command, drives, neededMib) => {
    writeFileSync(`${directory}/building`, '');
    const server = await start(command);
    const { program, url, adminUrl } = server;
    await waitForReadiness(server, new RegExp(`^503(.*building the index){${drives}}`, 's'));
    for (const probe of [`${adminUrl}/startupz`, `${adminUrl}/livez`, `${url}/minio/health/live`])
      expect([probe, (await fetch(probe)).status]).toEqual([probe, 200]);
    expect((await fetch(`${url}/minio/health/ready`)).status).toBe(503);
    rmSync(`${directory}/building`);
    await waitForReadiness(server, /^200/);
    expect(program.stderr.match(/200 MiB are available.*/g)).toEqual([expect.stringContaining(`${neededMib} MiB`)]);
  },
);

test('a node without room for the build exits, and says how much it needs', async () => {
  writeFileSync(`${directory}/full`, '');
  const { program } = await start('node');
  expect(await program.exit).toBe(1);
  expect(await program.waitForLog('Node failed to start')).toMatchObject({
    code: 'DHT_ERR_DISK_FULL',
    detail: expect.stringContaining('needs 123 MiB'),
    advice: expect.stringMatching(/^Expand the volume/),
  });
});

test('a drive without room is reported as one to keep, and starts once it has room', async () => {
  writeFileSync(`${directory}/full`, 'drive2');
  const server = await start('server drive{1...2}');
  await waitForReadiness(server, new RegExp(`needs 123 MiB. ${KEEP_DRIVE_ADVICE}`));
  rmSync(`${directory}/full`);
  await waitForReadiness(server, /2 of 2 drives are serving/);
});
