/** Runs ceph/s3-tests with pytest and parses the results. */
import { spawn } from 'node:child_process';
import { createWriteStream, existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

export interface SuiteUser {
  readonly name: string;
  /** The canonical user ID. */
  readonly id: string;
  readonly accessKey: string;
  readonly secretKey: string;
}

export interface SuiteOptions {
  readonly suiteDirectory: string;
  /** Scratch directory for the generated configuration. */
  readonly directory: string;
  readonly url: string;
  readonly users: Readonly<Record<'main' | 'alt' | 'tenant', SuiteUser>>;
  readonly jobs: number;
  readonly filter: string | null;
  readonly print: (line: string) => void;
}

export interface SuiteOutcome {
  readonly passed: readonly string[];
  readonly failed: readonly string[];
}

const TEST_FILE = 's3tests/functional/test_s3.py';
const REGION = 'us-east-1';
/** If the suite fails to delete a bucket, later tests fail in setup. Those tests are rerun, up to this many rounds. */
const MAX_ROUNDS = 5;

/** Feature groups for the summary. A test belongs to the first group that matches its name. */
const GROUPS: readonly (readonly [group: string, names: RegExp])[] = [
  ['bucket logging', /logging/],
  ['Object Lock', /object_lock|legal_hold|retention/],
  ['encryption', /encrypt|sse_|_sse|_enc\b/],
  ['lifecycle', /lifecycle/],
  ['versioning', /version|delete_marker/],
  ['multipart upload', /multipart|_part/],
  ['copy', /copy/],
  ['policy, public access', /policy|public_block|block_public|ignore_public|ownership/],
  ['POST Object', /post_object/],
  ['CORS', /cors/],
  ['ACLs', /acl|grant/],
  ['tagging', /tag/],
  ['conditional requests', /ifmatch|ifnone|ifmodified|ifunmodified|_if_|conditional/],
  ['checksums', /checksum|cksum/],
  ['anonymous, presigned', /anon|raw/],
  ['listings', /list/],
  ['buckets', /bucket/],
  ['objects', /(?:)/],
];

export async function runSuite(options: SuiteOptions): Promise<SuiteOutcome> {
  const { suiteDirectory: suite, directory, url, users, jobs, filter, print } = options;
  const python = path.join(suite, '.venv/bin/python');
  if (!existsSync(python)) {
    print("Installing the suite's dependencies.");
    await run('python3', ['-m', 'venv', '.venv'], options, {});
    const packages = ['-r', 'requirements.txt', 'pytest-xdist', 'pytest-timeout'];
    await run(python, ['-m', 'pip', 'install', '-q', ...packages], options, {});
  }
  const configuration = path.join(directory, 's3tests.conf');
  writeFileSync(configuration, buildConfiguration(new URL(url), users), { mode: 0o600 });
  const passed = new Set<string>();
  const failed = new Set<string>();
  let names = [TEST_FILE];
  for (let round = 1; round <= MAX_ROUNDS && names.length > 0; round++) {
    const list = path.join(directory, 'tests');
    writeFileSync(list, names.join('\n'));
    const output = await run(
      python,
      [
        '-m',
        'pytest',
        `@${list}`,
        '-n',
        String(jobs),
        '--dist',
        'worksteal',
        '--timeout',
        '300',
        '-q',
        '--tb',
        'line',
        '-rfEp',
      ].concat(filter === null ? [] : ['-k', filter]),
      options,
      { S3TEST_CONF: configuration, AWS_DEFAULT_REGION: REGION, COLUMNS: '1000' },
    );
    const setupErrors: string[] = [];
    const results = [...output.matchAll(/^(PASSED|FAILED|ERROR) \S+?::(\S+)/gm)];
    for (const [, result, name = ''] of results) if (result === 'PASSED') passed.add(name);
    for (const [, result, name = ''] of results) if (result === 'FAILED') failed.add(name);
    // Ignore a teardown error in a test that has a result. Any other error is a setup failure.
    for (const [, , name = ''] of results) if (!passed.has(name) && !failed.has(name)) setupErrors.push(name);
    print(`Round ${round}: ${passed.size} passed, ${failed.size} failed, ${setupErrors.length} setup errors`);
    if (setupErrors.length === results.length) {
      for (const name of setupErrors) failed.add(name);
      break;
    }
    names = setupErrors.map((name) => `${TEST_FILE}::${name}`);
  }
  return { passed: [...passed].filter((name) => !failed.has(name)), failed: [...failed] };
}

/** Returns one line per feature group with its pass count. */
export function summarizeByGroup(passed: readonly string[], failed: readonly string[]): readonly string[] {
  const findGroup = (name: string): string => GROUPS.find(([, names]) => names.test(name))?.[0] ?? '';
  return GROUPS.flatMap(([group]) => {
    const [passCount, failCount] = [passed, failed].map(
      (names) => names.filter((name) => findGroup(name) === group).length,
    );
    const count = (passCount ?? 0) + (failCount ?? 0);
    return count === 0 ? [] : [`${group.padEnd(30)}${String(passCount).padStart(4)} of ${count}`];
  });
}

function buildConfiguration({ protocol, hostname, port }: URL, users: SuiteOptions['users']): string {
  const section = (title: string, { name, id, accessKey, secretKey }: SuiteUser): string =>
    [
      `[${title}]`,
      `display_name = ${name}`,
      `user_id = ${id}`,
      `email = ${name}`,
      `access_key = ${accessKey}`,
      `secret_key = ${secretKey}`,
      '',
    ].join('\n');
  return [
    `[DEFAULT]\nhost = ${hostname}\nport = ${port}\nis_secure = ${protocol === 'https:'}\nssl_verify = False`,
    '[fixtures]\nbucket prefix = s3t-{random}-',
    `${section('s3 main', users.main)}api_name = ${REGION}\nlc_debug_interval = 10`,
    section('s3 alt', users.alt),
    `${section('s3 tenant', users.tenant)}tenant = testx`,
    section('iam', users.main),
    section('iam root', users.main),
    section('iam alt root', users.alt),
    '',
  ].join('\n');
}

/** Returns the path of the pytest log. */
export function getLogPath(suite: string): string {
  return path.join(suite, 'last-run.log');
}

/** Runs a command, appends its output to the log, and returns that output. Rejects only if the spawn fails. */
function run(
  command: string,
  args: readonly string[],
  { suiteDirectory: suite }: SuiteOptions,
  environment: Readonly<Record<string, string>>,
): Promise<string> {
  const file = getLogPath(suite);
  const log = createWriteStream(file, { flags: 'a' });
  const child = spawn(command, args, {
    cwd: suite,
    env: { ...process.env, ...environment },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const startOffset = existsSync(file) ? readFileSync(file).length : 0;
  child.stdout.pipe(log, { end: false });
  child.stderr.pipe(log, { end: false });
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', () => {
      log.end(() => {
        resolve(readFileSync(file).subarray(startOffset).toString('utf8'));
      });
    });
  });
}
