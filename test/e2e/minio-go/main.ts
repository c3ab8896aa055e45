/** Runs the functional tests of minio-go, unmodified, against a local node. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createWriteStream, writeFileSync } from 'node:fs';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { RealCluster } from '../../support/real-cluster.ts';
import { exitWithUsage, parseToolArguments } from '../../support/tool-arguments.ts';
import { EXPECTED_FAILURES } from './expected-failures.ts';

const USAGE = `Usage: npm run test:release -- minio-go -- --suite DIR [OPTION...]

Builds and runs minio-go's functional_tests.go against a local node. Needs Go and a few GB of disk.
Exits with 1 on any failure that test/e2e/minio-go/expected-failures.ts does not list.

  --suite DIR  a clone of https://github.com/minio/minio-go
  --tls        use HTTPS, which adds the SSE-C tests
  --log FILE   write the suite's output to FILE`;
const ROOT_KEY = { id: 'suite-root', secret: 'suite-root-secret' };

/** One line of the suite's JSON log. NA means that the server returned NotImplemented or the test skipped itself. */
interface Result {
  readonly name: string;
  readonly status: 'PASS' | 'FAIL' | 'NA';
  readonly message?: string;
  readonly alert?: string;
  readonly error?: unknown;
}

const { values } = parseToolArguments(USAGE, {
  options: { suite: { type: 'string' }, tls: { type: 'boolean', default: false }, log: { type: 'string' } },
});
if (values.suite === undefined) exitWithUsage(USAGE, '--suite is missing');

/** Starts one node and returns its S3 endpoint as host:port. */
async function startNode(cluster: RealCluster): Promise<string> {
  const node = await cluster.add();
  node.authorization = `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}`;
  const flags: string[] = [];
  if (values.tls) {
    const certificate = path.join(cluster.directory, 'certificate.pem');
    const key = path.join(cluster.directory, 'key.pem');
    writeFileSync(certificate, CERTIFICATE);
    writeFileSync(key, CERTIFICATE_KEY, { mode: 0o600 });
    flags.push('--tls-cert-file', certificate, '--tls-key-file', key);
  }
  cluster.start(node, flags, null, { DHT_ROOT_ACCESS_KEY: ROOT_KEY.id, DHT_ROOT_SECRET_KEY: ROOT_KEY.secret });
  await cluster.waitUntilReady(node);
  await cluster.waitUntilStable();
  return `127.0.0.1:${node.httpPort}`;
}

/** @throws Error if the suite aborts. */
async function runSuite(program: string, endpoint: string): Promise<Result[]> {
  const directory = path.dirname(program);
  const child = spawn(program, [], {
    cwd: directory,
    stdio: ['ignore', 'pipe', 'inherit'],
    env: {
      // Without SERVER_ENDPOINT the suite targets MinIO's public server.
      SERVER_ENDPOINT: endpoint,
      ACCESS_KEY: ROOT_KEY.id,
      SECRET_KEY: ROOT_KEY.secret,
      ENABLE_HTTPS: values.tls ? '1' : '0',
      SKIP_CERT_VALIDATION: '1',
      ENABLE_KMS: '1',
      MINT_MODE: 'full',
      RUN_ON_FAIL: '1',
      TMPDIR: directory,
    },
  });
  const closed = once(child, 'close');
  if (values.log !== undefined) child.stdout.pipe(createWriteStream(values.log));
  const results: Result[] = [];
  for await (const line of createInterface({ input: child.stdout })) {
    if (!line.startsWith('{')) continue;
    const result = JSON.parse(line) as Result;
    results.push({ ...result, name: result.name.replace('minio-go: ', '') });
  }
  await closed;
  if (child.exitCode !== 0 || results.length === 0)
    throw new Error(`The suite aborted (${child.exitCode ?? child.signalCode}) after ${results.length} results.`);
  return results;
}

/** Prints every result other than a pass and returns the number of unexpected failures. */
function printReport(results: readonly Result[]): number {
  const counts = { passed: 0, expected: 0, unexpected: 0, skipped: 0 };
  for (const [name, testResults] of Map.groupBy(results, (result) => result.name)) {
    const failures = testResults
      .filter(({ status }) => status === 'FAIL')
      .map(({ message = '', error = '' }) => `${message} ${JSON.stringify(error)}`);
    const expected = EXPECTED_FAILURES[name];
    const unexpected = failures.find((text) => expected?.output.test(text) !== true);
    const skipped = testResults.find(({ status }) => status === 'NA');
    if (unexpected !== undefined) {
      counts.unexpected++;
      console.log(`FAILED   ${name}: ${unexpected}`);
    } else if (failures.length > 0) {
      counts.expected++;
      console.log(`expected ${name}: ${expected?.reason ?? ''}`);
    } else if (skipped !== undefined) {
      counts.skipped++;
      const partialNote = testResults.some(({ status }) => status === 'PASS') ? ' (some cases; the others passed)' : '';
      console.log(`skipped  ${name}: ${skipped.alert ?? ''}${partialNote}`);
    } else counts.passed++;
  }
  const { passed, expected, unexpected, skipped } = counts;
  console.log(`${passed} passed, ${unexpected} failed, ${expected} expected failures, ${skipped} skipped`);
  return unexpected;
}

const cluster = await RealCluster.create();
try {
  const program = path.join(cluster.directory, 'functional-tests');
  execFileSync('go', ['build', '-o', program, 'functional_tests.go'], { cwd: values.suite, stdio: 'inherit' });
  if (printReport(await runSuite(program, await startNode(cluster))) > 0) process.exitCode = 1;
} finally {
  await cluster.stop();
}
