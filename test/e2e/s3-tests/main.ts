/**
 * Runs the ceph/s3-tests conformance suite against a local cluster.
 *
 *   git clone https://github.com/ceph/s3-tests && npm run test:release -- s3 -- --suite s3-tests
 *
 * Exits with 1 if a test listed in `passing.txt` fails.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { S3_PROFILES } from '../../../src/common/domain/cluster/s3-profile.ts';
import type { NewKeyJson, UserJson } from '../../../src/common/domain/http/identity-types.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { RealCluster } from '../../support/real-cluster.ts';
import { exitWithUsage, parseToolArguments } from '../../support/tool-arguments.ts';
import { summarizeByGroup, getLogPath, runSuite, type SuiteUser } from './suite.ts';

const USAGE = `Usage: npm run test:release -- s3 -- --suite DIR [OPTION...]

Runs ceph/s3-tests against a local cluster, which takes 10 to 30 minutes. Requires Python 3 with venv; dependencies
are installed in DIR/.venv. Exits with 1 if a test listed in test/e2e/s3-tests/passing.txt fails.

  --suite DIR        a clone of https://github.com/ceph/s3-tests
  --profile aws      the S3 profile; passing.txt applies only to aws
  --nodes 1          number of nodes
  --jobs 4           number of parallel tests
  --only EXPRESSION  run only the tests that match this pytest -k expression
  --tls              use HTTPS
  --save             write the names of the passing tests to passing.txt`;
const PASSING_LIST = path.resolve(import.meta.dirname, 'passing.txt');
const ROOT_KEY = { id: 'suite-root', secret: 'suite-root-secret' };
const AUTHORIZATION = `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}`;
/** Length of one day in lifecycle rules, shortened for tests. Must match `lc_debug_interval` in the suite. */
const DAY_SECONDS = 10;
/** The suite's default key IDs. */
const KMS_KEYS = ['testkey-1', 'testkey-2'];

const { values } = parseToolArguments(USAGE, {
  options: {
    suite: { type: 'string' },
    profile: { type: 'string', default: 'aws' },
    nodes: { type: 'string', default: '1' },
    jobs: { type: 'string', default: '4' },
    only: { type: 'string' },
    tls: { type: 'boolean', default: false },
    save: { type: 'boolean', default: false },
  },
});
if (values.suite === undefined) exitWithUsage(USAGE, '--suite is missing');
const s3Profile = S3_PROFILES.find((name) => name === values.profile) ?? exitWithUsage(USAGE, 'unknown profile');
if (values.save && s3Profile !== 'aws') exitWithUsage(USAGE, '--save needs the profile aws');

async function callApi<T>(method: string, url: string, body: object): Promise<T> {
  const response = await fetch(url, { method, headers: { authorization: AUTHORIZATION }, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`${method} ${url} failed: ${response.status} ${await response.text()}`);
  return (await response.json()) as T;
}

async function createUser(url: string, name: string): Promise<SuiteUser> {
  const { id } = await callApi<UserJson>('PUT', `${url}/v1/users/${name}`, { mayCreateBuckets: true });
  const { accessKey, secretKey } = await callApi<NewKeyJson>('POST', `${url}/v1/users/${name}/keys`, {});
  return { name, id, accessKey, secretKey };
}

const cluster = await RealCluster.create({ s3Profile, flags: ['--lifecycle-day', String(DAY_SECONDS)] });
try {
  const flags: string[] = [];
  if (values.tls) {
    const [certificate, key] = ['certificate.pem', 'key.pem'].map((name) => path.join(cluster.directory, name));
    writeFileSync(certificate ?? '', CERTIFICATE);
    writeFileSync(key ?? '', CERTIFICATE_KEY, { mode: 0o600 });
    flags.push('--tls-cert-file', certificate ?? '', '--tls-key-file', key ?? '');
    process.env['NODE_TLS_REJECT_UNAUTHORIZED'] = '0';
    // Three tests always verify the server certificate.
    process.env['REQUESTS_CA_BUNDLE'] = certificate;
    process.env['SSL_CERT_FILE'] = certificate;
  }
  for (let i = 0; i < Number(values.nodes); i++) {
    const node = await cluster.add();
    const [bootstrapNode] = cluster.nodes;
    if (values.tls) node.scheme = 'https';
    node.authorization = AUTHORIZATION;
    const joinFlags = bootstrapNode === undefined || bootstrapNode === node ? [] : ['--join', bootstrapNode.name];
    cluster.start(node, [...flags, ...joinFlags], null, {
      DHT_ROOT_ACCESS_KEY: ROOT_KEY.id,
      DHT_ROOT_SECRET_KEY: ROOT_KEY.secret,
    });
    await cluster.waitUntilReady(node);
  }
  await cluster.waitUntilStable();
  const url = cluster.nodes[0]?.url ?? '';
  for (const name of KMS_KEYS) await callApi('PUT', `${url}/v1/kms/keys/${name}`, {});
  const users = {
    main: await createUser(url, 'main'),
    alt: await createUser(url, 'alt'),
    tenant: await createUser(url, 'tenant'),
  };
  console.log(`Running the suite against ${url}. Log: ${getLogPath(values.suite)}`);
  const { passed, failed } = await runSuite({
    suiteDirectory: path.resolve(values.suite),
    directory: cluster.directory,
    url,
    users,
    jobs: Number(values.jobs),
    filter: values.only ?? null,
    print: console.log,
  });
  for (const line of summarizeByGroup(passed, failed)) console.log(line);
  console.log(`${passed.length} passed, ${failed.length} failed`);
  if (values.save) writeFileSync(PASSING_LIST, `${passed.toSorted().join('\n')}\n`);
  const failedNames = new Set(failed);
  const regressions = readFileSync(PASSING_LIST, 'utf8')
    .split('\n')
    .filter((name) => s3Profile === 'aws' && failedNames.has(name));
  for (const name of regressions) console.error(`Regression: ${name}`);
  if (regressions.length > 0) process.exitCode = 1;
} finally {
  await cluster.stop();
}
