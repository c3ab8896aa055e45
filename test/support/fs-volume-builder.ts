/** Writes a volume of MinIO's file system mode, with the bucket "bkt". */
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { BodyCipher } from '../../src/compat/minio/admin/body-cipher.ts';
import type { MinioVolume } from '../../src/migration/sources/minio-volume/minio-volume.ts';
import { openMinioVolume } from '../../src/migration/sources/minio-volume/open-volume.ts';
import { NodeReadOnlyFiles } from '../../src/platform/runtime/conversion/node-read-only-files.ts';
import { NodeClock } from '../../src/platform/runtime/node-clock.ts';
import { deriveArgon2Key } from '../../src/platform/runtime/secrets/node-argon2.ts';
import { NodeRandom } from '../../src/platform/runtime/secrets/node-random.ts';
import type { SigningKey } from './sign-request.ts';

export class FsVolumeBuilder {
  readonly root: string;

  constructor(root = fs.mkdtempSync(path.join(tmpdir(), 'dht-fs-volume-'))) {
    this.root = root;
    this.write('.minio.sys/format.json', JSON.stringify({ version: '1', format: 'fs', fs: { version: '2' } }));
    this.write('bkt/', '');
  }

  /** Creates a file, or a directory if the name ends with a slash. Returns its path. */
  write(name: string, data: string | Buffer): string {
    const file = path.join(this.root, name);
    fs.mkdirSync(name.endsWith('/') ? file : path.dirname(file), { recursive: true });
    if (!name.endsWith('/')) fs.writeFileSync(file, data);
    return file;
  }

  /** Returns the path of the object's file. */
  putObject(key: string, data: string | Buffer, meta: object = {}, partSizes: readonly number[] = []): string {
    const parts = partSizes.map((size, i) => ({ number: i + 1, size }));
    const metadata = { version: '1.0.2', meta: { etag: hash('md5', data), ...meta }, parts };
    this.write(`.minio.sys/buckets/bkt/${key}/fs.json`, JSON.stringify(metadata));
    return this.write(`bkt/${key}`, data);
  }

  /** Adds a user with the policy "readwrite", as the releases from 2019-11 to 2021-04 do. */
  async putEncryptedUser({ id, secret }: SigningKey, root: SigningKey): Promise<void> {
    const cipher = new BodyCipher({ clock: new NodeClock(), random: new NodeRandom(), deriveArgon2Key });
    const documents = {
      [`users/${id}/identity.json`]: { version: 1, credentials: { accessKey: id, secretKey: secret, status: 'on' } },
      [`policydb/users/${id}.json`]: { version: 1, policy: 'readwrite' },
    };
    for (const [name, json] of Object.entries(documents)) {
      const bytes = await cipher.encrypt(`${root.id}:${root.secret}`, Buffer.from(JSON.stringify(json)));
      this.write(`.minio.sys/config/iam/${name}`, bytes);
    }
    this.write('.minio.sys/backend-encrypted', 'encrypted');
  }

  open(): Promise<MinioVolume> {
    return openMinioVolume(new NodeReadOnlyFiles(), [this.root]);
  }

  remove(): void {
    fs.rmSync(this.root, { recursive: true });
  }
}
