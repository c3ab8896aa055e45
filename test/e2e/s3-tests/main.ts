/**
 * The public conformance suite for S3 servers, ceph/s3-tests, against a ring of this program.
 *
 *   git clone https://github.com/ceph/s3-tests && npm run test:release -- s3 -- --suite s3-tests
 *
 * Exit code 1 when a test of `passing.txt` doesn't pass any more.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { RealRing } from '../../support/real-ring.ts';
import { endWithUsage, toolArguments } from '../../support/tool-arguments.ts';
import { byGroup, logOf, runSuite, type SuiteUser } from './suite.ts';

const USAGE = `Usage: npm run test:release -- s3 -- --suite DIR [OPTION...]

Starts a ring, makes users, and runs ceph/s3-tests against it. Needs Python 3 with venv; what the suite needs is
installed into DIR/.venv once. Takes 10 to 30 minutes. Exit code 1: a test of test/e2e/s3-tests/passing.txt fails.

  --suite DIR        a clone of https://github.com/ceph/s3-tests
  --nodes 1          nodes of the ring
  --jobs 4           tests at once
  --only EXPRESSION  of pytest's -k, for some of the tests
  --tls              over HTTPS
  --save             writes the names of the tests that pass to passing.txt`;
const LIST = path.resolve(import.meta.dirname, 'passing.txt');
const ROOT_KEY = { id: 'suite-root', secret: 'suite-root-secret' };
const AUTHORIZATION = `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}`;
/** Seconds that a day of the lifecycle lasts, as the suite expects it. */
const DAY_SECONDS = 10;

const { values } = toolArguments(USAGE, {
  options: {
    suite: { type: 'string' },
    nodes: { type: 'string', default: '1' },
    jobs: { type: 'string', default: '4' },
    only: { type: 'string' },
    tls: { type: 'boolean', default: false },
    save: { type: 'boolean', default: false },
  },
});
if (values.suite === undefined) endWithUsage(USAGE, '--suite is missing');

async function makeUser(url: string, name: string): Promise<SuiteUser> {
  const ask = async (method: string, route: string, body: object): Promise<unknown> => {
    const response = await fetch(`${url}/v1/users/${name}${route}`, {
      method,
      headers: { authorization: AUTHORIZATION },
      body: JSON.stringify(body),
    });
    if (!response.ok) throw new Error(`${method} of user ${name}: ${response.status} ${await response.text()}`);
    return await response.json();
  };
  await ask('PUT', '', { mayCreateBuckets: true });
  const { accessKey, secretKey } = (await ask('POST', '/keys', {})) as { accessKey: string; secretKey: string };
  return { name, accessKey, secretKey };
}

const ring = await RealRing.create({ flags: ['--lifecycle-day', String(DAY_SECONDS)] });
try {
  const flags: string[] = [];
  if (values.tls) {
    const [certificate, key] = ['certificate.pem', 'key.pem'].map((name) => path.join(ring.directory, name));
    writeFileSync(certificate ?? '', CERTIFICATE);
    writeFileSync(key ?? '', CERTIFICATE_KEY, { mode: 0o600 });
    flags.push('--tls-cert-file', certificate ?? '', '--tls-key-file', key ?? '');
    process.env['NODE_TLS_REJECT_UNAUTHORIZED'] = '0';
    // Three tests of the suite insist on an authority.
    process.env['REQUESTS_CA_BUNDLE'] = certificate;
    process.env['SSL_CERT_FILE'] = certificate;
  }
  for (let i = 0; i < Number(values.nodes); i++) {
    const node = await ring.add();
    const [founder] = ring.nodes;
    if (values.tls) node.scheme = 'https';
    node.authorization = AUTHORIZATION;
    const join = founder === undefined || founder === node ? [] : ['--join', founder.name];
    ring.start(node, [...flags, ...join], null, {
      DHT_ROOT_ACCESS_KEY: ROOT_KEY.id,
      DHT_ROOT_SECRET_KEY: ROOT_KEY.secret,
    });
    await ring.untilReady(node);
  }
  await ring.untilStable();
  const url = ring.nodes[0]?.url ?? '';
  const users = {
    main: await makeUser(url, 'main'),
    alt: await makeUser(url, 'alt'),
    tenant: await makeUser(url, 'tenant'),
  };
  console.log(`The suite runs against ${url}; its log is ${logOf(values.suite)}.`);
  const { passed, failed } = await runSuite({
    suite: path.resolve(values.suite),
    directory: ring.directory,
    url,
    users,
    jobs: Number(values.jobs),
    only: values.only ?? null,
    print: (line) => {
      console.log(line);
    },
  });
  for (const line of byGroup(passed, failed)) console.log(line);
  console.log(`${passed.length} passed, ${failed.length} failed`);
  if (values.save) writeFileSync(LIST, `${passed.toSorted().join('\n')}\n`);
  const tried = new Set(failed);
  const lost = readFileSync(LIST, 'utf8')
    .split('\n')
    .filter((name) => tried.has(name));
  for (const name of lost) console.error(`no longer passes: ${name}`);
  if (lost.length > 0) process.exitCode = 1;
} finally {
  await ring.stop();
}
