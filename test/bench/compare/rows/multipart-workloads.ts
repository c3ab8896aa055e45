/** The rows that send multipart uploads. */
import { hash } from 'node:crypto';
import pMap from 'p-map';
import { createCrc, type CrcAlgorithm } from '../../../../src/common/encoding/crc.ts';
import type { S3Client } from '../s3-client.ts';
import { encodeWithTrailer, split, type Payload } from './aws-chunked.ts';
import type { ObjectSet } from './object-set.ts';
import { MIB, type Workload } from './workload.ts';

const PART_BYTES = 8 * MIB;

/** How a client sends the parts of an upload. */
export interface MultipartStyle {
  readonly algorithm: CrcAlgorithm;
  readonly partConcurrency: number;
  readonly encode: (part: Part, isTls: boolean) => Payload;
}

interface Part {
  readonly data: Buffer;
  /** The name of the checksum's header or trailer. */
  readonly name: string;
  readonly checksum: string;
  readonly sha256: string;
}

export const SDK_STYLE: MultipartStyle = {
  algorithm: 'CRC32',
  partConcurrency: 4,
  encode: ({ data, name, checksum }) => encodeWithTrailer(data, name, checksum, true),
};

/** `aws s3 cp` of version 2.36. It also sends `Expect: 100-continue`, which undici does not support. */
export const AWS_CLI_STYLE: MultipartStyle = {
  algorithm: 'CRC64NVME',
  partConcurrency: 10,
  encode: ({ data, name, checksum, sha256 }, isTls) =>
    isTls
      ? encodeWithTrailer(data, name, checksum, false)
      : { headers: { [name]: checksum, 'x-amz-content-sha256': sha256 }, body: data },
};

export function createMultipartUpload(objects: ObjectSet, style: MultipartStyle): Workload {
  const getUploads = objects.mapBodiesLazily((body) =>
    split(body, PART_BYTES).map((data) => hashPart(data, style.algorithm)),
  );
  return {
    id: objects.options.id,
    label: objects.options.label,
    ...objects.describeWrites(0.5),
    prepare: getUploads,
    operate: ({ client }, n) => uploadParts(client, objects.getKey(n), getUploads()[n] ?? [], style),
  };
}

function hashPart(data: Buffer, algorithm: CrcAlgorithm): Part {
  const crc = createCrc(algorithm);
  crc.update(data);
  const name = `x-amz-checksum-${algorithm.toLowerCase()}`;
  return { data, name, checksum: crc.digest().toString('base64'), sha256: hash('sha256', data) };
}

async function uploadParts(
  client: S3Client,
  key: string,
  parts: readonly Part[],
  { algorithm, partConcurrency, encode }: MultipartStyle,
): Promise<void> {
  const createHeaders = { 'x-amz-checksum-algorithm': algorithm };
  const { text } = await client.send({ method: 'POST', key, query: 'uploads=', headers: createHeaders });
  const query = `uploadId=${encodeURIComponent(/<UploadId>([^<]+)/.exec(text)?.[1] ?? '')}`;
  const uploadPart = async (part: Part, i: number): Promise<string> => {
    const { body, headers: payloadHeaders } = encode(part, client.isTls);
    const headers = { ...payloadHeaders, 'x-amz-sdk-checksum-algorithm': algorithm };
    const { etag } = await client.send({ method: 'PUT', key, query: `partNumber=${i + 1}&${query}`, headers, body });
    const checksum = `<Checksum${algorithm}>${part.checksum}</Checksum${algorithm}>`;
    return `<Part><PartNumber>${i + 1}</PartNumber><ETag>${etag}</ETag>${checksum}</Part>`;
  };
  const elements = await pMap(parts, uploadPart, { concurrency: partConcurrency });
  const body = Buffer.from(`<CompleteMultipartUpload>${elements.join('')}</CompleteMultipartUpload>`);
  await client.send({ method: 'POST', key, query, body });
}
