/** Applications against a three-node cluster, with only the settings that docs/guides/applications.md gives. */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { waitUntil } from '../../support/program.ts';
import { readPage } from './examples.ts';
import { CACHE_DIRECTORY, requirePythonProgram, run } from './installed.ts';
import { Postgres } from './postgres.ts';
import { S3Cluster } from './s3-cluster.ts';

/** Must match the Hadoop that PySpark bundles. */
const S3A_PACKAGE = 'org.apache.hadoop:hadoop-aws:3.5.0';
/** The first run of Spark downloads the AWS SDK. */
const SPARK_TIMEOUT_MS = 540_000;

const requireApplication = (name: string): string => requirePythonProgram(name, 'applications-requirements.txt');
const python = requireApplication('python');
const page = await readPage('docs/guides/applications.md');
let cluster: S3Cluster;

beforeAll(async () => {
  cluster = await S3Cluster.start('http');
  const { id, secret } = cluster.credential;
  const request = { method: 'PUT', headers: { authorization: `Bearer ${id}:${secret}` } };
  for (const bucket of ['spark', 'delta', 'barman'])
    expect((await fetch(`${cluster.endpoint(0)}/${bucket}`, request)).status).toBe(200);
});
afterAll(() => cluster.stop());

/** Returns the code spans in the application's row of the page. */
function readSettings(application: string, node: 0 | 1 = 0): string[] {
  const row = page.split('\n').find((line) => line.startsWith(`| ${application} `)) ?? '';
  const settings = row.split('`').filter((_, index) => index % 2 === 1);
  expect(settings).not.toEqual([]);
  return settings.map((setting) => setting.replace('http://localhost:9000', cluster.endpoint(node)));
}

test('Spark writes, overwrites and queries a Parquet table through S3A', async () => {
  const settings = [...readSettings('Spark'), `spark.jars.ivy=${CACHE_DIRECTORY}/ivy`, 'spark.ui.enabled=false'];
  const flags = ['--master=local[2]', `--packages=${S3A_PACKAGE}`, ...settings.map((setting) => `--conf=${setting}`)];
  await run(requireApplication('spark-submit'), [...flags, path.join(import.meta.dirname, 'spark_job.py')], {
    cwd: cluster.directory('spark'),
    env: { ...cluster.environment, PYSPARK_PYTHON: python, PYSPARK_DRIVER_PYTHON: python, SPARK_LOCAL_IP: '127.0.0.1' },
    timeout: SPARK_TIMEOUT_MS,
  });
});

test('delta-rs loses no commit of concurrent writers, and compacts the table', async () => {
  const script = path.join(import.meta.dirname, 'delta_table.py');
  await run('env', [...readSettings('delta-rs'), python, script], { env: cluster.environment });
});

test('barman-cloud restores a base backup, and the later writes from the WAL archive', async () => {
  const barman = (command: string, node: 0 | 1, args: readonly string[]): Promise<string> => {
    const flags = readSettings('barman-cloud', node);
    const location = ['s3://barman/backups', 'main'];
    return run(requireApplication(`barman-cloud-${command}`), [...flags, ...location, ...args], {
      env: cluster.environment,
    });
  };
  const insertRows = 'insert into events select n, md5(n::text) from generate_series(1, 200000) n';
  const summarize = 'select count(*), sum(hashtext(value)) from events';

  // The servers may run as another user, who cannot run barman, so their WAL passes through a directory.
  await using source = new Postgres();
  await using restored = new Postgres();
  const [outgoing, incoming] = [path.join(source.directory, 'wal'), path.join(restored.directory, 'wal')];
  for (const directory of [outgoing, incoming]) mkdirSync(directory);
  await source.initialize();
  await source.start({ archive_mode: 'on', archive_command: `cp %p ${outgoing}/%f` });
  await source.query(`create table events (id int, value text); ${insertRows}`);
  await barman('backup', 0, [...source.connectionFlags, '--immediate-checkpoint', '--min-chunk-size=5MB']);
  await source.query(insertRows);
  const expected = await source.query(summarize);
  await source.stop();
  const segments = readdirSync(outgoing).filter((name) => !name.endsWith('.backup'));
  for (const segment of segments) await barman('wal-archive', 0, [path.join(outgoing, segment), '--gzip']);

  await barman('restore', 1, ['latest', restored.dataDirectory]);
  for (const segment of segments) await barman('wal-restore', 1, [segment, path.join(incoming, segment)]);
  writeFileSync(path.join(restored.dataDirectory, 'recovery.signal'), '');
  await restored.start({ restore_command: `cp ${incoming}/%f %p` });
  const isRecovered = async (): Promise<boolean> => (await restored.query('select pg_is_in_recovery()')) === 'f';
  await waitUntil(isRecovered, () => 'PostgreSQL is still recovering');
  expect([await restored.query(summarize), expected]).toEqual([expected, expect.stringMatching(/^400000\|/)]);
});
