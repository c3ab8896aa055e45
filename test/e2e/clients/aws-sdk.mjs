/**
 * Tests the AWS SDK for JavaScript against two nodes, including presigned URLs and POST forms as a browser sends them.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import * as s3 from '@aws-sdk/client-s3';
import { Upload } from '@aws-sdk/lib-storage';
import { createPresignedPost } from '@aws-sdk/s3-presigned-post';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';

const { ENDPOINT: endpoint, OTHER_ENDPOINT: otherEndpoint } = process.env;
const client = new s3.S3Client({ endpoint, forcePathStyle: true });
const otherClient = new s3.S3Client({ endpoint: otherEndpoint, forcePathStyle: true });
const Bucket = 'aws-sdk';
await client.send(new s3.CreateBucketCommand({ Bucket }));
const origin = 'https://app.example';
const CORSRules = [{ AllowedOrigins: [origin], AllowedMethods: ['GET', 'PUT', 'POST'], AllowedHeaders: ['*'] }];
await client.send(new s3.PutBucketCorsCommand({ Bucket, CORSConfiguration: { CORSRules } }));

// A single PUT, then a multipart upload with checksums from a stream of unknown length.
await client.send(new s3.PutObjectCommand({ Bucket, Key: 'small', Body: 'hello' }));
const small = await otherClient.send(new s3.GetObjectCommand({ Bucket, Key: 'small', ChecksumMode: 'ENABLED' }));
assert.equal(await small.Body.transformToString(), 'hello');
const block = randomBytes(1024 * 1024);
const Body = Readable.from(Array.from({ length: 100 }, () => block));
await new Upload({ client, params: { Bucket, Key: 'large', Body } }).done();
const large = await otherClient.send(new s3.GetObjectCommand({ Bucket, Key: 'large' }));
let length = 0;
for await (const chunk of large.Body) length += chunk.length;
assert.equal(length, 100 * block.length);
const { Contents } = await otherClient.send(new s3.ListObjectsV2Command({ Bucket }));
assert.deepEqual(
  Contents.map(({ Key }) => Key),
  ['large', 'small'],
);

// Cross-origin browser requests, authorized only by the presigned URL or POST policy.
const browserHeaders = { origin, referer: `${origin}/`, 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'cors' };
const putUrl = await getSignedUrl(client, new s3.PutObjectCommand({ Bucket, Key: 'browser upload' }), {
  expiresIn: 60,
});
const preflight = await fetch(putUrl, {
  method: 'OPTIONS',
  headers: {
    ...browserHeaders,
    'access-control-request-method': 'PUT',
    'access-control-request-headers': 'content-type',
  },
});
assert.equal(preflight.status, 200);
assert.equal(preflight.headers.get('access-control-allow-origin'), origin);
const putResponse = await fetch(putUrl, {
  method: 'PUT',
  headers: { ...browserHeaders, 'content-type': 'text/plain' },
  body: 'put',
});
assert.equal(putResponse.status, 200, await putResponse.text());
const getUrl = await getSignedUrl(otherClient, new s3.GetObjectCommand({ Bucket, Key: 'browser upload' }), {
  expiresIn: 60,
});
const getResponse = await fetch(getUrl, { headers: browserHeaders });
assert.deepEqual([getResponse.status, await getResponse.text()], [200, 'put']);
assert.equal(getResponse.headers.get('access-control-allow-origin'), origin);
assert.equal((await fetch(getUrl.replace('browser%20upload', 'small'))).status, 403);

const { url, fields } = await createPresignedPost(client, {
  Bucket,
  Key: 'forms/${filename}',
  Conditions: [['content-length-range', 1, 1000]],
  Fields: { success_action_status: '201' },
});
async function post(text) {
  const form = new FormData();
  for (const [name, value] of Object.entries(fields)) form.append(name, value);
  form.append('file', new Blob([text], { type: 'text/plain' }), 'notes.txt');
  return await fetch(url, { method: 'POST', headers: { ...browserHeaders, 'sec-fetch-mode': 'navigate' }, body: form });
}
const postResponse = await post('posted');
assert.equal(postResponse.status, 201, await postResponse.text());
const form = await otherClient.send(new s3.GetObjectCommand({ Bucket, Key: 'forms/notes.txt' }));
assert.equal(await form.Body.transformToString(), 'posted');
assert.equal((await post('x'.repeat(1001))).status, 400);

const Objects = ['small', 'large', 'browser upload', 'forms/notes.txt'].map((Key) => ({ Key }));
await otherClient.send(new s3.DeleteObjectsCommand({ Bucket, Delete: { Objects } }));
await client.send(new s3.DeleteBucketCommand({ Bucket }));
