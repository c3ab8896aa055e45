/** Writes a volume of MinIO's file system mode, with the bucket "bkt". */
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import type { MinioVolume } from '../../src/migration/sources/minio-volume/minio-volume.ts';
import { openMinioVolume } from '../../src/migration/sources/minio-volume/open-volume.ts';
import { NodeReadOnlyFiles } from '../../src/platform/runtime/conversion/node-read-only-files.ts';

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

  open(): Promise<MinioVolume> {
    return openMinioVolume(new NodeReadOnlyFiles(), [this.root]);
  }

  remove(): void {
    fs.rmSync(this.root, { recursive: true });
  }
}
