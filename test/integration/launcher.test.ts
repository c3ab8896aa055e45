/** Tests that `bin/dht.js` configures the runtime and reports missing prerequisites without a stack trace. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import * as os from 'node:os';
import * as path from 'node:path';

const ROOT = path.resolve(import.meta.dirname, '../..');
let directory: string;

beforeEach(() => {
  directory = fs.mkdtempSync(path.join(os.tmpdir(), 'dht-'));
  fs.writeFileSync(path.join(directory, 'package.json'), '{"type":"module"}');
  fs.mkdirSync(path.join(directory, 'bin'));
  fs.copyFileSync(path.join(ROOT, 'bin/dht.js'), path.join(directory, 'bin/dht.js'));
});
afterEach(() => {
  fs.rmSync(directory, { recursive: true });
});

function runStatus(...flags: readonly string[]): ReturnType<typeof run> {
  return run('status', flags);
}

function run(
  command: string,
  flags: readonly string[] = [],
  environment: Readonly<Record<string, string>> = {},
): {
  readonly pid: number;
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
} {
  return spawnSync(process.execPath, [...flags, path.join(directory, 'bin/dht.js'), command], {
    encoding: 'utf8',
    env: { ...process.env, ...environment },
  });
}

function writeFakeBuild(): void {
  fs.mkdirSync(path.join(directory, 'dist/app'), { recursive: true });
  fs.writeFileSync(
    path.join(directory, 'dist/app/main.js'),
    'console.log(process.argv[2], process.env.UV_THREADPOOL_SIZE, process.pid, ...process.execArgv);',
  );
}

test('reports a missing build', () => {
  expect(runStatus()).toMatchObject({
    status: 1,
    stdout: '',
    stderr: 'dht: not built yet. Run "npm run build" or "npm start" first\n',
  });
});

test('reports an unsupported Node version and suggests npx', () => {
  writeFakeBuild();
  const { status, stdout, stderr } = runStatus(
    '--import',
    'data:text/javascript,Object.defineProperty(process,"versions",{value:{node:"20.20.2"}})',
  );
  expect([status, stdout]).toEqual([1, '']);
  expect(stderr).toMatch(/^dht: Node 24 or later is required \(found 20\.20\.2\)\. .*npx dht.*\n$/);
});

test('runs CLI commands without re-executing', () => {
  writeFakeBuild();
  const { pid, ...result } = runStatus();
  expect(result).toMatchObject({ status: 0, stdout: `status 16 ${pid}\n`, stderr: '' });
});

test('`dht node` re-executes under the same PID with a small V8 semi-space, unless the user has set the size', () => {
  writeFakeBuild();
  const { pid, ...result } = run('node', ['--no-warnings']);
  expect(result).toMatchObject({
    status: 0,
    stdout: expect.stringMatching(`^node 16 ${pid} --no-warnings --max-semi-space-size=8 .*\n$`),
    stderr: '',
  });
  const overridden = run('node', [], { NODE_OPTIONS: '--max-semi-space-size=32' });
  expect(overridden.stdout).toBe(`node 16 ${overridden.pid}\n`);
});
