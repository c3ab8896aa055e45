/** Runs ceph/s3-tests with pytest, and reads what it prints. */
import { spawn } from 'node:child_process';
import { createWriteStream, existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

export interface SuiteUser {
  readonly name: string;
  readonly accessKey: string;
  readonly secretKey: string;
}

export interface SuiteOptions {
  readonly suite: string;
  /** For its configuration. */
  readonly directory: string;
  readonly url: string;
  readonly users: Readonly<Record<'main' | 'alt' | 'tenant', SuiteUser>>;
  readonly jobs: number;
  readonly only: string | null;
  readonly print: (line: string) => void;
}

export interface SuiteOutcome {
  readonly passed: readonly string[];
  readonly failed: readonly string[];
}

const TESTS = 's3tests/functional/test_s3.py';
const REGION = 'us-east-1';
/**
 * A bucket that the suite can't delete keeps the tests behind it from beginning; they are tried again so many times.
 */
const ROUNDS_MAX = 5;

/** The first that fits counts. */
const GROUPS: readonly (readonly [group: string, names: RegExp])[] = [
  ['logging (of one server only)', /logging/],
  ['object lock', /object_lock|legal_hold|retention/],
  ['encryption', /encrypt|sse_|_sse|_enc\b/],
  ['lifecycle', /lifecycle/],
  ['versions', /version|delete_marker/],
  ['uploads in parts', /multipart|_part/],
  ['copy', /copy/],
  ['policy, public access', /policy|public_block|block_public|ignore_public|ownership/],
  ['forms', /post_object/],
  ['CORS', /cors/],
  ['access lists', /acl|grant/],
  ['tags', /tag/],
  ['conditions', /ifmatch|ifnone|ifmodified|ifunmodified|_if_|conditional/],
  ['checksums', /checksum|cksum/],
  ['anonymous, presigned', /anon|raw/],
  ['listings', /list/],
  ['buckets', /bucket/],
  ['objects', /(?:)/],
];

export async function runSuite(options: SuiteOptions): Promise<SuiteOutcome> {
  const { suite, directory, url, users, jobs, only, print } = options;
  const python = path.join(suite, '.venv/bin/python');
  if (!existsSync(python)) {
    print('Installing what the suite needs.');
    await run('python3', ['-m', 'venv', '.venv'], options, {});
    const packages = ['-r', 'requirements.txt', 'pytest-xdist', 'pytest-timeout'];
    await run(python, ['-m', 'pip', 'install', '-q', ...packages], options, {});
  }
  const configuration = path.join(directory, 's3tests.conf');
  writeFileSync(configuration, configurationOf(new URL(url), users), { mode: 0o600 });
  const passed = new Set<string>();
  const failed = new Set<string>();
  let names = [TESTS];
  for (let round = 1; round <= ROUNDS_MAX && names.length > 0; round++) {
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
      ].concat(only === null ? [] : ['-k', only]),
      options,
      { S3TEST_CONF: configuration, AWS_DEFAULT_REGION: REGION, COLUMNS: '1000' },
    );
    const unstarted: string[] = [];
    const results = [...output.matchAll(/^(PASSED|FAILED|ERROR) \S+?::(\S+)/gm)];
    for (const [, result, name = ''] of results) if (result === 'PASSED') passed.add(name);
    for (const [, result, name = ''] of results) if (result === 'FAILED') failed.add(name);
    // Cleaning up behind a test that passed is not its business.
    for (const [, , name = ''] of results) if (!passed.has(name) && !failed.has(name)) unstarted.push(name);
    print(`round ${round}: ${passed.size} passed, ${failed.size} failed, ${unstarted.length} could not begin`);
    if (unstarted.length === results.length) {
      for (const name of unstarted) failed.add(name);
      break;
    }
    names = unstarted.map((name) => `${TESTS}::${name}`);
  }
  return { passed: [...passed].filter((name) => !failed.has(name)), failed: [...failed] };
}

/** How many of each kind pass. */
export function byGroup(passed: readonly string[], failed: readonly string[]): readonly string[] {
  const groupOf = (name: string): string => GROUPS.find(([, names]) => names.test(name))?.[0] ?? '';
  return GROUPS.flatMap(([group]) => {
    const [good, bad] = [passed, failed].map((names) => names.filter((name) => groupOf(name) === group).length);
    const count = (good ?? 0) + (bad ?? 0);
    return count === 0 ? [] : [`${group.padEnd(30)}${String(good).padStart(4)} of ${count}`];
  });
}

function configurationOf({ protocol, hostname, port }: URL, users: SuiteOptions['users']): string {
  const section = (title: string, { name, accessKey, secretKey }: SuiteUser): string =>
    [
      `[${title}]`,
      `display_name = ${name}`,
      `user_id = ${name}`,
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

/** Where all that pytest says goes. */
export function logOf(suite: string): string {
  return path.join(suite, 'last-run.log');
}

/** What the program prints, which also goes to a log. Only one that can't be started is an error. */
function run(
  command: string,
  args: readonly string[],
  { suite }: SuiteOptions,
  environment: Readonly<Record<string, string>>,
): Promise<string> {
  const file = logOf(suite);
  const log = createWriteStream(file, { flags: 'a' });
  const child = spawn(command, args, {
    cwd: suite,
    env: { ...process.env, ...environment },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const begin = existsSync(file) ? readFileSync(file).length : 0;
  child.stdout.pipe(log, { end: false });
  child.stderr.pipe(log, { end: false });
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', () => {
      log.end(() => {
        resolve(readFileSync(file).subarray(begin).toString('utf8'));
      });
    });
  });
}
