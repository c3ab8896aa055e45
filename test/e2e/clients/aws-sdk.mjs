/** The AWS SDK for JavaScript against two nodes, and a browser that gets links and forms from it. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import * as s3 from '@aws-sdk/client-s3';
import { Upload } from '@aws-sdk/lib-storage';
import { createPresignedPost } from '@aws-sdk/s3-presigned-post';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';

const { ENDPOINT: endpoint, OTHER_ENDPOINT: otherEndpoint } = process.env;
const one = new s3.S3Client({ endpoint, forcePathStyle: true });
const other = new s3.S3Client({ endpoint: otherEndpoint, forcePathStyle: true });
const Bucket = 'aws-sdk';
await one.send(new s3.CreateBucketCommand({ Bucket }));
const origin = 'https://app.example';
const CORSRules = [{ AllowedOrigins: [origin], AllowedMethods: ['GET', 'PUT', 'POST'], AllowedHeaders: ['*'] }];
await one.send(new s3.PutBucketCorsCommand({ Bucket, CORSConfiguration: { CORSRules } }));

// A small object, and a stream of unknown length, in parts with checksums.
await one.send(new s3.PutObjectCommand({ Bucket, Key: 'small', Body: 'hello' }));
const small = await other.send(new s3.GetObjectCommand({ Bucket, Key: 'small', ChecksumMode: 'ENABLED' }));
assert.equal(await small.Body.transformToString(), 'hello');
const piece = randomBytes(1024 * 1024);
const Body = Readable.from(Array.from({ length: 100 }, () => piece));
await new Upload({ client: one, params: { Bucket, Key: 'large', Body } }).done();
const large = await other.send(new s3.GetObjectCommand({ Bucket, Key: 'large' }));
let length = 0;
for await (const chunk of large.Body) length += chunk.length;
assert.equal(length, 100 * piece.length);
const { Contents } = await other.send(new s3.ListObjectsV2Command({ Bucket }));
assert.deepEqual(
  Contents.map(({ Key }) => Key),
  ['large', 'small'],
);

// A page of another site, as a browser sends for it. It has no key.
const page = { origin, referer: `${origin}/`, 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'cors' };
const putUrl = await getSignedUrl(one, new s3.PutObjectCommand({ Bucket, Key: 'from a page' }), { expiresIn: 60 });
const asked = await fetch(putUrl, {
  method: 'OPTIONS',
  headers: { ...page, 'access-control-request-method': 'PUT', 'access-control-request-headers': 'content-type' },
});
assert.equal(asked.status, 200);
assert.equal(asked.headers.get('access-control-allow-origin'), origin);
const put = await fetch(putUrl, { method: 'PUT', headers: { ...page, 'content-type': 'text/plain' }, body: 'put' });
assert.equal(put.status, 200, await put.text());
const getUrl = await getSignedUrl(other, new s3.GetObjectCommand({ Bucket, Key: 'from a page' }), { expiresIn: 60 });
const got = await fetch(getUrl, { headers: page });
assert.deepEqual([got.status, await got.text()], [200, 'put']);
assert.equal(got.headers.get('access-control-allow-origin'), origin);
assert.equal((await fetch(getUrl.replace('from%20a%20page', 'small'))).status, 403);

const { url, fields } = await createPresignedPost(one, {
  Bucket,
  Key: 'forms/${filename}',
  Conditions: [['content-length-range', 1, 1000]],
  Fields: { success_action_status: '201' },
});
async function post(text) {
  const form = new FormData();
  for (const [name, value] of Object.entries(fields)) form.append(name, value);
  form.append('file', new Blob([text], { type: 'text/plain' }), 'notes.txt');
  return await fetch(url, { method: 'POST', headers: { ...page, 'sec-fetch-mode': 'navigate' }, body: form });
}
const posted = await post('posted');
assert.equal(posted.status, 201, await posted.text());
const form = await other.send(new s3.GetObjectCommand({ Bucket, Key: 'forms/notes.txt' }));
assert.equal(await form.Body.transformToString(), 'posted');
assert.equal((await post('x'.repeat(1001))).status, 400);

const Objects = ['small', 'large', 'from a page', 'forms/notes.txt'].map((Key) => ({ Key }));
await other.send(new s3.DeleteObjectsCommand({ Bucket, Delete: { Objects } }));
await one.send(new s3.DeleteBucketCommand({ Bucket }));
