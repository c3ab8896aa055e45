/**
 * Builds both images, and runs the documented `docker run` commands and compose files on a private Docker engine.
 * The engine has a network namespace of its own for its bridges, firewall rules and published ports.
 *
 * The base image is assembled from Debian's packages and this Node binary, so that the check needs no registry.
 */
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import path from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import { requireProgram, run } from '../clients/installed.ts';
import * as tools from './tools.ts';

const CONTROL_GROUP = 'dht-docker-check';
const PASSWORD = 'change-this-password';
const IMAGE = `dht:${tools.VERSION}`;
const COMPAT_IMAGE = 'dht:minio-compat';
const MINIO_IMAGE = 'real-minio';
const DOCKER_ADVICE = /run "docker logs" and "docker restart"/;

const directory = tools.createDirectory('docker');
const body = randomBytes(3_000_000);
const environment: NodeJS.ProcessEnv = {
  HOME: directory,
  DOCKER_HOST: `unix://${directory}/docker.sock`,
  DHT_CLUSTER_SECRET: randomBytes(32).toString('hex'),
  ...{ DHT_ROOT_ACCESS_KEY: 'admin', DHT_ROOT_SECRET_KEY: PASSWORD },
  ...{ MINIO_ROOT_USER: 'admin', MINIO_ROOT_PASSWORD: PASSWORD },
};
let engine: tools.Daemon | null = null;

/** Runs a command line without quoting, in the engine's network namespace. */
async function shell(command: string): Promise<string> {
  const options = { cwd: directory, env: environment, timeout: tools.SETUP_TIMEOUT_MS };
  return (await run('nsenter', ['--net', '--target', engine?.pid ?? '', 'sh', '-ec', command], options)).trim();
}

const mc = (port: number, args: string): Promise<string> =>
  shell(`MC_HOST_dht=http://admin:${PASSWORD}@127.0.0.1:${port} ${requireProgram('mc')} ${args}`);

async function waitForPort(port: number): Promise<void> {
  try {
    await tools.retry(() => shell(`curl -sf -m 5 http://127.0.0.1:${port}/minio/health/cluster`));
  } catch (error) {
    const logs = await shell('docker ps -aq | xargs -rn 1 docker logs --tail 10 2>&1');
    throw new Error(`Port ${port} is not ready.\n${logs}`, { cause: error });
  }
}

async function putObject(port: number): Promise<void> {
  await waitForPort(port);
  await mc(port, 'mb dht/demo');
  await mc(port, 'cp file dht/demo/');
}

const checkObject = (port: number): Promise<string> => mc(port, 'cat dht/demo/file | cmp - file');
const removeContainers = (): Promise<string> => shell('docker ps -aq | xargs -r docker rm --force');

function readComposeFiles(guide: string): string[] {
  const text = fs.readFileSync(`${tools.ROOT}/docs/guides/${guide}`, 'utf8');
  return [...text.matchAll(/^```yaml\n(.*?)^```/gms)].map(([, yaml = '']) => yaml);
}

/** Returns the output of `dht status` on one line, once it contains `text`. */
function waitForAdvice(container: string, text: string): Promise<string> {
  return tools.retry(async () => {
    const status = (await shell(`docker exec ${container} dht status || true`)).replaceAll(/\s+/g, ' ');
    expect(status).toContain(text);
    return status;
  });
}

/** Without the variables, the command must fail, which shows that they are what authenticates it. */
async function checkStatus(container: string, variables: readonly string[]): Promise<void> {
  expect(await shell(`docker exec ${container} dht status`)).toContain('Healthy');
  const anonymous = shell(`docker exec ${container} env -u ${variables.join(' -u ')} dht status`);
  await expect(anonymous).rejects.toThrow(/DHT_TOKEN/);
}

/** Builds need the host's network, so the engine then leaves all network settings alone. */
async function startEngine(network: 'host' | 'private'): Promise<void> {
  await engine?.stop();
  const settings = {
    ...{ 'data-root': `${directory}/data`, 'exec-root': `${directory}/run`, pidfile: `${directory}/pid` },
    ...{ hosts: [environment['DOCKER_HOST']], 'deprecated-key-path': `${directory}/key.json` },
    'cgroup-parent': `/${CONTROL_GROUP}`,
    ...(network === 'host' && { bridge: 'none', iptables: false, 'ip-forward': false, 'ip-masq': false }),
  };
  fs.writeFileSync(`${directory}/daemon.json`, JSON.stringify(settings));
  const script = [
    'mount -t tmpfs tmpfs /run',
    // containerd creates /opt/containerd.
    `mkdir -p ${directory}/opt ${directory}/opt-work`,
    `mount -t overlay -o lowerdir=/opt,upperdir=${directory}/opt,workdir=${directory}/opt-work overlay /opt`,
    ...(network === 'private' ? ['ip link set lo up'] : []),
    `exec dockerd --config-file ${directory}/daemon.json`,
  ];
  const namespaces = network === 'private' ? ['--mount', '--net'] : ['--mount'];
  engine = new tools.Daemon(['unshare', ...namespaces, 'sh', '-ec', script.join('\n')], environment);
  await engine.waitUntilReady(() => shell('docker info'));
}

async function importBaseImage(): Promise<void> {
  const root = `${directory}/base`;
  const npm = path.resolve(await run('sh', ['-c', 'realpath "$(command -v npm)"']), '../..');
  await tools.copyDebianSystem(root);
  await run('chroot', [root, 'dpkg', '--purge', 'curl']);
  fs.copyFileSync(process.execPath, `${root}/usr/local/bin/node`);
  // Distinguishes the base image's binary from the lock file's.
  fs.appendFileSync(`${root}/usr/local/bin/node`, 'base');
  fs.cpSync(npm, `${root}/usr/local/lib/npm`, { recursive: true, dereference: true });
  fs.symlinkSync('../lib/npm/bin/npm-cli.js', `${root}/usr/local/bin/npm`);
  // The host may reach the npm registry through a proxy with its own certificate authority.
  fs.copyFileSync('/etc/ssl/certs/ca-certificates.crt', `${root}/usr/local/etc/ca.crt`);
  fs.writeFileSync(`${root}/usr/local/etc/npmrc`, 'cafile=/usr/local/etc/ca.crt\n');
  const name = /^FROM (node:[\w.-]+)/m.exec(fs.readFileSync(`${tools.ROOT}/Dockerfile`, 'utf8'))?.[1];
  await shell(`tar -C base -c . | docker import - ${name}`);
}

beforeAll(async () => {
  const packages = await tools.unpackPackages(['docker.io', 'containerd', 'runc', 'tini']);
  environment['PATH'] = `${packages}/usr/bin:${packages}/usr/sbin:${process.env['PATH']}:/usr/sbin`;
  fs.writeFileSync(`${directory}/file`, body);
  await startEngine('host');
  await importBaseImage();
  const build = `docker build --network host --build-arg NODE_DIGEST= ${tools.ROOT}`;
  await shell(`${build} -t ${IMAGE}; ${build} -t ${COMPAT_IMAGE} --target minio-compat`);
  await startEngine('private');
}, tools.SETUP_TIMEOUT_MS);

afterAll(async () => {
  await engine?.stop();
  await tools.removeControlGroup(CONTROL_GROUP);
  fs.rmSync(directory, { recursive: true, force: true });
}, tools.SETUP_TIMEOUT_MS);

test.each([IMAGE, COMPAT_IMAGE])("%s runs the lock file's Node.js", async (image) => {
  const digest = await shell(`docker run --rm --entrypoint sh ${image} -c 'sha256sum <"$(command -v node)"'`);
  expect(digest).toBe(await shell(`sha256sum <${tools.ROOT}/node_modules/.bin/node`));
});

describe('the documented commands', () => {
  afterEach(removeContainers);

  test('the image keeps its data in a volume, stops cleanly, and needs no privileges', async () => {
    const flags = '-d --name dht -p 8080:8080 -p 9080:9080 -v dht:/var/lib/dht';
    const start = `docker run ${flags} -e DHT_ROOT_ACCESS_KEY -e DHT_ROOT_SECRET_KEY`;
    await shell(`${start} ${IMAGE}`);
    await putObject(8080);
    expect(await shell('curl -sf http://127.0.0.1:9080/')).toContain('<script');
    await checkStatus('dht', ['DHT_ROOT_ACCESS_KEY', 'DHT_ROOT_SECRET_KEY']);
    await tools.retry(() => shell('docker inspect --format {{.State.Health.Status}} dht | grep -x healthy'));
    expect(await shell('docker stop dht >/dev/null; docker wait dht; docker rm dht >/dev/null')).toBe('0');

    await shell(`${start} --read-only --cap-drop ALL --memory 512m ${IMAGE}`);
    await waitForPort(8080);
    await checkObject(8080);
    await checkStatus('dht', ['DHT_ROOT_ACCESS_KEY', 'DHT_ROOT_SECRET_KEY']);
  });

  test("the minio-compat image runs MinIO's command, health check and init script", async () => {
    const flags = '-d --name minio -p 9000:9000 -p 9001:9001 -v dht-minio:/data';
    await shell(`docker run ${flags} -e MINIO_ROOT_USER -e MINIO_ROOT_PASSWORD ${COMPAT_IMAGE} server /data`);
    await putObject(9000);
    await shell('docker exec minio timeout 60 mc ready local');
    const script =
      'mc alias set s http://localhost:9000 admin $MINIO_ROOT_PASSWORD && mc anonymous set download s/demo';
    await shell(`docker exec minio sh -c '${script}'`);
    await tools.retry(() => shell('curl -sf http://127.0.0.1:9000/demo/file | cmp - file'));
    await checkStatus('minio', ['MINIO_ROOT_USER', 'MINIO_ROOT_PASSWORD']);
    expect(await shell('docker stop minio >/dev/null; docker wait minio')).toBe('0');
  });

  test('compose.yaml forms a cluster that serves without one node, and advises restarting its container', async () => {
    const compose = `${requireProgram('docker-compose')} -p three -f ${tools.ROOT}/compose.yaml`;
    await shell(`${compose} up -d --no-build`);
    await putObject(8080);
    await shell(`${compose} exec -T node1 dht status --wait 120; ${compose} stop node1`);
    await checkObject(8082);
    expect(await waitForAdvice('three-node2-1', 'Restart or reconnect node1')).toMatch(DOCKER_ADVICE);
    await shell('docker restart three-node1-1; docker exec three-node2-1 dht status --wait 120');
  });
});

describe("the drop-in guide's compose file on a populated MinIO", () => {
  const [oneHost = ''] = readComposeFiles('minio-drop-in.md');
  const [threeHosts = ''] = readComposeFiles('grow-server.md');
  const compose = (args: string): Promise<string> =>
    shell(`${requireProgram('docker-compose')} -p app -f app.yaml ${args}`);
  const mcAsApplication = (args: string): Promise<string> =>
    shell(`MC_HOST_dht=http://app-key:app-secret-key@127.0.0.1:9000 ${requireProgram('mc')} ${args}`);
  let versions: unknown[];

  async function deploy(yaml: string): Promise<void> {
    fs.writeFileSync(`${directory}/app.yaml`, yaml);
    await compose('up -d --remove-orphans');
    await waitForPort(9000);
  }

  async function listVersions(): Promise<unknown[]> {
    const lines = (await mcAsApplication('ls --json --recursive --versions dht/demo')).split('\n');
    return lines.map((line) => {
      const { key, versionId, size, etag, lastModified, isDeleteMarker } = JSON.parse(line) as Record<string, unknown>;
      return { key, versionId, size, etag, lastModified, isDeleteMarker };
    });
  }

  async function checkObjects(): Promise<void> {
    expect(await listVersions()).toEqual(versions);
    await mcAsApplication('cat dht/demo/file | cmp - file');
    await mcAsApplication('cat dht/demo/multipart | cmp - large');
    expect(await mcAsApplication('cat dht/demo/notes/small')).toBe('second');
  }

  beforeAll(async () => {
    // The base supplies the mc of the health check.
    const dockerfile = `FROM ${COMPAT_IMAGE}\nCOPY minio /opt/minio\nENTRYPOINT ["/opt/minio"]\n`;
    fs.mkdirSync(`${directory}/minio`);
    fs.copyFileSync(requireProgram('minio'), `${directory}/minio/minio`);
    fs.writeFileSync(`${directory}/minio/Dockerfile`, dockerfile);
    await shell(`docker build -t ${MINIO_IMAGE} minio; head -c 40000000 /dev/urandom >large`);
    await shell('echo first >first; echo second >second');
    await deploy(oneHost.replace(COMPAT_IMAGE, MINIO_IMAGE));
    await compose('exec -T minio test -f /data/.minio.sys/format.json');
    await putObject(9000);
    for (const command of [
      'version enable dht/demo',
      'cp large dht/demo/multipart',
      'cp first dht/demo/notes/small',
      'cp second dht/demo/notes/small',
      'cp first dht/demo/deleted',
      'rm dht/demo/deleted',
      'mb dht/uploads',
      'admin user add dht app app-password',
      'admin policy attach dht readwrite --user app',
      'admin user svcacct add dht app --access-key app-key --secret-key app-secret-key',
    ])
      await mc(9000, command);
    versions = await listVersions();
    expect(versions).toHaveLength(6);
  }, tools.SETUP_TIMEOUT_MS);
  afterAll(removeContainers);

  test('serves the same objects to the same application key once only the image changes', async () => {
    await deploy(oneHost);
    expect(await compose('logs minio')).toContain("Converted MinIO's volume");
    await checkObjects();
    await mcAsApplication('cp file dht/uploads/');
    await compose('exec -T minio dht status --wait 120');
  });

  test('keeps them when it grows to three hosts', async () => {
    await deploy(threeHosts);
    await waitForAdvice('app-minio3-1', 'dht topology code 3+3');
    await compose('exec -T minio3 dht status --wait 180');
    await checkObjects();
    await mcAsApplication('cat dht/uploads/file | cmp - file');
  });
});

describe("the migration guide's four hosts", () => {
  const dht = (args: string): Promise<string> => shell(`docker exec hosts-dht1-1 dht ${args}`);
  afterAll(removeContainers);

  test('form a cluster', async () => {
    fs.writeFileSync(`${directory}/hosts.yaml`, readComposeFiles('migrate.md')[0] ?? '');
    fs.writeFileSync(`${directory}/ports.yaml`, 'services: { dht1: { ports: ["9000:9000"] } }');
    await shell(`${requireProgram('docker-compose')} -p hosts -f hosts.yaml -f ports.yaml up -d`);
    await putObject(9000);
    expect(await dht('status --wait 120')).toContain('/data2');
  });

  test('replace a failed drive by following the advice', async () => {
    const volume = await shell('docker volume inspect --format {{.Mountpoint}} hosts_dht3-2');
    await shell(`mkdir lost; find ${volume} -mindepth 1 -maxdepth 1 -exec mv -t lost {} +`);
    const advice = await waitForAdvice('hosts-dht1-1', 'To replace a failed drive');
    expect(advice).toMatch(/"dht drive offline dht3:\/data2".*"docker restart".*"dht drive replace dht3:\/data2"/s);
    await dht('drive offline dht3:/data2');
    // As after a mount on the host, the container keeps the old directory until it is restarted.
    await shell(`mv ${volume} ${volume}.old; mkdir ${volume}; docker restart hosts-dht3-1`);
    await tools.retry(() => dht('drive replace dht3:/data2'));
    await dht('status --wait 180');
    expect(await shell(`find ${volume} -type f -size +500k`)).not.toBe('');
  });

  test('serve without one host, and advise restarting its container', async () => {
    await shell('docker kill hosts-dht4-1');
    await checkObject(9000);
    expect(await waitForAdvice('hosts-dht1-1', 'Restart or reconnect dht4')).toMatch(DOCKER_ADVICE);
  });
});
