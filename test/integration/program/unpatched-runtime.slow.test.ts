/** Every command that listens on a port warns about an unpatched Node.js. */
import { expect, test } from '@jest/globals';
import { ANY_PORTS, directory, Program, useTestDirectory, waitUntil } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';

useTestDirectory();

const WARNING = /Node\.js \S+ \(.*?\) may lack security fixes/g;

function start(args: readonly string[], version: string, environment: Record<string, string> = {}): Program {
  return new Program(args, {
    ...environment,
    HOME: directory,
    NODE_OPTIONS: `--import=data:text/javascript,Object.defineProperty(process.versions,'node',{value:'${version}'})`,
  });
}

/** Stops the program once it has printed the text, and returns the number of its warnings. */
async function countWarnings(program: Program, text: string): Promise<number> {
  await waitUntil(
    () => (program.stdout + program.stderr).includes(text),
    () => program.stderr,
  ).finally(() => program.process.kill('SIGTERM'));
  await program.exit;
  return program.stderr.match(WARNING)?.length ?? 0;
}

test.each([
  ['26.10.0', 1],
  ['26.999.0', 0],
])('dht node starts on Node.js %s with %d warnings', async (version, count) => {
  expect(await countWarnings(start(['node', ...ANY_PORTS], version), '"Ready"')).toBe(count);
});

test('dht server warns once for all its drives', async () => {
  const args = ['server', '--address', `127.0.0.1:${await reservePortRange(2)}`, 'd{1...2}'];
  const program = start(args, '24.7.0', { MINIO_ROOT_USER: 'admin', MINIO_ROOT_PASSWORD: 'example-password' });
  expect(await countWarnings(program, '"Ready"')).toBe(1);
});

test('dht dev warns on the terminal, because its nodes log to files', async () => {
  const port = await reservePortRange(4);
  const ports = ['port', 'http-port', 'admin-port', 'console-port'].map((flag, index) => `--${flag}=${port + index}`);
  expect(await countWarnings(start(['dev', '--nodes=1', ...ports], '25.9.0'), 'Ctrl-C')).toBe(1);
});
