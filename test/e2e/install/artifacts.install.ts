/** Builds the release files for this platform, installs them outside the checkout, and runs them on a bare PATH. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { listLockedRuntimes } from '../../../scripts/locked-packages.ts';
import { isPatchedRuntime } from '../../../src/platform/runtime/program/patched-runtime.ts';
import { waitUntil } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { run } from '../clients/installed.ts';

const ROOT = path.resolve(import.meta.dirname, '../../..');
const PLATFORM = `${process.platform}-${process.arch}`;
const { version } = JSON.parse(fs.readFileSync(`${ROOT}/package.json`, 'utf8')) as { version: string };
const NPM_PACKAGE = `dht-${version}.tgz`;
const ARCHIVE_NAME = `dht-${version}-${PLATFORM}`;
/** Large enough for erasure coding and for the hashing threads. */
const OBJECT_BYTES = 6 * 2 ** 20;

const directory = fs.realpathSync(fs.mkdtempSync(path.join(tmpdir(), 'dht-install-')));

beforeAll(() =>
  run(process.execPath, ['scripts/package.ts', '--platform', PLATFORM, '--output', directory], { cwd: ROOT }),
);
afterAll(() => fs.rmSync(directory, { recursive: true, force: true }));

/** Each installs `PREFIX/bin/dht`, and returns the directory of the program. */
const INSTALLERS = {
  archive: async (prefix: string): Promise<string> => {
    await run('tar', ['-xzf', `${directory}/${ARCHIVE_NAME}.tar.gz`], { cwd: prefix });
    fs.symlinkSync(`../${ARCHIVE_NAME}/bin/dht`, `${prefix}/bin/dht`);
    return `${prefix}/${ARCHIVE_NAME}`;
  },
  npm: async (prefix: string): Promise<string> => {
    const flags = ['--global', '--prefix', prefix, '--ignore-scripts'];
    await run('npm', ['install', ...flags, `./${NPM_PACKAGE}`], { cwd: directory });
    return `${prefix}/lib/node_modules/dht`;
  },
};

test('the checksums match', async () => {
  const [program = '', ...flags] = process.platform === 'darwin' ? ['shasum', '-a', '256'] : ['sha256sum'];
  const output = await run(program, [...flags, '-c', 'SHA256SUMS'], { cwd: directory, env: { PATH: '/usr/bin' } });
  expect(output).toBe(`${NPM_PACKAGE}: OK\n${ARCHIVE_NAME}.tar.gz: OK\n`);
});

test('a platform without a patched runtime gets no archive', async () => {
  for (const { platform } of listLockedRuntimes(ROOT).filter((runtime) => !isPatchedRuntime(runtime.version))) {
    const args = ['scripts/package.ts', '--platform', platform, '--output', `${directory}/unpatched`];
    await expect(run(process.execPath, args, { cwd: ROOT })).rejects.toThrow('Unsupported platform');
  }
});

test('the npm package contains only the program, the systemd unit and the monitoring files', async () => {
  const files = (await run('tar', ['-tzf', NPM_PACKAGE], { cwd: directory })).trim().split('\n');
  // scripts/prepare.js explains the bundled dependency.
  expect(files.filter((file) => !/^package\/(dist\/.*\.js$|node_modules\/p-map\/)/.test(file)).sort()).toEqual(
    [
      ...['LICENSE', 'README.md', 'bin/dht', 'bin/dht.js'],
      ...['dist/app-licenses.txt', 'dist/console-licenses.txt', 'dist/console.html', 'dist/revision.txt'],
      ...['package.json', 'packaging/systemd/dht.env', 'packaging/systemd/dht.service'],
      ...['packaging/monitoring/prometheus.yml', 'packaging/monitoring/rules.yaml'],
      ...fs.readdirSync(`${ROOT}/charts/dht/files/dashboards`).map((name) => `packaging/monitoring/dashboards/${name}`),
    ]
      .map((file) => `package/${file}`)
      .sort(),
  );
});

describe.each(['archive', 'npm'] as const)('installed from the %s file', (kind) => {
  const cwd = path.join(directory, kind);
  const bareEnvironment = { PATH: `${cwd}/bin`, HOME: cwd };
  let root: string;

  beforeAll(async () => {
    for (const name of ['bin', 'a', 'b', 'c']) fs.mkdirSync(`${cwd}/${name}`, { recursive: true });
    root = await INSTALLERS[kind](cwd);
  });

  test('three drives store a coded object, serve the console, and stop on a signal', async () => {
    const port = await reservePortRange(6);
    const url = `http://localhost:${port + 3}`;
    const ports = Object.entries({ port, 'http-port': port + 3, 'admin-port': port + 4, 'console-port': port + 5 });
    const flags = [...ports.map(([flag, value]) => `--${flag}=${value}`), '--hash-threads=1', '--anonymous'];
    const dht = (...args: string[]): Promise<string> =>
      run('dht', args, { cwd, env: { ...bareEnvironment, DHT_URL: url } });
    const host = spawn('dht', ['node', ...flags, '--data-dir=a,b,c', '--code=2+1'], { cwd, env: bareEnvironment });
    const exit = once(host, 'exit');
    let log = '';
    host.stderr.on('data', (chunk: Buffer) => (log += chunk.toString()));
    try {
      await waitUntil(
        () => log.split('"message":"Ready"').length > 3,
        () => log,
      );
      const body = randomBytes(OBJECT_BYTES);
      fs.writeFileSync(`${cwd}/original`, body);
      await dht('bucket', 'add', 'demo');
      await dht('put', 'original', '--name', 'demo/object');
      expect(Buffer.from(await (await fetch(`${url}/demo/object`)).arrayBuffer()).equals(body)).toBe(true);
      const page = await (await fetch(`http://localhost:${port + 5}/`)).text();
      expect(page).toContain('<script');
      const revision = (await run('git', ['rev-parse', 'HEAD'], { cwd: ROOT })).trim();
      const metrics = await (await fetch(`http://localhost:${port + 4}/metrics`)).text();
      expect(/^dht_build_info\{.*revision="(\w*)"/m.exec(metrics)?.[1]).toBe(revision);
    } finally {
      host.kill('SIGTERM');
    }
    expect(await exit).toEqual([0, null]);
    expect(log).not.toContain('Unpatched');
    // Without its worker threads or its WebAssembly kernel, a node warns and uses slower code.
    expect(log.split('\n').filter((line) => /worker|thread|WebAssembly|Internal error/i.test(line))).toEqual([]);
  });

  test('the native modules and the lazily imported packages load', async () => {
    const [node = ''] = fs.globSync(`${root}/node_modules/node-*/bin/node`);
    const script = `
      const { dependencies } = require('./package.json');
      // That package has no root module.
      const names = Object.keys(dependencies).map((name) => name.replace('@noble/hashes', '$&/blake3.js'));
      Promise.all(names.map((name) => import(name)))
        .then(() => console.log(typeof require('@node-rs/crc32').crc32));`;
    expect(await run(node, ['--input-type=commonjs', '-e', script], { cwd: root, env: bareEnvironment })).toBe(
      'function\n',
    );
  });

  if (kind === 'archive')
    test('it includes the licenses, the completions, the monitoring files and a valid systemd unit', async () => {
      const licenses = fs.readFileSync(`${root}/THIRD-PARTY-LICENSES.txt`, 'utf8');
      for (const text of ['Copyright Node.js contributors', '= router ', '= preact ']) expect(licenses).toContain(text);
      expect(fs.readdirSync(`${root}/packaging/completions`).sort()).toEqual(['_dht', 'dht.bash', 'dht.fish']);
      for (const file of ['prometheus.yml', 'rules.yaml', 'dashboards/dht-overview.json'])
        expect(fs.existsSync(`${root}/packaging/monitoring/${file}`)).toBe(true);
      if (process.platform !== 'linux') return;
      const unit = fs.readFileSync(`${root}/packaging/systemd/dht.service`, 'utf8');
      fs.writeFileSync(`${cwd}/dht.service`, unit.replace('ExecStart=dht', `ExecStart=${cwd}/bin/dht`));
      // An unknown key is only a warning.
      expect(await run('sh', ['-c', 'systemd-analyze verify ./dht.service 2>&1'], { cwd })).not.toContain(
        'dht.service',
      );
    });
});
