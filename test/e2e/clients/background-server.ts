import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout } from 'node:timers/promises';

const START_TIMEOUT_MS = 60_000;

/**
 * Starts a third-party server and waits until `readyUrl` responds with a status below 500.
 *
 * @returns A function that stops the server.
 * @throws Error with the server's output if it exits or does not become ready.
 */
export async function startServer(
  file: string,
  args: readonly string[],
  env: Readonly<Record<string, string>>,
  readyUrl: string,
): Promise<() => Promise<void>> {
  const child = spawn(file, args, { env, stdio: ['ignore', 'pipe', 'pipe'] });
  const closed = once(child, 'close');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (bytes: Buffer) => (output += bytes.toString()));
  const stop = async (): Promise<void> => {
    child.kill('SIGTERM');
    await closed;
  };
  const deadline = Date.now() + START_TIMEOUT_MS;
  while (child.exitCode === null && Date.now() < deadline) {
    const response = await fetch(readyUrl).catch(() => null);
    if (response !== null && response.status < 500) return stop;
    await setTimeout(100);
  }
  await stop();
  throw new Error(`${file} did not start:\n${output}`);
}
