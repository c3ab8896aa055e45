/** Follows docs/guides/install.md on a minimal Debian system that runs systemd as PID 1, in a container. */
import * as fs from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { run } from '../clients/installed.ts';
import * as tools from './tools.ts';

const CONTROL_GROUP = 'dht-systemd-check';
const SECRET_KEY = 'example-secret-key';
const directory = tools.createDirectory('systemd');
let machine: tools.Daemon | null = null;
let archive = '';

/** Runs a script as root in the container. Rejects if any of its commands fails. */
async function shell(script: string): Promise<string> {
  const init = (await run('pgrep', ['--parent', machine?.pid ?? '', '--exact', 'systemd'])).trim();
  const variables = ['PATH=/usr/local/bin:/usr/sbin:/usr/bin', 'HOME=/root', `DHT_TOKEN=root:${SECRET_KEY}`];
  const enter = ['--target', init, '--mount', '--uts', '--ipc', '--net', '--pid', '--root', '--wd'];
  return (
    await run('nsenter', [...enter, 'env', '-i', ...variables, 'bash', '--norc', '-euo', 'pipefail', '-c', script])
  ).trim();
}

const showUnit = (property: string): Promise<string> => shell(`systemctl show dht --value --property ${property}`);
const checkObject = (url: string): Promise<string> => shell(`DHT_URL=${url} dht get demo/file -o - | cmp - /root/file`);
const putObject = (url: string): Promise<string> =>
  shell(`export DHT_URL=${url}; dht bucket add demo; dht put /root/file --name demo/file`);

/** systemd-nspawn takes over the control group that it is started in, so it gets one of its own. */
async function boot(): Promise<void> {
  const nspawn = `${await tools.unpackPackages(['systemd-container'])}/usr/bin/systemd-nspawn`;
  const isUnified = fs.existsSync('/sys/fs/cgroup/cgroup.controllers');
  const hierarchies = isUnified ? ['/sys/fs/cgroup'] : fs.globSync('/sys/fs/cgroup/{systemd,unified}');
  const script = [
    ...hierarchies
      .map((hierarchy) => `${hierarchy}/${CONTROL_GROUP}`)
      .map((group) => `mkdir -p ${group}; echo $$ >${group}/cgroup.procs`),
    'mount -t tmpfs tmpfs /run',
    `exec ${nspawn} --directory=${directory}/machine --bind-ro=${directory}/release:/release --boot --keep-unit ` +
      '--register=no --private-network --link-journal=no --resolv-conf=off --console=passive --hostname=storage1',
  ];
  machine = new tools.Daemon(['unshare', '--mount', 'sh', '-ec', script.join('\n')], {
    SYSTEMD_NSPAWN_UNIFIED_HIERARCHY: String(Number(isUnified)),
  });
  await machine.waitUntilReady(() => shell('systemctl is-active multi-user.target'));
}

beforeAll(async () => {
  archive = await tools.buildArchive(`linux-${process.arch}`, `${directory}/release`);
  await tools.copyDebianSystem(`${directory}/machine`);
  fs.writeFileSync(`${directory}/machine/etc/hosts`, '127.0.0.1 localhost\n127.0.1.1 storage1\n');
  await boot();
  await shell(`
    cd /release; sha256sum -c --ignore-missing SHA256SUMS
    tar -xzf ${archive}.tar.gz -C /opt
    ln -sf /opt/${archive}/bin/dht /usr/local/bin/dht
    cd /opt/${archive}/packaging/systemd
    useradd --system --user-group --home-dir /var/lib/dht --shell /usr/sbin/nologin dht
    install -m 644 dht.service /etc/systemd/system/
    head -c 3000000 /dev/urandom >/root/file`);
}, tools.SETUP_TIMEOUT_MS);

afterAll(async () => {
  await machine?.stop();
  await tools.removeControlGroup(CONTROL_GROUP);
  fs.rmSync(directory, { recursive: true, force: true });
}, tools.SETUP_TIMEOUT_MS);

test('the settings file of the archive does not start without a secret key, and is not retried', async () => {
  await shell(`install -D -m 600 /opt/${archive}/packaging/systemd/dht.env /etc/dht/dht.env`);
  await expect(shell('systemctl start dht')).rejects.toThrow();
  expect([await showUnit('ExecMainStatus'), await showUnit('ActiveState')]).toEqual(['2', 'failed']);
});

describe('one node', () => {
  const url = 'http://localhost:8080';

  test('serves requests as soon as it has started', async () => {
    await shell(`printf 'DHT_ROOT_ACCESS_KEY=root\nDHT_ROOT_SECRET_KEY=${SECRET_KEY}\n' >/etc/dht/dht.env`);
    await shell('systemctl enable --now dht');
    await putObject(url);
    await checkObject(url);
  });

  test('is restarted after a crash', async () => {
    await shell('systemctl kill --signal KILL dht');
    await tools.retry(() => checkObject(url));
    expect(await showUnit('NRestarts')).toBe('1');
  });

  test('runs the new archive after an upgrade', async () => {
    await shell(`
      mkdir /opt/next; tar -xzf /release/${archive}.tar.gz -C /opt/next --strip-components 1
      ln -sf /opt/next/bin/dht /usr/local/bin/dht
      systemctl restart dht
      rm -r /opt/${archive}`);
    expect(await shell(`readlink /proc/${await showUnit('MainPID')}/exe`)).toMatch(/^\/opt\/next\//);
    await checkObject(url);
  });

  test('starts at boot', async () => {
    await machine?.stop();
    await boot();
    await checkObject(url);
  });

  test('stops cleanly', async () => {
    await shell('systemctl stop dht');
    expect(await showUnit('Result')).toBe('success');
  });
});

describe('dht server on four drives', () => {
  const url = 'http://localhost:9000';
  const dht = (args: string): Promise<string> => shell(`DHT_URL=${url} dht ${args}`);
  const mount = (drive: string): Promise<string> =>
    shell(`mkdir -p ${drive}; mount -t tmpfs -o size=600m,mode=755 drive ${drive}; chown dht: ${drive}`);

  test('serves requests as soon as it has started', async () => {
    for (const number of [1, 2, 3, 4]) await mount(`/mnt/d${number}`);
    const settings = { MINIO_VOLUMES: '/mnt/d{1...4}', MINIO_ROOT_USER: 'root', MINIO_ROOT_PASSWORD: SECRET_KEY };
    const edits = Object.entries(settings).map(([name, value]) => `s,^${name}=.*,${name}=${value},`);
    await shell(`sed '${edits.join(';')}' /opt/next/packaging/systemd/dht.env >/etc/dht/dht.env; systemctl start dht`);
    await putObject(url);
    await checkObject(url);
  });

  test('a drive is taken out of service, unmounted and replaced without a restart', async () => {
    const pid = await showUnit('MainPID');
    const [drive] = /\S+:\/mnt\/d2/.exec(await dht('status --wait 120')) ?? [];
    expect(drive).toBeDefined();
    await dht(`drive offline ${drive}`);
    await shell('umount /mnt/d2');
    await checkObject(url);
    await mount('/mnt/d2');
    await dht(`drive replace ${drive}`);
    await dht('status --wait 120');
    expect(await shell('find /mnt/d2 -type f -size +1M')).not.toBe('');
    expect(await showUnit('MainPID')).toBe(pid);
  });

  test('stops cleanly, and has logged no secret', async () => {
    await shell('systemctl stop dht');
    expect(await showUnit('Result')).toBe('success');
    const log = await shell('journalctl --unit dht --output cat');
    expect(log).toContain('Ready');
    expect(log).not.toContain(SECRET_KEY);
  });
});
