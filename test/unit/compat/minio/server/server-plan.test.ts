import { describe, expect, test } from '@jest/globals';
import { parseSettings } from '../../../../../src/config/parse-settings.ts';
import type { NodeSettings } from '../../../../../src/config/settings.ts';
import { formatServerHelp, parseServerArguments } from '../../../../../src/compat/minio/server/server-arguments.ts';
import type { LocateHost } from '../../../../../src/compat/minio/server/server-drives.ts';
import type { ServerFiles } from '../../../../../src/compat/minio/server/server-files.ts';
import type { ServerHost } from '../../../../../src/compat/minio/server/server-hosts.ts';
import { planServer, type ServerPlan } from '../../../../../src/compat/minio/server/server-plan.ts';
import {
  CERTIFICATE,
  DOMAIN_CERTIFICATE,
  ISSUED_CERTIFICATE,
  RENEWED_CERTIFICATE,
} from '../../../../support/gateway-certificate.ts';
import { useTestDirectory } from '../../../../support/program.ts';

useTestDirectory();

/** File contents by path. A path that ends with a slash is an empty directory. */
type Tree = Readonly<Record<string, string>>;
type Variables = Readonly<Record<string, string>>;

const ROOT = { MINIO_ROOT_USER: 'minio', MINIO_ROOT_PASSWORD: 'miniosecret' };
const NO_ROOT = { MINIO_ROOT_USER: '', MINIO_ROOT_PASSWORD: '' };
const USED_VOLUME = { '/data/.dht/localhost_7400/node.json': '' };

function createFiles(tree: Tree): ServerFiles {
  const listBelow = (directory: string): string[] =>
    Object.keys(tree).flatMap((path) => (path.startsWith(`${directory}/`) ? [path.slice(directory.length + 1)] : []));
  return {
    list: (directory) =>
      directory.endsWith('/unreadable')
        ? Promise.reject(new Error('EACCES'))
        : Promise.resolve([...new Set(listBelow(directory).flatMap((path) => path.split('/')[0] || []))]),
    isDirectory: (path) => Promise.resolve(listBelow(path).length > 0),
    read: (path) =>
      path in tree ? Promise.resolve(Buffer.from(tree[path] ?? '')) : Promise.reject(new Error('ENOENT')),
  };
}

const locateLast: LocateHost = (candidates) => Promise.resolve(candidates.at(-1) as ServerHost);

async function plan(
  commandLine: string,
  variables: Variables = {},
  tree: Tree = {},
): Promise<ServerPlan & { readonly settings: NodeSettings }> {
  const args = parseServerArguments(commandLine.split(' ').filter(Boolean));
  if (args === 'help') throw new Error('help');
  const result = await planServer(args, { HOME: '/root', ...ROOT, ...variables }, createFiles(tree), locateLast);
  const outcome = parseSettings([], result.environment, Boolean(result.drives?.hostList));
  if (outcome.kind !== 'settings') throw new Error(JSON.stringify(outcome));
  return { ...result, settings: outcome.settings };
}

test('the redirect to the console follows MINIO_BROWSER and its variables', async () => {
  const getRedirect = async (variables: Variables) => (await plan('/data', variables)).options.consoleRedirect;
  const url = { MINIO_BROWSER_REDIRECT_URL: 'https://example.com/ui' };
  expect(await getRedirect({})).toEqual({ url: null });
  expect(await getRedirect(url)).toEqual({ url: 'https://example.com/ui/' });
  for (const name of ['MINIO_BROWSER', 'MINIO_BROWSER_REDIRECT'])
    expect(await getRedirect({ ...url, [name]: 'off' })).toBeNull();
  await expect(getRedirect({ MINIO_BROWSER_REDIRECT_URL: 'example.com:9001' })).rejects.toThrow('REDIRECT_URL');
});

describe('the command line', () => {
  test("defaults to MinIO's ports on all interfaces, and a node name that does not depend on the host", async () => {
    const { settings, options, warnings } = await plan('/data', { HOSTNAME: '3f1c9a' });
    expect(settings).toMatchObject({ host: 'localhost', port: 7400, dataDir: '/data/.dht', buckets: [] });
    expect(settings).toMatchObject({ httpListen: '::', httpPort: 9000, consolePort: 9001, adminListen: null });
    expect(options).toMatchObject({ consoleListen: '::', hasPublicMetrics: false, corsOrigins: undefined });
    expect(warnings).toEqual([]);
  });

  test.each([
    ['--address :9100 --console-address :9101 /data', {}],
    ['/data --address=:9100 -console-address ":9101"', { MINIO_ADDRESS: ':1' }],
    ['', { MINIO_ADDRESS: ':9100', MINIO_CONSOLE_ADDRESS: ':9101', MINIO_VOLUMES: '/data' }],
  ])('takes the ports from "%s" and %j', async (commandLine, variables) => {
    const { settings } = await plan(commandLine, variables);
    expect(settings).toMatchObject({ httpPort: 9100, consolePort: 9101, port: 29_100, adminPort: 0 });
  });

  test('MINIO_VOLUMES overrides the drives on the command line, but never redirects --restore', async () => {
    const live = { MINIO_VOLUMES: '/live' };
    expect(await plan('/copy', live)).toMatchObject({
      settings: { dataDir: '/live/.dht' },
      warnings: [expect.stringContaining('the drives on the command line have no effect')],
    });
    await expect(plan('--restore trial /copy', live)).rejects.toThrow(/MINIO_VOLUMES .* With --restore/);
    const restored = { dataDir: '/live/.dht', restore: 'trial' };
    expect((await plan('--restore trial /live', live)).settings).toMatchObject(restored);
    expect((await plan('--restore trial', live)).settings).toMatchObject(restored);
    // The image's default command names /data.
    expect((await plan('/data', { ...live, DHT_RESTORE: 'trial' })).settings).toMatchObject(restored);
  });

  test('the peer port differs from an S3 port in its own range', async () => {
    expect((await plan('/data --address :29000')).settings).toMatchObject({ httpPort: 29_000, port: 19_000 });
  });

  test('binds the console to its own interface, or by default to that of the gateway', async () => {
    expect((await plan('/data --console-address 127.0.0.1:9001')).options.consoleListen).toBe('127.0.0.1');
    expect((await plan('/data --address [::1]:9000')).options.consoleListen).toBe('::1');
    expect((await plan('/data', { MINIO_BROWSER: 'off' })).options.consoleListen).toBeNull();
  });

  test.each([
    ['', 'missing directory'],
    ['/a,b', 'comma'],
    ['/data --address 9000', 'invalid --address'],
    ['/data --address :70000', 'invalid --address'],
    ['/data --address --quiet', '--address requires a value'],
    ['/data --sftp=address=:8022', '--sftp is not supported'],
    ['/data --adress :1', 'unknown setting --adress; see dht server --help'],
    ['/data --restor a', 'did you mean --restore?'],
    ['/data --restore', '--restore requires a value'],
    ['--index-memory /data', 'invalid --index-memory "/data"'],
    ['/data --zone=', 'invalid --zone'],
    ['--audit-reads false /data', 'write --audit-reads=false'],
    ['--data-dir /data', 'list the drives as arguments'],
    ['/data --quiet --log-level debug', 'either --quiet or --log-level'],
    ['http://minio{1...4}/data --join a:1', '--join cannot be combined with drive URLs'],
    ['http://minio{1...4}/data --insecure-transport', 'cannot be combined with drive URLs'],
  ])('rejects "%s"', async (commandLine, message) => {
    await expect(plan(commandLine)).rejects.toThrow(message);
  });

  test('warns about a tuning flag, and does not take its value for a directory', async () => {
    expect((await plan('--idle-timeout 30s /data')).warnings).toEqual(['--idle-timeout has no effect']);
  });
});

describe('the flags of dht node', () => {
  test.each(['/data', '/data{1...4}', 'http://minio{1...4}/data'])('apply before and after %s', async (drives) => {
    const { settings } = await plan(`--buckets one --audit-reads ${drives} --restore=a --audit-log - --buckets two`);
    expect(settings).toMatchObject({ buckets: ['one', 'two'], auditReads: true, restore: 'a', auditLog: '-' });
    expect(settings.dataDir).toBe((await plan(drives)).settings.dataDir);
  });

  test('are in the help if they apply', () => {
    expect(formatServerHelp()).toContain('--restore ID  (DHT_RESTORE)');
    expect(formatServerHelp()).not.toContain('DHT_DATA_DIR');
  });

  test("override DHT_* variables, which override MinIO's", async () => {
    const variables = { MINIO_REGION: 'minio', MINIO_CONFIG_ENV_FILE: '/env' };
    const tree = { '/env': 'DHT_S3_REGION=variable' };
    expect((await plan('/data', variables, tree)).settings.s3Region).toBe('variable');
    expect(await plan('/data --s3-region flag', variables, tree)).toMatchObject({
      settings: { s3Region: 'flag' },
      warnings: ['--s3-region overrides MINIO_REGION'],
    });
  });

  test("move the listeners, which the default image's variables do not", async () => {
    const variables = { MINIO_ADDRESS: '127.0.0.1:9000', DHT_HTTP_LISTEN: '::', DHT_CONSOLE_PORT: '9080' };
    expect((await plan('/data', variables)).settings).toMatchObject({ httpListen: '127.0.0.1', consolePort: 9001 });
    const { settings } = await plan('/data --http-port 9100 --console-port 9101 --http-listen ::1', variables);
    expect(settings).toMatchObject({ httpListen: '::1', httpPort: 9100, consolePort: 9101, port: 29_100 });
  });

  test('replace the port of --address, as the error for a port in use advises', async () => {
    const { settings } = await plan('/data --address 127.0.0.1:9000 --http-port 9100');
    expect(settings).toMatchObject({ httpListen: '127.0.0.1', httpPort: 9100 });
  });

  test('replace the derived code and the default certificate', async () => {
    const tree = { '/certs/public.crt': '', '/certs/private.key': '' };
    const flags = '--code 3+1 -S /certs --tls-cert-file /a --tls-key-file /b';
    const { settings, drives } = await plan(`/data{1...4} ${flags}`, {}, tree);
    expect(settings).toMatchObject({ code: { dataShards: 3 }, tlsCertFile: '/a', tlsKeyFile: '/b' });
    expect(drives?.defaults).toEqual({});
  });

  test.each(['--cluster-secret', '--root-secret-key', '--webhooks'])('do not include the secret %s', async (flag) => {
    await expect(plan(`/data ${flag} hunter2`)).rejects.toThrow(/^unknown setting (?!.*hunter2)/);
  });

  test("do not include MinIO's --anonymous", async () => {
    expect((await plan('--anonymous /data')).settings.anonymous).toBe(false);
  });
});

test('an unreadable certificate directory is an error that names the remedy', async () => {
  await expect(plan('/data --certs-dir /unreadable')).rejects.toThrow(/EACCES.*Set HOME or --certs-dir/);
});

describe('several drives', () => {
  const URLS = 'http://minio{1...4}/data{1...2}';

  test('of one host run on loopback, with a default code', async () => {
    const { settings, drives, options } = await plan('/data{1...3} /unreadable');
    expect(settings).toMatchObject({ host: 'localhost', port: 7400, code: null });
    expect(settings.dataDir).toBe('/data1/.dht,/data2/.dht,/data3/.dht,/unreadable/.dht');
    expect(drives).toEqual({ defaults: { code: { dataShards: 2, parityShards: 2 } }, hostList: null });
    expect(options.parity).toBeNull();
  });

  test('of several hosts all bootstrap the cluster', async () => {
    const { settings, drives, warnings } = await plan('', {
      MINIO_VOLUMES: URLS,
      MINIO_STORAGE_CLASS_STANDARD: 'EC:3',
    });
    expect(settings).toMatchObject({ host: 'minio4', machine: 'minio4', dataDir: '/data1/.dht,/data2/.dht' });
    expect(drives?.defaults).toMatchObject({ code: { dataShards: 5, parityShards: 3 }, bootstrapExpect: 8 });
    expect(drives?.defaults.join?.[3]).toEqual({ host: 'minio2', port: 7401 });
    expect([drives?.hostList?.self.enrollment, warnings]).toEqual([{ host: 'minio4', port: 7399 }, []]);
  });

  test('of hosts with their own loopback addresses bind only those, and a free admin port', async () => {
    const { settings } = await plan('--address 127.0.0.4:9000 http://127.0.0.{1...4}/data');
    expect(settings).toMatchObject({ listen: '127.0.0.4', port: 7400, adminPort: 0 });
  });

  test('leave the code to DHT_CODE, and limit it to the erasure set', async () => {
    expect((await plan('/data{1...8}', { DHT_CODE: '4+4' })).drives?.defaults).toEqual({});
    const { drives } = await plan('/data{1...8}', { MINIO_ERASURE_SET_DRIVE_COUNT: '4' });
    expect(drives?.defaults.code).toEqual({ dataShards: 2, parityShards: 2 });
  });

  test.each<[string, Variables, object | null]>([
    ['/data', {}, null],
    ['/data{1...3}', {}, { variable: 'MINIO_STORAGE_CLASS_RRS', shards: 2 }],
    [URLS, {}, { variable: 'MINIO_STORAGE_CLASS_RRS', shards: 2 }],
    [
      URLS,
      { MINIO_STORAGE_CLASS_STANDARD: 'EC:4' },
      { variable: 'MINIO_STORAGE_CLASS_STANDARD', shards: 4, code: { dataShards: 4, parityShards: 4 } },
    ],
  ])('%s accept a reduced redundancy of EC:2 with %j, and require %j', async (commandLine, variables, parity) => {
    const { options } = await plan(commandLine, { ...variables, MINIO_STORAGE_CLASS_RRS: 'EC:2' });
    expect(options.parity).toEqual(parity);
  });

  test.each([
    ['http://a:900{0...1}/data http://b:900{0...1}/data', 'b'],
    ['http://a:900{0...3}/data', 'a-9000'],
    ['http://a/data{1...4}', 'a'],
  ])('%s put the last server on port 9000 in the failure domain %s', async (commandLine, machine) => {
    expect((await plan(commandLine)).settings.machine).toBe(machine);
  });

  test.each<[string, Variables, boolean]>([
    ['http://minio{1...2}/data{1...3}', {}, false],
    ['http://minio{1...2}/data{1...8}', {}, true],
    ['http://minio{1...2}/data{1...3}', { MINIO_STORAGE_CLASS_STANDARD: 'EC:2' }, true],
    ['http://minio{1...2}/data{1...3}', { DHT_CODE: '4+2' }, true],
    ['http://a:900{0...2}/data http://b:9000/data', {}, true],
    ['http://minio{1...2}/data', { DHT_REPLICAS: '1' }, true],
    ['http://minio{1...2}/data', { DHT_REPLICAS: '3' }, false],
    ['/data{1...8}', {}, false],
  ])('%s with %j warn of the loss of a host: %s', async (commandLine, variables, warns) => {
    const { warnings } = await plan(commandLine, variables);
    expect(warnings).toEqual(warns ? [expect.stringContaining('would not survive the loss of a host')] : []);
  });

  test('of an existing cluster get no warning about the code of a new one', async () => {
    const tree = { '/data1/.dht/minio2_7400/identity': '' };
    expect((await plan('http://minio{1...2}/data{1...8}', {}, tree)).warnings).toEqual([]);
  });

  test.each<[string, Variables, string]>([
    ['http://m{1...2}/d', {}, '1+1'],
    ['http://m{1...3}/d', {}, ''],
    ['http://m{1...4}/d{1...4}', {}, '12+4'],
    ['http://m{1...4}/d{1...4}', { MINIO_STORAGE_CLASS_STANDARD: 'EC:6' }, '10+6'],
    [URLS, { DHT_CODE: '4+4' }, ''],
  ])('%s with %j enroll with the code "%s"', async (commandLine, variables, code) => {
    const { drives } = await plan(commandLine, variables);
    expect(drives?.hostList?.configuration.split(',').slice(-2)).toEqual([code, '']);
  });

  test('of hosts with different KMS keys do not form a cluster', async () => {
    const [blue, red] = [1, 2].map((byte) => Buffer.alloc(32, byte).toString('base64'));
    const plans = await Promise.all(
      [`a:${blue}`, `a:${blue}`, `a:${red}`, `b:${blue}`, ''].map((key) => plan(URLS, { MINIO_KMS_SECRET_KEY: key })),
    );
    const configurations = plans.map(({ drives }) => drives?.hostList?.configuration);
    expect(configurations.map((each) => configurations.indexOf(each))).toEqual([0, 0, 2, 3, 4]);
    expect(configurations.join()).not.toContain(blue);
  });

  test.each<[string, Variables, Tree, string]>([
    ['https://minio{1...4}/data', {}, {}, 'there is no certificate'],
    ['http://minio{1...4}:9100/data', {}, {}, 'set --address'],
    [URLS, { DHT_INSECURE_TRANSPORT: 'true' }, {}, 'cannot be combined'],
    [URLS, { MINIO_STORAGE_CLASS_STANDARD: 'EC:5' }, {}, 'from EC:1 to EC:4'],
    [URLS, { MINIO_STORAGE_CLASS_STANDARD: '2' }, {}, 'expected EC:PARITY'],
    [URLS, { MINIO_STORAGE_CLASS_STANDARD: 'EC:2', DHT_REPLICAS: '3' }, {}, 'not both'],
    ['/data', { MINIO_STORAGE_CLASS_STANDARD: 'EC:2' }, {}, 'one drive has no parity'],
    ['/data{1...6}', { MINIO_STORAGE_CLASS_RRS: 'EC:4' }, {}, 'RRS=EC:4 cannot be honored'],
    [URLS, { MINIO_STORAGE_CLASS_RRS: 'EC:2', MINIO_STORAGE_CLASS_STANDARD: 'EC:1' }, {}, 'RRS=EC:2 cannot'],
    [URLS, { MINIO_STORAGE_CLASS_RRS: 'EC:2', DHT_CODE: '2+1' }, {}, 'RRS=EC:2 cannot'],
    [URLS, { MINIO_STORAGE_CLASS_RRS: 'EC:2', DHT_REPLICAS: '2' }, {}, 'RRS=EC:2 cannot'],
    ['/data{1...2}', { MINIO_STORAGE_CLASS_RRS: 'EC:2', DHT_REPLICAS: '3' }, {}, 'RRS=EC:2 cannot'],
  ])('%s are refused with %j and %j', async (commandLine, variables, tree, message) => {
    await expect(plan(commandLine, variables, tree)).rejects.toThrow(message);
  });
});

describe('the root key', () => {
  const tree = { '/run/secrets/user': 'from-file\n', '/keys/password': 'file secret\n' };

  test.each([
    [{ MINIO_ROOT_USER: 'a@b', MINIO_ROOT_PASSWORD: 'pä ss wd' }, 'a@b', 'pä ss wd'],
    [{ ...NO_ROOT, MINIO_ACCESS_KEY: 'old', MINIO_SECRET_KEY: '12345678' }, 'old', '12345678'],
    [{ MINIO_ACCESS_KEY: 'old', MINIO_SECRET_KEY: '12345678' }, 'minio', 'miniosecret'],
    [{ MINIO_ROOT_USER_FILE: 'user', MINIO_ROOT_PASSWORD_FILE: '/keys/password' }, 'from-file', 'file secret'],
    [
      { ...NO_ROOT, MINIO_ACCESS_KEY_FILE: 'user', MINIO_SECRET_KEY_FILE: '/keys/password' },
      'from-file',
      'file secret',
    ],
  ])('is read from %j', async (variables, id, secret) => {
    expect((await plan('/data', variables, tree)).rootKey).toEqual({ id, secret });
  });

  test.each([
    [NO_ROOT, 'no default credentials'],
    [{ MINIO_ROOT_PASSWORD: '' }, 'must be set together'],
    [{ MINIO_ROOT_PASSWORD: '1234567' }, 'at least 8 characters'],
    [{ MINIO_ROOT_USER: 'a=b' }, 'invalid MINIO_ROOT_USER'],
    [{ MINIO_ROOT_PASSWORD_FILE: 'missing' }, 'cannot read MINIO_ROOT_PASSWORD_FILE'],
    [{ DHT_ROOT_KEY_FILE: '/key' }, 'not both'],
    [{ MINIO_API_ROOT_ACCESS: 'off' }, 'cannot be disabled'],
  ])('is rejected with %j', async (variables, message) => {
    await expect(plan('/data', variables)).rejects.toThrow(message);
  });

  test('can come from MINIO_CONFIG_ENV_FILE, whose variables are checked like the others', async () => {
    const load = (text: string) => plan('/data', { MINIO_CONFIG_ENV_FILE: '/env' }, { '/env': text });
    expect((await load('export MINIO_ROOT_USER="admin"\n')).rootKey?.id).toBe('admin');
    await expect(load('MINIO_WORM=on')).rejects.toThrow('MINIO_WORM');
    await expect(load('# comment\r\n\nhunter2')).rejects.toThrow(/^invalid line 3 in \w+: expected NAME=VALUE$/);
  });

  test.each([
    ['password#2024', 'password#2024'],
    ['"pass\\nword=" \r', 'pass\\nword='],
    ["'it's a secret'", "it's a secret"],
    ['`password`', '`password`'],
  ])('is taken literally from %s in MINIO_CONFIG_ENV_FILE', async (value, secret) => {
    const files = { '/env': `MINIO_ROOT_PASSWORD=${value}\n` };
    expect((await plan('/data', { MINIO_CONFIG_ENV_FILE: '/env' }, files)).rootKey?.secret).toBe(secret);
  });
});

const parseVariables = (text: string): Variables =>
  Object.fromEntries(text.split(' ').map((pair) => `MINIO_${pair}`.split('=') as [string, string]));

describe('other variables', () => {
  test('are translated', async () => {
    const { settings, options, warnings } = await plan('/data', {
      MINIO_DOMAIN: 'minio,s3.example.org',
      MINIO_REGION: 'auto',
      MINIO_SERVER_URL: 'https://s3.example.org',
      MINIO_PROMETHEUS_AUTH_TYPE: 'public',
      MINIO_API_CORS_ALLOW_ORIGIN: 'https://a.example, https://*.b.example',
      MINIO_UPDATE: 'off',
      DHT_AUDIT_LOG: '-',
    });
    expect(settings).toMatchObject({
      s3Domain: ['minio', 's3.example.org'],
      s3Region: 'auto',
      publicUrl: 'https://s3.example.org',
    });
    expect(settings.auditLog).toBe('-');
    expect(options.corsOrigins).toEqual(['https://a.example', 'https://*.b.example']);
    expect([options.hasPublicMetrics, warnings]).toEqual([true, []]);
  });

  test('of Kubernetes service links are not settings', async () => {
    const links = ['MINIO', 'MINIO_KMS', 'DHT'].flatMap((service): [string, string][] => [
      [`${service}_PORT`, 'tcp://10.96.0.7:9000'],
      [`${service}_PORT_9000_TCP_ADDR`, '10.96.0.7'],
      [`${service}_SERVICE_HOST`, '10.96.0.7'],
      [`${service}_SERVICE_PORT_API`, '9000'],
    ]);
    expect((await plan('/data', Object.fromEntries(links))).warnings).toEqual([]);
  });

  test.each([
    'MINIO_KMS_KES_ENDPOINT',
    'MINIO_IDENTITY_OPENID_UNKNOWN',
    'MINIO_LOGGER_WEBHOOK_ENABLE',
    'MINIO_COMPRESSION_ENABLE',
    'MINIO_API_OBJECT_MAX_VERSIONS',
    'MINIO_BROWSER_HSTS_SECONDS',
    'MINIO_IDENTITY_LDAP_SERVER_ADDR',
    'MINIO_POLICY_PLUGIN_URL',
    'MINIO_AUDIT_WEBHOOK_ENABLE_PRIMARY',
    'MINIO_NOTIFY_MQTT_ENABLE',
    'MINIO_NOTIFY_KAFKA_UNKNOWN',
    'MINIO_CERT_PASSWD',
    'MINIO_UID',
  ])('such as %s are rejected without quoting their value', async (name) => {
    const error = String(await plan('/data', { [name]: 'hunter2' }).catch((failure: unknown) => failure));
    expect(error).toContain(`${name} is not supported`);
    expect(error).not.toContain('hunter2');
  });

  test('of LDAP are rejected with the alternative', async () => {
    await expect(plan('/data', { MINIO_IDENTITY_LDAP_SERVER_ADDR: 'ldap:636' })).rejects.toThrow('Keycloak');
  });

  test('that are unknown, turn a feature off or are overridden get a warning', async () => {
    const variables = { MINIO_BUCKET: 'a', MINIO_COMPRESSION_ENABLE: 'off', DHT_HTTP_PORT: '1' };
    expect((await plan('/data', variables)).warnings).toEqual([
      'MINIO_BUCKET has no effect',
      'MINIO_COMPRESSION_ENABLE has no effect',
      "DHT_HTTP_PORT is overridden by MinIO's settings",
    ]);
  });

  /** Parses `NAME=VALUE ...`, where each name lacks its MINIO_ prefix. */

  test.each([
    'NOTIFY_NSQ_ENABLE=off NOTIFY_NSQ_TOPIC=a NOTIFY_NSQ_TLS_SKIP_VERIFY=on',
    'AUDIT_WEBHOOK_ENABLE=off AUDIT_WEBHOOK_ENDPOINT=http://a',
    'LOGGER_WEBHOOK_ENABLE_MY_APP=off LOGGER_WEBHOOK_AUTH_TOKEN_MY_APP=a',
    'IDENTITY_LDAP_ENABLE=off IDENTITY_LDAP_SERVER_ADDR=a',
    'NOTIFY_WEBHOOK_ENABLE=on NOTIFY_WEBHOOK_ENDPOINT=http://a NOTIFY_WEBHOOK_ENABLE_B=0 NOTIFY_WEBHOOK_CLIENT_KEY_B=a',
  ])('of a disabled feature get a warning: %s', async (text) => {
    const variables = parseVariables(text);
    expect((await plan('/data', variables)).warnings).toContain(`${Object.keys(variables).at(-1)} has no effect`);
  });

  test.each([
    'NOTIFY_KAFKA_ENABLE=off NOTIFY_MQTT_BROKER=a',
    'AUDIT_WEBHOOK_ENABLE=off AUDIT_WEBHOOK_ENABLE_B=on',
    'AUDIT_WEBHOOK_ENABLE_A=off AUDIT_WEBHOOK_ENDPOINT=http://a',
    'NOTIFY_WEBHOOK_ENABLE=0 NOTIFY_WEBHOOK_ENABLE_B=1 NOTIFY_WEBHOOK_ENDPOINT_B=http://a ' +
      'NOTIFY_WEBHOOK_CLIENT_KEY_B=a',
    'KMS_KES_ENABLE=off KMS_KES_ENDPOINT=a',
  ])('are not excused by the switch of another feature or target: %s', async (text) => {
    const variables = parseVariables(text);
    await expect(plan('/data', variables)).rejects.toThrow(`${Object.keys(variables).at(-1)} is not supported`);
  });

  test.each([
    ...['1d', '-1h', '24', '1h x', 'h'].map((value): [string, string] => ['MINIO_API_STALE_UPLOADS_EXPIRY', value]),
    ['MINIO_BROWSER', 'maybe'],
    ['MINIO_PROMETHEUS_AUTH_TYPE', 'none'],
    ['MINIO_API_CORS_ALLOW_ORIGIN', 'https://*.*.example'],
  ])('such as %s=%s are invalid', async (name, value) => {
    await expect(plan('/data', { [name]: value })).rejects.toThrow(name);
  });
});

describe('webhook variables', () => {
  const toVariables = (settings: Variables): Variables =>
    Object.fromEntries(Object.entries(settings).map(([name, value]) => [`MINIO_NOTIFY_WEBHOOK_${name}`, value]));

  test('declare each enabled target', async () => {
    const { settings, warnings } = await plan(
      '/data',
      toVariables({
        ENABLE: 'on',
        ENDPOINT: 'http://a/',
        ENABLE_MY_APP: 'on',
        ENDPOINT_MY_APP: 'http://b/',
        AUTH_TOKEN_MY_APP: 'token',
        QUEUE_DIR_MY_APP: '/queue',
        ENDPOINT_IDLE: 'http://c/',
      }),
    );
    expect(JSON.parse(settings.webhooks ?? '')).toMatchObject([
      { name: '_', endpoint: 'http://a/', authToken: null },
      { name: 'MY_APP', endpoint: 'http://b/', authToken: 'token' },
    ]);
    expect(warnings).toEqual([expect.stringContaining('webhook IDLE is disabled')]);
  });

  test('send the credentials in a URL as a token', async () => {
    const { settings } = await plan('/data', toVariables({ ENABLE: 'on', ENDPOINT: 'http://u:p@a/', AUTH_TOKEN: '' }));
    expect(JSON.parse(settings.webhooks ?? '')).toMatchObject([{ endpoint: 'http://a/', authToken: 'Basic dTpw' }]);
  });

  test.each([
    [{ ENABLE: 'on', ENDPOINT: 'http://u:p@a/', AUTH_TOKEN: 't' }, 'either credentials in the URL or a token'],
    [{ ENABLE_A: 'on' }, 'invalid MINIO_NOTIFY_WEBHOOK_*_A: endpoint'],
    [{ ENABLE: 'on', ENDPOINT: 'https://a/', CLIENT_CERT: '/a.crt' }, 'CLIENT_CERT is not supported'],
  ])('%j are rejected', async (settings, message) => {
    await expect(plan('/data', toVariables(settings))).rejects.toThrow(message);
  });
});

describe('broker variables', () => {
  const KAFKA = 'KAFKA_ENABLE=on KAFKA_BROKERS=a:1,b:2 KAFKA_TOPIC=t';
  const AMQP = 'AMQP_ENABLE=on AMQP_URL=amqp://u:hunter2@a AMQP_EXCHANGE=e';
  const NATS = 'NATS_ENABLE=on NATS_ADDRESS=a:1 NATS_SUBJECT=s';
  const SEED = `SU${'A'.repeat(56)}`;
  const planBrokers = (text: string) =>
    plan('/data', parseVariables(text.replace(/^| /g, '$&NOTIFY_')), { '/seed': `# A comment\n${SEED}\n` });

  test.each([
    [KAFKA, { type: 'kafka', name: '_', brokers: ['a:1', 'b:2'], topic: 't', sasl: null, tls: null }],
    [
      `${KAFKA} KAFKA_TLS=on KAFKA_TLS_SKIP_VERIFY=on KAFKA_PRODUCER_COMPRESSION_CODEC=zstd KAFKA_QUEUE_DIR=/q`,
      { tls: { skipVerify: true }, compression: 'zstd' },
    ],
    [
      `${KAFKA} KAFKA_SASL=on KAFKA_SASL_MECHANISM=sha512 KAFKA_SASL_USERNAME=u KAFKA_SASL_PASSWORD=p`.replaceAll(
        '=',
        '_MY_APP=',
      ),
      { name: 'MY_APP', sasl: { mechanism: 'SCRAM-SHA-512', username: 'u', password: 'p' } },
    ],
    [`${AMQP} AMQP_PUBLISHING_CONFIRMS=on`, { exchange: 'e', durable: false, mandatory: false, persistent: true }],
    [
      `${AMQP} AMQP_DURABLE=on AMQP_MANDATORY=on AMQP_DELIVERY_MODE=1 AMQP_IMMEDIATE=off`,
      { durable: true, mandatory: true, persistent: false },
    ],
    [`${NATS} NATS_JETSTREAM=on NATS_NKEY_SEED=/seed`, { servers: ['a:1'], jetStream: true, nkeySeed: SEED }],
  ])('%s declare a broker', async (text, broker) => {
    const { settings, warnings } = await planBrokers(text);
    expect(JSON.parse(settings.brokers ?? '')).toMatchObject([broker]);
    expect(warnings).toEqual([]);
  });

  test.each([
    [`${KAFKA} KAFKA_SASL_PASSWORD=hunter2`, 'MINIO_NOTIFY_KAFKA_SASL_PASSWORD has no effect'],
    [`${AMQP} AMQP_PUBLISHING_CONFIRMS=off`, 'MINIO_NOTIFY_AMQP_PUBLISHING_CONFIRMS has no effect'],
    ['NATS_ADDRESS_A=a:1', 'broker A:nats is disabled, because MINIO_NOTIFY_NATS_ENABLE_A is not on'],
  ])('%s get a warning', async (text, warning) => {
    expect((await planBrokers(text)).warnings).toEqual([warning]);
  });

  test.each([
    [`${KAFKA} KAFKA_SASL=on`, 'invalid MINIO_NOTIFY_KAFKA_*: sasl.username'],
    [`${KAFKA} KAFKA_SASL=on KAFKA_SASL_MECHANISM=gssapi`, 'expected one of plain, sha256, sha512'],
    [`${AMQP} AMQP_INTERNAL=on`, 'MINIO_NOTIFY_AMQP_INTERNAL is not supported'],
    [`${NATS} NATS_STREAMING=on`, 'MINIO_NOTIFY_NATS_STREAMING is not supported'],
    [`${NATS} NATS_NKEY_SEED=hunter2`, 'cannot read the file that MINIO_NOTIFY_NATS_NKEY_SEED names'],
  ])('%s are rejected without quoting a secret', async (text, message) => {
    const error = String(await planBrokers(text).catch((failure: unknown) => failure));
    expect(error).toContain(message);
    expect(error).not.toContain('hunter2');
  });
});

describe('the KMS key', () => {
  const key = Buffer.alloc(32, 7).toString('base64');
  const tree = { '/run/secrets/kms': `blue:${key}\n` };

  test.each<[Variables, Tree]>([
    [{ MINIO_KMS_SECRET_KEY: `blue:${key}` }, {}],
    [{ MINIO_KMS_SECRET_KEY: `blue:${key}`, MINIO_KMS_SECRET_KEY_FILE: 'kms_master_key' }, {}],
    [{ MINIO_KMS_SECRET_KEY_FILE: 'kms' }, tree],
    [{}, { '/run/secrets/kms_master_key': `blue:${key}` }],
  ])('is read from %j and %j', async (variables, files) => {
    const { options, settings, warnings } = await plan('/data', variables, files);
    expect([options.kmsKey, warnings]).toEqual([{ name: 'blue', key }, []]);
    expect(JSON.stringify(settings)).not.toContain(key);
  });

  test.each<[Variables, string]>([
    [{ MINIO_KMS_SECRET_KEY: key }, 'expected NAME:KEY'],
    [{ MINIO_KMS_SECRET_KEY: `blue:AAAA${key}` }, 'expected NAME:KEY'],
    [{ MINIO_KMS_SECRET_KEY: `blue:${key}`, MINIO_KMS_SECRET_KEY_FILE: 'kms' }, 'not both'],
    [{ MINIO_KMS_SECRET_KEY_FILE: 'missing' }, 'cannot read'],
    [{ MINIO_KMS_AUTO_ENCRYPTION: 'on' }, 'requires MINIO_KMS_SECRET_KEY'],
  ])('is rejected with %j, and not quoted', async (variables, message) => {
    const error = String(await plan('/data', variables, tree).catch((failure: unknown) => failure));
    expect(error).toContain(message);
    expect(error).not.toContain(key);
  });

  test.each<Variables>([
    { MINIO_KMS_SECRET_KEY: `blue:${key}` },
    { DHT_VAULT_ADDRESS: 'https://vault:8200', DHT_VAULT_TOKEN_FILE: '/token' },
  ])('MINIO_KMS_AUTO_ENCRYPTION works with %j', async (variables) => {
    expect((await plan('/data', variables)).options.encryptsAll).toBe(false);
    expect((await plan('/data', { ...variables, MINIO_KMS_AUTO_ENCRYPTION: 'on' })).options.encryptsAll).toBe(true);
  });
});

describe('OpenID variables', () => {
  const CONFIG_URL = 'https://idp.example/.well-known/openid-configuration';
  const planProviders = (settings: Variables, others: Variables = {}) => {
    const entries = Object.entries({ CONFIG_URL, CLIENT_ID: 'minio', ...settings });
    const variables = Object.fromEntries(entries.map(([name, value]) => [`MINIO_IDENTITY_OPENID_${name}`, value]));
    return plan('/data', { ...variables, ...others });
  };

  test('declare each enabled provider', async () => {
    const { options, warnings } = await planProviders(
      {
        ...{ CLAIM_PREFIX: 'x/', SCOPES: 'email, groups', CLIENT_SECRET: 'secret' },
        ...{ CONFIG_URL_MY_APP: CONFIG_URL, CLIENT_ID_MY_APP: 'app', ROLE_POLICY_MY_APP: 'a,b' },
        ...{ REDIRECT_URI_DYNAMIC_MY_APP: 'on', ENABLE_OLD: 'off', CLIENT_ID_OLD: 'old', VENDOR_OLD: 'keycloak' },
      },
      { MINIO_BROWSER_REDIRECT_URL: 'https://console.example' },
    );
    const client = { url: 'https://console.example', clientSecret: 'secret', scopes: ['openid', 'email', 'groups'] };
    expect(options.oidcProviders).toMatchObject([
      { name: 'openid', allowHttp: false, policySource: { claim: 'x/policy' }, console: client },
      { name: 'my-app', audiences: ['app'], policySource: { policies: ['a', 'b'] }, console: { url: null } },
    ]);
    expect(warnings).toEqual([expect.stringContaining('*_OLD is disabled')]);
  });

  test.each<[Variables, string]>([
    [{ CLIENT_ID: '' }, 'CLIENT_ID is required'],
    [{ CLIENT_SECRET_FILE: '/secret' }, 'CONFIG_URL_FILE is required'],
    [{ CONFIG_URL: 'idp.example' }, 'expected an http or https URL'],
    [{ ROLE_POLICY: 'a', CLAIM_NAME: 'groups' }, 'not both'],
    [{ ROLE_POLICY: 'a,,b' }, 'comma-separated'],
    [{ VENDOR: 'keycloak' }, 'VENDOR is not supported'],
    [{ REDIRECT_URI: 'https://example.org/minio/oauth_callback' }, 'subpath'],
    [{ CONFIG_URL_B: CONFIG_URL, CLIENT_ID_B: 'b' }, 'all providers but one'],
    [{ CONFIG_URL_B: CONFIG_URL, CLIENT_ID_B: 'minio', ROLE_POLICY_B: 'a' }, 'the same'],
    [{ CONFIG_URL_OPENID: CONFIG_URL, CLIENT_ID_OPENID: 'b', ROLE_POLICY_OPENID: 'a' }, 'must differ'],
  ])('%j are rejected', async (settings, message) => {
    await expect(planProviders(settings)).rejects.toThrow(message);
  });
});

describe('certificates', () => {
  test.each([
    ['/data', '/root/.minio/certs'],
    ['-S /certs /data', '/certs'],
    ['--config-dir /etc/minio /data', '/etc/minio/certs'],
  ])('enable TLS for "%s"', async (commandLine, directory) => {
    const [tlsCertFile, tlsKeyFile] = [`${directory}/public.crt`, `${directory}/private.key`];
    const { settings } = await plan(commandLine, {}, { [tlsCertFile]: '', [tlsKeyFile]: '' });
    expect(settings).toMatchObject({ tlsCertFile, tlsKeyFile });
  });

  test.each(['public.crt', 'example.org/public.crt'])('never fall back to HTTP with only %s', async (file) => {
    await expect(plan('/data', {}, { [`/root/.minio/certs/${file}`]: '' })).rejects.toThrow('TLS needs both');
  });

  test('in subdirectories are served, except for the copies in a mounted Secret', async () => {
    const paths = ['', 'a/', '..data/', 'CAs/'].flatMap((at) => [`/c/${at}public.crt`, `/c/${at}private.key`]);
    const tree = Object.fromEntries([...paths, '/c/b/public.crt'].map((path) => [path, CERTIFICATE]));
    const { certificates, warnings } = await plan('-S /c /data', {}, tree);
    expect(certificates.namedPairs).toEqual([{ certFile: '/c/a/public.crt', keyFile: '/c/a/private.key' }]);
    expect(warnings).toEqual([expect.stringContaining('/c/b is ignored')]);
  });

  test("are trusted if they are in CAs itself or the server's own", async () => {
    const invalid = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
    const tree = {
      '/c/CAs/bundle': `# comment\n${RENEWED_CERTIFICATE}${invalid}${DOMAIN_CERTIFICATE}`,
      '/c/CAs/README': 'text',
      '/c/CAs/retired/old.crt': ISSUED_CERTIFICATE,
      '/c/CAs/..data/bundle': ISSUED_CERTIFICATE,
      '/c/public.crt': CERTIFICATE,
      '/c/private.key': '',
    };
    const { certificates, warnings } = await plan('-S /c /data', {}, tree);
    const expected = [RENEWED_CERTIFICATE, DOMAIN_CERTIFICATE, CERTIFICATE];
    expect(certificates.authorities).toEqual(expected.map((pem) => pem.trim()));
    expect(warnings.map((text) => text.split(' ')[0])).toEqual(['/c/CAs/bundle', '/c/CAs/README', '/c/CAs/retired']);
  });
});

test.each([
  ['', null],
  ['0s', null],
  ['1h30m', 5_400_000],
  ['+1.5s500ms2000µs', 2_002],
  ['1ns', 1_000],
])('the duration "%s" of the cleanup of stale uploads means %j ms', async (text, ms) => {
  const variables = { MINIO_API_STALE_UPLOADS_EXPIRY: text, MINIO_API_STALE_UPLOADS_CLEANUP_INTERVAL: text };
  expect((await plan('/data', variables)).options.staleUploads).toEqual({ expiryMs: ms, intervalMs: ms });
});

describe("the default files of MinIO's image", () => {
  const secrets = { '/run/secrets/access_key': 'from-file\n', '/run/secrets/secret_key': 'file secret\n' };
  const inherited = {
    MINIO_ROOT_USER_FILE: 'access_key',
    MINIO_ROOT_PASSWORD_FILE: 'secret_key',
    MINIO_CONFIG_ENV_FILE: 'config.env',
  };

  test.each([
    [NO_ROOT, { id: 'from-file', secret: 'file secret' }],
    [{ MINIO_ROOT_PASSWORD: '' }, { id: 'minio', secret: 'file secret' }],
    [{}, { id: 'minio', secret: 'miniosecret' }],
    [{ ...NO_ROOT, DHT_ROOT_KEY_FILE: '/key' }, null],
  ])('supply what %j lacks of the root key', async (variables, rootKey) => {
    expect((await plan('/data', variables, secrets)).rootKey).toEqual(rootKey);
  });

  test('may be missing although variables name them', async () => {
    expect((await plan('/data', inherited)).rootKey?.id).toBe('minio');
  });

  test('include config.env', async () => {
    const tree = { './config.env': '', 'config.env': 'MINIO_ROOT_USER=from-config' };
    expect((await plan('/data', inherited, tree)).rootKey?.id).toBe('from-config');
  });
});

describe('the volume', () => {
  test('is watched for directories, and has a warning for each entry that cannot be a bucket', async () => {
    const paths = ['loki-data/', 'kept/.gitkeep', 'lost+found/#12', '.snapshot/a', 'Bad_Name/', 'notes.txt'];
    const tree = Object.fromEntries(paths.map((path) => [`/data/${path}`, '']));
    const { settings, options, warnings } = await plan('/data', { DHT_BUCKETS: 'extra' }, tree);
    expect([settings.buckets, options.volumes]).toEqual([['extra'], ['/data']]);
    expect(warnings).toEqual([expect.stringContaining('notes.txt'), expect.stringContaining('Bad_Name')]);
  });

  test.each([
    [{ '/.minio.sys/format.json': '' }, '/data is inside /,'],
    [{ '/data/photos/a.jpg': '' }, 'not empty or not readable (photos)'],
    [{ '/data/unreadable/': '' }, 'not readable (unreadable)'],
    [{ '/data/cluster-secret': '' }, 'dht node --data-dir /data'],
    [{ '/data/localhost_4000/node.json': '' }, '(localhost_4000)'],
    [{ '/data/images/a': '', '/data/video/a': '', '/data/lost+found/': '', '/data/.DS_Store': '' }, '(images)'],
    [{ '/data/@eaDir/a': '', '/data/old/localhost_4000/log/a': '' }, '(old)'],
    [{ '/data/d1/.minio.sys/format.json': '' }, 'not a drive of MinIO, but contains some (/data/d1)'],
    [{ '/data/Disk 1/.dht/cluster-secret': '' }, '(Disk 1)'],
    [{ '/data/.dht/localhost_7401/node.json': '', ...USED_VOLUME }, 'several nodes'],
  ])('is refused with %j', async (tree, message) => {
    await expect(plan('/data', {}, tree)).rejects.toThrow(message);
  });

  test.each([
    ...['@eaDir/a', '#recycle/a', '@Recently-Snapshot/a', '~snapshot/a', '$RECYCLE.BIN/a', 'found.000/a', 'Thumbs.db'],
    ...['System Volume Information/a', 'ix-applications/a', 'photos/@eaDir/a', 'photos/desktop.ini', 'photos/._a'],
  ])('starts silently beside %s', async (path) => {
    expect((await plan('/data', {}, { [`/data/${path}`]: '' })).warnings).toEqual([]);
  });

  test.each(['Vendor Folder', 'appdata'])('starts beside %s, with a warning', async (name) => {
    expect((await plan('/data', {}, { [`/data/${name}/a`]: '' })).warnings).toEqual([expect.stringContaining(name)]);
  });

  test.each(['@eaDir any-package', 'dump images', 'docker web', 'Trip_2019', 'NetBackup/DiskStation_1'])(
    'starts beside the folders %s',
    async (names) => {
      const tree = Object.fromEntries(names.split(' ').map((name) => [`/data/${name}/a`, '']));
      expect((await plan('/data', {}, tree)).warnings).toHaveLength(1);
    },
  );

  test('has no second node because of an AppleDouble file', async () => {
    const { settings } = await plan('/data', {}, { ...USED_VOLUME, '/data/.dht/._localhost_7400': '' });
    expect(settings.port).toBe(7400);
  });

  test('that is in use is served despite a directory that is not empty or unreadable, with a warning', async () => {
    const tree = { ...USED_VOLUME, '/data/photos/a.jpg': '', '/data/unreadable/': '', '/.minio.sys/format.json': '' };
    const { settings, warnings } = await plan('/data', {}, tree);
    expect([settings.buckets, warnings]).toEqual([[], [expect.stringContaining('in /data: photos, unreadable')]]);
  });

  test.each([
    [{ '/data/.minio.sys/format.json': '', '/data/photos/a.jpg/xl.meta': '' }, true],
    [{ '/data/.dht/minio-conversion.json': '', ...USED_VOLUME }, true],
    [USED_VOLUME, false],
  ])('with %j needs the conversion phase: %s', async (tree, isFromMinio) => {
    expect(await plan('/data', {}, tree)).toMatchObject({ isFromMinio, warnings: [] });
  });

  test('has no warning for the file that confirms a new drive', async () => {
    expect((await plan('/data', {}, { '/data/new-drive': '' })).warnings).toEqual([]);
  });

  test('determines the name of the node, whatever the address', async () => {
    expect((await plan('/data --address :9100', {}, USED_VOLUME)).settings.port).toBe(7400);
    await expect(plan('/data', { DHT_PORT: '7401' }, USED_VOLUME)).rejects.toThrow(
      'belongs to the node localhost:7400',
    );
    await expect(plan('/data', { DHT_PORT: '0' })).rejects.toThrow('must not be 0');
  });
});

describe('MINIO_DEFAULT_BUCKETS', () => {
  test('lists buckets, which are private unless an entry names a policy', async () => {
    const { options, warnings } = await plan('/data', { MINIO_DEFAULT_BUCKETS: 'one, two:none;site:download' });
    expect(options.initialBuckets).toEqual([
      { name: 'one', policy: null },
      { name: 'two', policy: null },
      { name: 'site', policy: expect.stringContaining('s3:GetObject') },
    ]);
    expect(options.initialBuckets?.[2]?.policy).not.toContain('s3:PutObject');
    expect(warnings).toEqual([]);
  });

  // `mc anonymous get` recognizes a policy only if one statement has all the actions for a resource.
  const WRITE = ['AbortMultipartUpload', 'DeleteObject', 'ListMultipartUploadParts', 'PutObject'];
  test.each([
    ['download', ['GetBucketLocation', 'ListBucket'], ['GetObject']],
    ['upload', ['GetBucketLocation', 'ListBucketMultipartUploads'], WRITE],
    ['public', ['GetBucketLocation', 'ListBucket', 'ListBucketMultipartUploads'], ['GetObject', ...WRITE]],
  ])('%s is the policy of mc anonymous set', async (policy, onBucket, onObjects) => {
    const { options } = await plan('/data', { MINIO_DEFAULT_BUCKETS: `site:${policy}` });
    const allow = (actions: string[], resource: string) => ({
      Effect: 'Allow',
      Principal: { AWS: ['*'] },
      Action: actions.map((action) => `s3:${action}`),
      Resource: [`arn:aws:s3:::${resource}`],
    });
    expect(JSON.parse(options.initialBuckets?.[0]?.policy ?? '')).toEqual({
      Version: '2012-10-17',
      Statement: [allow(onBucket, 'site'), allow(onObjects, 'site/*')],
    });
  });

  test.each(['Upper', 'site:everyone', 'site:'])('rejects %s', async (entry) => {
    await expect(plan('/data', { MINIO_DEFAULT_BUCKETS: entry })).rejects.toThrow(`invalid entry "${entry}"`);
  });
});
