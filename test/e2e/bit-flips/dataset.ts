/** The objects of the bit-flip sweep, and the checks of what a node serves and exports. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs/promises';
import path from 'node:path';
import * as S3 from '@aws-sdk/client-s3';
import type { SingleNode } from './single-node.ts';

export interface Expectation {
  readonly Bucket: string;
  readonly Key: string;
  /** Set for a noncurrent version. */
  readonly VersionId?: string | undefined;
  /** Null if the key is deleted. */
  readonly body: Buffer | null;
}

interface ManifestLine {
  readonly status?: string;
  readonly name?: string;
  readonly versionId?: string;
  readonly isLatest?: boolean;
  readonly file?: string;
}

export async function writeDataset({ s3 }: SingleNode, prefix: string): Promise<readonly Expectation[]> {
  const objects: Expectation[] = [];
  for (const isVersioned of [true, false]) {
    const Bucket = `${prefix}-${isVersioned ? 'versioned' : 'plain'}`;
    await s3.send(new S3.CreateBucketCommand({ Bucket }));
    if (isVersioned)
      await s3.send(new S3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }));
    const put = async (Key: string, size: number, isCurrent = true): Promise<void> => {
      const body = randomBytes(size);
      const encryption = Key === 'encrypted' ? ({ ServerSideEncryption: 'AES256' } as const) : {};
      const { VersionId } = await s3.send(new S3.PutObjectCommand({ Bucket, Key, Body: body, ...encryption }));
      if (isCurrent || isVersioned) objects.push({ Bucket, Key, body, VersionId: isCurrent ? undefined : VersionId });
    };
    const multipart = { Bucket, Key: 'multipart' };
    const { UploadId } = await s3.send(new S3.CreateMultipartUploadCommand(multipart));
    const parts = isVersioned ? [randomBytes(200_000)] : [randomBytes(5 * 2 ** 20), randomBytes(100)];
    const Parts: S3.CompletedPart[] = [];
    for (const [i, Body] of parts.entries()) {
      const { ETag } = await s3.send(new S3.UploadPartCommand({ ...multipart, UploadId, PartNumber: i + 1, Body }));
      Parts.push({ PartNumber: i + 1, ETag });
    }
    await s3.send(new S3.CompleteMultipartUploadCommand({ ...multipart, UploadId, MultipartUpload: { Parts } }));
    objects.push({ ...multipart, body: Buffer.concat(parts) });
    await put('encrypted', 300);
    for (const size of [600_000, 200]) {
      await put(`kept-${size}`, size);
      await put(`deleted-${size}`, size, false);
      await s3.send(new S3.DeleteObjectCommand({ Bucket, Key: `deleted-${size}` }));
      objects.push({ Bucket, Key: `deleted-${size}`, body: null });
      await put(`overwritten-${size}`, size, false);
      await put(`overwritten-${size}`, size);
    }
  }
  return objects;
}

/** Returns the number of reads that failed. */
export async function checkServed(node: SingleNode, objects: readonly Expectation[]): Promise<number> {
  let failures = 0;
  for (const { body, ...target } of objects) {
    const served = await node.s3
      .send(new S3.GetObjectCommand(target))
      .then(async ({ Body }) => Buffer.from((await Body?.transformToByteArray()) ?? []))
      .catch((error: Partial<S3.S3ServiceException>) => (error.$metadata?.httpStatusCode === 404 ? null : undefined));
    if (served === undefined) failures++;
    else assert(served === null ? body === null : body?.equals(served), `wrong response for ${JSON.stringify(target)}`);
  }
  assert(!(await fetch(`${node.url}/${objects[0]?.Bucket}`)).ok, 'an anonymous request succeeded');
  return failures;
}

/** Returns the number of objects that the export names as damaged. */
export async function checkExport(node: SingleNode, output: string, objects: readonly Expectation[]): Promise<number> {
  await fs.rm(output, { recursive: true, force: true });
  const command = ['export', '--data-dir', node.dataDirectory, '-o', output, '--versions', '--json'];
  const result = await node.run(...command, '--cluster-secret-file', path.join(node.dataDirectory, 'cluster-secret'));
  const lines = result.stdout.split('\n').map((line) => JSON.parse(line || '{}') as ManifestLine);
  let failures = 0;
  for (const { Bucket, Key, VersionId, body } of objects) {
    const label = `${Bucket}/${Key} ${VersionId ?? ''}\n${result.stderr}`;
    const ofKey = lines.filter(({ name }) => name === `${Bucket}/${Key}`);
    const line =
      ofKey.find(({ isLatest, versionId }) => (VersionId === undefined ? isLatest : versionId === VersionId)) ??
      ofKey.find(({ status, versionId }) => status === 'failed' && versionId === undefined);
    if (line?.status === 'failed') failures++;
    else if (line?.file === undefined) assert(body === null, `neither exported nor named: ${label}`);
    else assert(body?.equals(await fs.readFile(path.join(output, line.file))), `wrong bytes exported: ${label}`);
  }
  assert.equal(result.code, lines.some(({ status }) => status === 'failed') ? 1 : 0, result.stderr);
  return failures;
}
