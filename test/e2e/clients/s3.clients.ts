/**
 * Real S3 clients against a three-node cluster. Each client writes through one node and reads through another.
 */
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { installNodePackages, NODE_FOLDER, pythonProgram, requireProgram, run } from './installed.ts';
import { S3Ring } from './s3-ring.ts';

/** In some parts; 100 MB go through the two libraries of AWS. */
const LARGE_BYTES = 30_000_000;
const INSTALL_MS = 600_000;

const python = pythonProgram('python');
installNodePackages();

describe.each(['http', 'https'] as const)('over %s', (scheme) => {
  let ring: S3Ring;

  beforeAll(async () => {
    ring = await S3Ring.start(scheme);
  }, INSTALL_MS);
  afterAll(async () => {
    await ring.stop();
  });

  /** Some files and folders, one of them large. */
  function tree(name: string): string {
    const directory = path.join(ring.directory(name), 'files');
    mkdirSync(path.join(directory, 'sub folder'), { recursive: true });
    writeFileSync(path.join(directory, 'large'), randomBytes(LARGE_BYTES));
    writeFileSync(path.join(directory, 'empty'), '');
    for (let i = 0; i < 20; i++) writeFileSync(path.join(directory, 'sub folder', `ü ${i}+&.txt`), `text ${i}`);
    return directory;
  }

  async function expectSame(one: string, other: string): Promise<void> {
    expect(await run('diff', ['-r', one, other])).toBe('');
  }

  test('boto3', async () => {
    await run(python, [path.join(import.meta.dirname, 'boto3_client.py')], { env: ring.environment });
  });

  test("MinIO's library for Python", async () => {
    await run(python, [path.join(import.meta.dirname, 'minio_client.py')], { env: ring.environment });
  });

  test('the AWS SDK for JavaScript, signed links and forms of a browser', async () => {
    const input = readFileSync(path.join(import.meta.dirname, 'aws-sdk.mjs'));
    await run(process.execPath, ['--input-type=module', '-'], { cwd: NODE_FOLDER, env: ring.environment, input });
  });

  async function testAws(file: string, bucket: string): Promise<void> {
    const files = tree(bucket);
    const back = path.join(ring.directory(bucket), 'back');
    const aws = (index: 0 | 1, ...args: readonly string[]): Promise<string> =>
      run(file, ['--endpoint-url', ring.endpoint(index), 's3', ...args], { env: ring.environment });
    await aws(0, 'mb', `s3://${bucket}`);
    await aws(0, 'sync', '--no-progress', files, `s3://${bucket}/files`);
    expect(await aws(1, 'sync', '--no-progress', files, `s3://${bucket}/files`)).toBe('');
    await aws(1, 'cp', '--no-progress', `s3://${bucket}/files/large`, `s3://${bucket}/files/copy`);
    await aws(0, 'mv', '--no-progress', `s3://${bucket}/files/copy`, `s3://${bucket}/moved`);
    expect(await aws(1, 'ls', `s3://${bucket}/`)).toMatch(/PRE files\/\n.* 30000000 moved\n$/);
    await aws(1, 'sync', '--no-progress', `s3://${bucket}/files`, back);
    await expectSame(files, back);
    await aws(0, 'rb', '--force', `s3://${bucket}`);
    expect(await aws(1, 'ls')).not.toContain(bucket);
  }

  test('awscli 1', () => testAws(pythonProgram('aws'), 'awscli1'));
  test('awscli 2', () => testAws(requireProgram('aws'), 'awscli2'));

  test('s3cmd', async () => {
    const files = tree('s3cmd');
    const back = ring.directory('s3cmd-back');
    const s3cmd = (index: 0 | 1, ...args: readonly string[]): Promise<string> => {
      const { host } = new URL(ring.endpoint(index));
      const where = ['--host', host, '--host-bucket', host, '--no-progress'];
      const how = scheme === 'http' ? ['--no-ssl'] : ['--ca-certs', ring.certificate];
      return run(pythonProgram('s3cmd'), [...where, ...how, ...args], { env: ring.environment });
    };
    await s3cmd(0, 'mb', 's3://s3cmd');
    await s3cmd(0, 'sync', `${files}/`, 's3://s3cmd/files/');
    expect(await s3cmd(1, 'ls', 's3://s3cmd/files/')).toMatch(/ 30000000 +s3:\/\/s3cmd\/files\/large\n/);
    await s3cmd(1, 'cp', 's3://s3cmd/files/large', 's3://s3cmd/copy');
    expect(await s3cmd(0, 'info', 's3://s3cmd/copy')).toContain('File size: 30000000');
    await s3cmd(1, 'sync', 's3://s3cmd/files/', `${back}/`);
    await expectSame(files, back);
    await s3cmd(0, 'rb', '--recursive', '--force', 's3://s3cmd');
  });

  test('rclone', async () => {
    const file = requireProgram('rclone');
    const files = tree('rclone');
    const back = path.join(ring.directory('rclone'), 'back');
    const env: Record<string, string> = { ...ring.environment };
    for (const [name, index] of [
      ['ONE', 0],
      ['OTHER', 1],
    ] as const)
      Object.assign(env, {
        [`RCLONE_CONFIG_${name}_TYPE`]: 's3',
        [`RCLONE_CONFIG_${name}_PROVIDER`]: 'Other',
        [`RCLONE_CONFIG_${name}_ENV_AUTH`]: 'true',
        [`RCLONE_CONFIG_${name}_ENDPOINT`]: ring.endpoint(index),
      });
    // Which rclone can't use.
    delete env['AWS_CA_BUNDLE'];
    const authority = scheme === 'http' ? [] : ['--ca-cert', ring.certificate];
    const rcloneRun = (...args: readonly string[]): Promise<string> => run(file, [...authority, ...args], { env });
    await rcloneRun('sync', files, 'one:rclone/files');
    await rcloneRun('check', '--download', files, 'other:rclone/files');
    await rcloneRun('copyto', 'other:rclone/files/large', 'other:rclone/copy');
    await rcloneRun('sync', 'other:rclone/files', back);
    await expectSame(files, back);
    writeFileSync(path.join(files, 'empty'), 'not any more');
    await rcloneRun('sync', files, 'other:rclone/files');
    await rcloneRun('check', files, 'one:rclone/files');
    await rcloneRun('purge', 'one:rclone');
    expect(await rcloneRun('lsd', 'other:')).not.toContain('rclone');
  });

  test('restic, which restores while a node is killed', async () => {
    const file = requireProgram('restic');
    const files = tree('restic');
    const back = path.join(ring.directory('restic'), 'back');
    const env = { ...ring.environment, RESTIC_PASSWORD: 'restic', RESTIC_PROGRESS_FPS: '0.1' };
    const resticRun = (index: 0 | 1, ...args: readonly string[]): Promise<string> => {
      const authority = scheme === 'http' ? [] : ['--cacert', ring.certificate];
      return run(file, ['-r', `s3:${ring.endpoint(index)}/restic`, ...authority, ...args], { env });
    };
    await resticRun(0, 'init');
    await resticRun(0, 'backup', files);
    await resticRun(1, 'check', '--read-data');
    const restored = resticRun(1, 'restore', 'latest', '--target', back);
    await ring.kill(2);
    await restored;
    await expectSame(files, path.join(back, files));
    await ring.restart(2);
  });

  describe('mc', () => {
    function mc(args: readonly string[], input: Buffer | string = ''): Promise<string> {
      const { AWS_ACCESS_KEY_ID: key = '', AWS_SECRET_ACCESS_KEY: secret = '' } = ring.environment;
      const alias = (index: 0 | 1): string => ring.endpoint(index).replace('//', `//${key}:${secret}@`);
      const env = { ...ring.environment, MC_HOST_one: alias(0), MC_HOST_other: alias(1) };
      return run(requireProgram('mc'), ['--quiet', ...args], { env, input });
    }

    test('mirror', async () => {
      const files = tree('mc');
      const back = ring.directory('mc-back');
      await mc(['mb', 'one/mc-mirror']);
      await mc(['mirror', files, 'one/mc-mirror/files']);
      await mc(['mirror', 'other/mc-mirror/files', back]);
      await expectSame(files, back);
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

    test.each(['CRC32', 'CRC32-FO', 'CRC32C', 'CRC32C-FO', 'CRC64NVME', 'SHA1', 'SHA256'])(
      'cp --checksum %s, single-part and multipart',
      async (algorithm) => {
        const directory = ring.directory('mc-checksum');
        await mc(['mb', '--ignore-existing', 'one/mc-checksum']);
        for (const size of [1000, 17 * 2 ** 20]) {
          const [source, copy] = [path.join(directory, 'source'), path.join(directory, 'copy')];
          writeFileSync(source, randomBytes(size));
          await mc(['cp', '--checksum', algorithm, source, 'one/mc-checksum/object']);
          expect(await mc(['stat', 'other/mc-checksum/object'])).toContain(`${algorithm.replace('-FO', '')}:`);
          await mc(['cp', 'other/mc-checksum/object', copy]);
          await expectSame(source, copy);
        }
      },
    );

    test('versions and undo', async () => {
      await mc(['mb', '--with-versioning', 'one/mc-versions']);
      for (const text of ['first', 'second']) await mc(['pipe', '--part-size', '5MiB', 'one/mc-versions/object'], text);
      await mc(['rm', 'one/mc-versions/object']);
      expect(await mc(['ls', '--versions', 'other/mc-versions'])).toMatch(/v3 DEL.*\n.*v2 PUT.*\n.*v1 PUT/);
      await mc(['undo', '--last', '2', 'other/mc-versions/object']);
      expect(await mc(['cat', 'one/mc-versions/object'])).toBe('first');
      await mc(['rb', '--force', 'one/mc-versions']);
    });
  });
});
