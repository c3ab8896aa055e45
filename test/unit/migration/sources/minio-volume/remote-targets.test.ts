import { expect, test } from '@jest/globals';
import { decodeRemoteTargets } from '../../../../../src/migration/sources/minio-volume/remote-targets.ts';

/** MinIO RELEASE.2025-01-20T14-49-07Z wrote these with this key. */
const KMS_KEY = Buffer.alloc(32, 'k');
const CONTENT =
  'IABrAqNXERqD+GeSNXOZicRZYLLffOFYi1cd/dmRK47QWNs8j5nz5YGqsXLFcsZ/+9a4yzzhMLdNKw2sxv4aKgX6VV2YaN/GvBSLuDyKmWGAGFQD' +
  '9q1EUachRggFRLScSnfm33EafOoMHku37EWq4ymcLzT5+TWGkgcKfEjZq8hkSQEW4cl3HGxxD6cVPvHx8b8sDBBO6xvJL1uK7sz0HYI+y07PyPBg' +
  'sGu02MYL5CE8h0LpzXyUQnNiMfnbuWCcMrl6rdBNKcJO6rjaZXgy79wjyR6Ivc0LyYrEpR1hR82AYP1VposaWLuyK41iou3njwCq6DUYHcdX+PH9' +
  'C7WIkSNrnCIB/wJQt0qATRtpUQ65sos3zwEj+NuXD9dIVBpjhdGCn5Qu2fDkuySgwpVBPP2Ftj0D0UnipNze5zkM+GfYWR3sFVycUfYaaxlbE+hf' +
  'EmyDX+2VMUtzz1yY0WmB8MwvqACFmYfxh04dcLFR88FGzegmadzL7+HqsF+9z9SdoYFoLlfbxgbDHHZhk+k2+hIsqh/VXC1+2PUwimG8iXFHSl3m' +
  'SiKpeqcV85GZPv7nBDmM7fK/2spFIKrCcj+Jbj5cGRrEXx+e8NNrT9XLIkQb86H6LQs1Ym+o3E8Es0OfakjL76JDybV2UTdjc8B4CqmKAGl+B8mM' +
  '755c7WahG2r1Wl3AkJEruv5TpiDeWGYc5vPvh/+vJDnnHiUjPc1utmVi41J61GumTP6FUfd/ptbapSXNbxSW6+q17IJW711jKe911hwS1y/RCKjx' +
  'CH9+dGGAZeZvi3qSy6lT/uxk/ozOel25/jdpZaAkU2ipZHAcxiKx9H4xS88/+jWqIbtIYWZeNpLLUW+YWHH3Dg==';
const ENCRYPTION = {
  'X-Minio-Internal-Server-Side-Encryption-Iv': 'w7N/fecY3E6Hh8drW2JjUaZm06BHzHOJveG8ONDzQIg=',
  'X-Minio-Internal-Server-Side-Encryption-S3-Kms-Key-Id': 'key',
  'X-Minio-Internal-Server-Side-Encryption-S3-Kms-Sealed-Key':
    'KpCiIXlxIZnYtwWFGh469w0tohrD2zCJM0Wd9dJUs83m8L+cckReG13diQN43VjwsQKdGXRctvABr6RIliCKsmcpLAcybOw8WuzOYg==',
  'X-Minio-Internal-Server-Side-Encryption-S3-Sealed-Key':
    'IAAfAPXlx8I+ZY8wKTW76c1thLu4etgg55U5wjq6i7J88OV9SuVL9o7/zhm2EExW7hudySwBh4TNjUdGXAhEzg==',
  'X-Minio-Internal-Server-Side-Encryption-Seal-Algorithm': 'DAREv2-HMAC-SHA256',
};

test('encrypted remote targets are read only with the KMS key that MinIO had', () => {
  const targetFile = { content: Buffer.from(CONTENT, 'base64'), encryption: Buffer.from(JSON.stringify(ENCRYPTION)) };
  const bucket = { name: 'invoices', createdMs: null, settings: {}, problem: null, targetFile };
  expect(decodeRemoteTargets(bucket, KMS_KEY)).toEqual([
    {
      arn: 'arn:minio:replication::ef638451-61f8-41b4-8436-efa3360fe136:invoices',
      endpoint: 'http://127.0.0.1:54067',
      region: 'us-east-1',
      bucket: 'invoices',
      isSynchronous: false,
      accessKey: 'root',
      secretKey: 'root-secret-0123456789abcdef',
    },
  ]);
  for (const key of [undefined, Buffer.alloc(32)]) expect(decodeRemoteTargets(bucket, key)).toEqual([]);
});
