/** A write never succeeds without the encryption or Object Lock that it asks for, wherever it puts the header. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { S3Gateway, type S3Response } from '../../support/s3-gateway.ts';

type Headers = Readonly<Record<string, string>>;

const PROTECTIONS: Headers[] = [
  { 'x-amz-server-side-encryption': 'AES256' },
  { 'x-amz-object-lock-legal-hold': 'ON' },
  { 'x-amz-object-lock-mode': 'GOVERNANCE', 'x-amz-object-lock-retain-until-date': '2099-01-01T00:00:00Z' },
];

let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/files', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  await gateway.send('PUT', '/files/source', { body: 'data' });
});
afterAll(() => gateway.stop());

interface FormHeaders {
  readonly before?: Headers;
  readonly after?: Headers;
  readonly part?: Headers;
  readonly request?: Headers;
}

function postForm(key: string, { before = {}, after = {}, part = {}, request }: FormHeaders): Promise<S3Response> {
  const encode = (name: string, value: string, headers: Headers = {}): string => {
    const lines = Object.entries(headers).map((header) => `${header.join(': ')}\r\n`);
    return `--b\r\nContent-Disposition: form-data; name="${name}"\r\n${lines.join('')}\r\n${value}\r\n`;
  };
  const encodeAll = (fields: Headers): string[] => Object.entries(fields).map(([name, value]) => encode(name, value));
  const parts = [
    ...encodeAll({ key, ...before }),
    encode('file', 'data', part),
    ...encodeAll({ submit: 'Go', ...after }),
  ];
  const headers = { ...request, 'content-type': 'multipart/form-data; boundary=b' };
  return gateway.send('POST', '/files', { headers, body: `${parts.join('')}--b--\r\n` });
}

/** Returns the error codes of UploadPart, UploadPartCopy and CompleteMultipartUpload with the later headers. */
async function uploadParts(key: string, first: Headers, later: Headers): Promise<(string | null)[]> {
  const { text } = await gateway.send('POST', `/files/${key}?uploads`, { headers: first });
  const target = `/files/${key}?uploadId=${/<UploadId>(.*?)</.exec(text)?.[1]}`;
  const { etag } = (await gateway.send('PUT', `${target}&partNumber=1`, { body: 'data' })).headers;
  const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
  const body = `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
  return [
    await gateway.send('PUT', `${target}&partNumber=2`, { headers: later, body: 'data' }),
    await gateway.send('PUT', `${target}&partNumber=3`, { headers: { ...later, 'x-amz-copy-source': 'files/source' } }),
    await gateway.send('POST', target, { headers: later, body }),
  ].map(({ code }) => code);
}

describe.each(PROTECTIONS)('%j', (headers) => {
  test.each(['request', 'part', 'after'])('POST Object accepts it in "%s" only as a repetition', async (place) => {
    expect((await postForm('rejected', { [place]: headers })).code).toBe('InvalidArgument');
    expect((await gateway.send('HEAD', '/files/rejected')).status).toBe(404);
    expect((await postForm('form', { before: headers, [place]: headers })).status).toBe(204);
  });

  test('a multipart upload accepts it after CreateMultipartUpload only as a repetition', async () => {
    expect(await uploadParts('rejected', {}, headers)).toEqual(Array(3).fill('InvalidArgument'));
    expect(await uploadParts('parts', headers, headers)).toEqual([null, null, null]);
  });
});

test("headers that ask for nothing, or for the bucket's default encryption, are accepted", async () => {
  const headers = { 'x-amz-object-lock-legal-hold': 'OFF', 'x-amz-server-side-encryption-bucket-key-enabled': 'true' };
  expect(await uploadParts('parts', {}, headers)).toEqual([null, null, null]);
  const body =
    '<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>' +
    '</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>';
  await gateway.send('PUT', '/files?encryption', { body });
  const codes = await uploadParts('parts', {}, { 'x-amz-server-side-encryption': 'AES256' });
  await gateway.send('DELETE', '/files?encryption');
  expect(codes).toEqual([null, null, null]);
});

test.each(['x-amz-server-side-encryption-kms-key-id', 'x-amz-object-lock-legal-hold-status'])(
  'the misspelled header %s is rejected on a new object',
  async (name) => {
    const headers = { [name]: 'ON' };
    const responses = [
      await gateway.send('PUT', '/files/rejected', { headers }),
      await gateway.send('PUT', '/files/rejected', { headers: { ...headers, 'x-amz-copy-source': 'files/source' } }),
      await gateway.send('POST', '/files/rejected?uploads', { headers }),
      await postForm('rejected', { before: headers }),
    ];
    expect(responses.map(({ code }) => code)).toEqual(Array(4).fill('NotImplemented'));
  },
);
