/**
 * Real S3 clients against a three-node cluster. Each client writes through one node and reads through another.
 */
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { installNodePackages, NODE_DIRECTORY, requirePythonProgram, requireProgram, run } from './installed.ts';
import { runWithLostResponses } from './lost-responses.ts';
import { S3Cluster } from './s3-cluster.ts';
import { IS_LONG_RUN, scaled } from '../../support/long-run.ts';

/** Large enough for a multipart upload. The boto3 and AWS SDK scripts test 100 MB objects separately. */
const LARGE_BYTES = scaled(17_000_000, 30_000_000);
const SETUP_TIMEOUT_MS = 600_000;
const CHECKSUM_ALGORITHMS = ['CRC32', 'CRC32-FO', 'CRC32C', 'CRC32C-FO', 'CRC64NVME', 'SHA1', 'SHA256'];
const SHORT_RUN_ALGORITHMS = { http: ['CRC32-FO', 'SHA256'], https: ['CRC32C'] };

const python = requirePythonProgram('python');
installNodePackages();

describe.each(['http', 'https'] as const)('over %s', (scheme) => {
  let cluster: S3Cluster;

  beforeAll(async () => {
    cluster = await S3Cluster.start(scheme);
  }, SETUP_TIMEOUT_MS);
  afterAll(async () => {
    await cluster.stop();
  });

  /** The short form runs most clients over only one scheme. nginx.clients.ts runs boto3 over HTTP. */
  const runsOver = (shortFormScheme: typeof scheme): boolean => IS_LONG_RUN || scheme === shortFormScheme;

  /** Creates a directory tree with one large, one empty and several small files. */
  function createTree(name: string): string {
    const directory = path.join(cluster.directory(name), 'files');
    mkdirSync(path.join(directory, 'sub folder'), { recursive: true });
    writeFileSync(path.join(directory, 'large'), randomBytes(LARGE_BYTES));
    writeFileSync(path.join(directory, 'empty'), '');
    for (let i = 0; i < 20; i++) writeFileSync(path.join(directory, 'sub folder', `ü ${i}+&.txt`), `text ${i}`);
    return directory;
  }

  async function expectSameContent(expectedPath: string, actualPath: string): Promise<void> {
    expect(await run('diff', ['-r', expectedPath, actualPath])).toBe('');
  }

  if (runsOver('https'))
    test('boto3', async () => {
      await run(python, [path.join(import.meta.dirname, 'boto3_client.py')], { env: cluster.environment });
    });

  test('MinIO Python SDK', async () => {
    await run(python, [path.join(import.meta.dirname, 'minio_client.py')], { env: cluster.environment });
  });

  test('AWS SDK for JavaScript, including presigned URLs and POST forms', async () => {
    const input = readFileSync(path.join(import.meta.dirname, 'aws-sdk.mjs'));
    await run(process.execPath, ['--input-type=module', '-'], { cwd: NODE_DIRECTORY, env: cluster.environment, input });
  });

  if (scheme === 'http') {
    test('a write that boto3 retries through another node takes effect once', () =>
      runWithLostResponses(cluster, 'boto3-retries', (env) =>
        run(python, [path.join(import.meta.dirname, 'boto3_retries.py')], { env }),
      ));

    test('a write that the AWS SDK for JavaScript retries through another node takes effect once', () => {
      const input = readFileSync(path.join(import.meta.dirname, 'aws-sdk-retries.mjs'));
      return runWithLostResponses(cluster, 'aws-sdk-retries', (env) =>
        run(process.execPath, ['--input-type=module', '-'], { cwd: NODE_DIRECTORY, env, input }),
      );
    });
  }

  // Its C library finds the ETag of a part only if the header has that spelling.
  if (scheme === 'http')
    test('samtools', async () => {
      const { id, secret } = cluster.credential;
      const headers = { authorization: `Bearer ${id}:${secret}` };
      expect((await fetch(`${cluster.endpoint(0)}/reads`, { method: 'PUT', headers })).status).toBe(200);
      const samtools = (index: 0 | 1, args: readonly string[], input = ''): Promise<string> => {
        const { host } = new URL(cluster.endpoint(index));
        const env = { ...cluster.environment, HTS_S3_HOST: host, HTS_S3_ADDRESS_STYLE: 'path' };
        return run(requireProgram('samtools'), ['view', ...args], { env, input });
      };
      const url = 's3+http://reads/sample.bam';
      const alignment = 'r1\t4\t*\t0\t0\t*\t*\t0\t0\tACGT\t*\n';
      await samtools(0, ['--bam', '--output', url, '-'], `@HD\tVN:1.6\n${alignment}`);
      expect(await samtools(1, [url])).toBe(alignment);
    });

  async function testAws(executable: string, bucket: string): Promise<void> {
    const files = createTree(bucket);
    const downloadDirectory = path.join(cluster.directory(bucket), 'back');
    const aws = (index: 0 | 1, ...args: readonly string[]): Promise<string> =>
      run(executable, ['--endpoint-url', cluster.endpoint(index), 's3', ...args], { env: cluster.environment });
    await aws(0, 'mb', `s3://${bucket}`);
    await aws(0, 'sync', '--no-progress', files, `s3://${bucket}/files`);
    expect(await aws(1, 'sync', '--no-progress', files, `s3://${bucket}/files`)).toBe('');
    await aws(1, 'cp', '--no-progress', `s3://${bucket}/files/large`, `s3://${bucket}/files/copy`);
    await aws(0, 'mv', '--no-progress', `s3://${bucket}/files/copy`, `s3://${bucket}/moved`);
    expect(await aws(1, 'ls', `s3://${bucket}/`)).toMatch(new RegExp(`PRE files/\n.* ${LARGE_BYTES} moved\n$`));
    await aws(1, 'sync', '--no-progress', `s3://${bucket}/files`, downloadDirectory);
    await expectSameContent(files, downloadDirectory);
    await aws(0, 'rb', '--force', `s3://${bucket}`);
    expect(await aws(1, 'ls')).not.toContain(bucket);
  }

  if (runsOver('http')) test('awscli 1', () => testAws(requirePythonProgram('aws'), 'awscli1'));
  if (runsOver('https')) test('awscli 2', () => testAws(requireProgram('aws'), 'awscli2'));

  async function testS3cmd(): Promise<void> {
    const files = createTree('s3cmd');
    const downloadDirectory = cluster.directory('s3cmd-back');
    const s3cmd = (index: 0 | 1, ...args: readonly string[]): Promise<string> => {
      const { host } = new URL(cluster.endpoint(index));
      const hostFlags = ['--host', host, '--host-bucket', host, '--no-progress'];
      const tlsFlags = scheme === 'http' ? ['--no-ssl'] : ['--ca-certs', cluster.certificate];
      return run(requirePythonProgram('s3cmd'), [...hostFlags, ...tlsFlags, ...args], { env: cluster.environment });
    };
    await s3cmd(0, 'mb', 's3://s3cmd');
    await s3cmd(0, 'sync', `${files}/`, 's3://s3cmd/files/');
    expect(await s3cmd(1, 'ls', 's3://s3cmd/files/')).toMatch(new RegExp(` ${LARGE_BYTES} +s3://s3cmd/files/large\n`));
    await s3cmd(1, 'cp', 's3://s3cmd/files/large', 's3://s3cmd/copy');
    expect(await s3cmd(0, 'info', 's3://s3cmd/copy')).toContain(`File size: ${LARGE_BYTES}`);
    await s3cmd(1, 'sync', 's3://s3cmd/files/', `${downloadDirectory}/`);
    await expectSameContent(files, downloadDirectory);
    await s3cmd(0, 'rb', '--recursive', '--force', 's3://s3cmd');
  }

  if (runsOver('http')) test('s3cmd', testS3cmd);

  async function testRclone(): Promise<void> {
    const executable = requireProgram('rclone');
    const files = createTree('rclone');
    const downloadDirectory = path.join(cluster.directory('rclone'), 'back');
    const env: Record<string, string> = { ...cluster.environment };
    for (const [name, index] of [
      ['ONE', 0],
      ['OTHER', 1],
    ] as const)
      Object.assign(env, {
        [`RCLONE_CONFIG_${name}_TYPE`]: 's3',
        [`RCLONE_CONFIG_${name}_PROVIDER`]: 'Other',
        [`RCLONE_CONFIG_${name}_ENV_AUTH`]: 'true',
        [`RCLONE_CONFIG_${name}_ENDPOINT`]: cluster.endpoint(index),
      });
    // rclone does not support this variable.
    delete env['AWS_CA_BUNDLE'];
    const tlsFlags = scheme === 'http' ? [] : ['--ca-cert', cluster.certificate];
    const runRclone = (...args: readonly string[]): Promise<string> => run(executable, [...tlsFlags, ...args], { env });
    await runRclone('sync', files, 'one:rclone/files');
    await runRclone('check', '--download', files, 'other:rclone/files');
    await runRclone('copyto', 'other:rclone/files/large', 'other:rclone/copy');
    await runRclone('sync', 'other:rclone/files', downloadDirectory);
    await expectSameContent(files, downloadDirectory);
    writeFileSync(path.join(files, 'empty'), 'no longer empty');
    await runRclone('sync', files, 'other:rclone/files');
    await runRclone('check', files, 'one:rclone/files');
    await runRclone('purge', 'one:rclone');
    expect(await runRclone('lsd', 'other:')).not.toContain('rclone');
  }

  if (runsOver('https')) test('rclone', testRclone);

  async function testRestic(): Promise<void> {
    const executable = requireProgram('restic');
    const files = createTree('restic');
    const downloadDirectory = path.join(cluster.directory('restic'), 'back');
    const env = { ...cluster.environment, RESTIC_PASSWORD: 'restic', RESTIC_PROGRESS_FPS: '0.1' };
    const runRestic = (index: 0 | 1, ...args: readonly string[]): Promise<string> => {
      const tlsFlags = scheme === 'http' ? [] : ['--cacert', cluster.certificate];
      return run(executable, ['-r', `s3:${cluster.endpoint(index)}/restic`, ...tlsFlags, ...args], { env });
    };
    await runRestic(0, 'init');
    await runRestic(0, 'backup', files);
    await runRestic(1, 'check', '--read-data');
    const restore = runRestic(1, 'restore', 'latest', '--target', downloadDirectory);
    await cluster.kill(2);
    await restore;
    await expectSameContent(files, path.join(downloadDirectory, files));
    await cluster.restart(2);
  }

  if (runsOver('https')) test('restic, with a node killed during the restore', testRestic);

  describe('mc', () => {
    function mc(args: readonly string[], input: Buffer | string = ''): Promise<string> {
      const { AWS_ACCESS_KEY_ID: key = '', AWS_SECRET_ACCESS_KEY: secret = '' } = cluster.environment;
      const alias = (index: 0 | 1): string => cluster.endpoint(index).replace('//', `//${key}:${secret}@`);
      const env = { ...cluster.environment, MC_HOST_one: alias(0), MC_HOST_other: alias(1) };
      return run(requireProgram('mc'), ['--quiet', ...args], { env, input });
    }

    test('mirror', async () => {
      const files = createTree('mc');
      const downloadDirectory = cluster.directory('mc-back');
      await mc(['mb', 'one/mc-mirror']);
      await mc(['mirror', files, 'one/mc-mirror/files']);
      await mc(['mirror', 'other/mc-mirror/files', downloadDirectory]);
      await expectSameContent(files, downloadDirectory);
      await mc(['rb', '--force', 'one/mc-mirror']);
    });

    test('pipe', async () => {
      const text = randomBytes(3 * 2 ** 20).toString('hex');
      await mc(['mb', 'one/mc-pipe']);
      for (const input of ['short', text]) {
        await mc(['pipe', '--part-size', '5MiB', 'one/mc-pipe/object'], input);
        expect((await mc(['cat', 'other/mc-pipe/object'])) === input).toBe(true);
      }
    });

    test.each(IS_LONG_RUN ? CHECKSUM_ALGORITHMS : SHORT_RUN_ALGORITHMS[scheme])(
      'cp --checksum %s, single-part and multipart',
      async (algorithm) => {
        const directory = cluster.directory('mc-checksum');
        await mc(['mb', '--ignore-existing', 'one/mc-checksum']);
        for (const size of [1000, 17 * 2 ** 20]) {
          const [source, copy] = [path.join(directory, 'source'), path.join(directory, 'copy')];
          writeFileSync(source, randomBytes(size));
          await mc(['cp', '--checksum', algorithm, source, 'one/mc-checksum/object']);
          expect(await mc(['stat', 'other/mc-checksum/object'])).toContain(`${algorithm.replace('-FO', '')}:`);
          await mc(['cp', 'other/mc-checksum/object', copy]);
          await expectSameContent(source, copy);
        }
      },
    );

    if (runsOver('http'))
      test('versions and undo', async () => {
        await mc(['mb', '--with-versioning', 'one/mc-versions']);
        for (const text of ['first', 'second'])
          await mc(['pipe', '--part-size', '5MiB', 'one/mc-versions/object'], text);
        await mc(['rm', 'one/mc-versions/object']);
        expect(await mc(['ls', '--versions', 'other/mc-versions'])).toMatch(/v3 DEL.*\n.*v2 PUT.*\n.*v1 PUT/);
        await mc(['undo', '--last', '2', 'other/mc-versions/object']);
        expect(await mc(['cat', 'one/mc-versions/object'])).toBe('first');
        await mc(['rb', '--force', 'one/mc-versions']);
      });
  });
});
