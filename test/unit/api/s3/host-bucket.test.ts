import { expect, test } from '@jest/globals';
import { createHostBucketResolver } from '../../../../src/api/s3/host-bucket.ts';
import { reserveMinioHost } from '../../../../src/compat/minio/minio-routes.ts';
import { createFakeRequest } from '../../../support/fake-request.ts';

const resolve = reserveMinioHost(createHostBucketResolver('example.org', 'S3.example.org.', 'internal'), () => true);

test.each([
  ['photos.example.org', 'photos'],
  ['my.photos.internal:9000', 'my.photos'],
  ['Photos.s3.example.org.', 'photos'],
  ['s3.example.org', ''],
  ['example.org', ''],
  ['photos.notexample.org', ''],
  ['minio.internal', ''],
  ['minio.s3.example.org', ''],
])('among several domains, the host %s names the bucket "%s"', (host, bucket) => {
  expect(resolve(createFakeRequest({ method: 'GET', url: '/', headers: { host } }))).toBe(bucket);
});
