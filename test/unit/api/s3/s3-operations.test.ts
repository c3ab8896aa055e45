/** Routing of S3 requests, and the operation table in docs/reference/s3.md. */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { findOperation, S3_OPERATIONS } from '../../../../src/api/s3/s3-operations.ts';
import { parseBucketAndKey, parseQuery } from '../../../../src/api/s3/s3-request.ts';
import { S3Error } from '../../../../src/api/http/errors/s3-error.ts';

/** Returns the name of the operation, or the error code. */
function route(request: string, headers: Record<string, string> = {}): string {
  const [method = '', target = '', query = ''] = request.split(/[ ?]/);
  try {
    return findOperation(method, parseBucketAndKey(target, ''), { headers, query: parseQuery(query) }).name;
  } catch (error) {
    if (error instanceof S3Error) return error.code;
    throw error;
  }
}

test('docs/reference/s3.md lists exactly the implemented operations', () => {
  const document = readFileSync(path.resolve(import.meta.dirname, '../../../../docs/reference/s3.md'), 'utf8');
  const tables = document.slice(document.indexOf('## Operations'), document.indexOf('All other operations'));
  const listed = tables.match(/(?<= )(?:[A-Z][a-z\d]+){2,}(?=,| \|)/g);
  expect(new Set(listed)).toEqual(new Set(S3_OPERATIONS.map(({ name }) => name)));
});

test.each(S3_OPERATIONS.map(({ name, route }) => [route, name]))('%s reaches %s', (declared, name) => {
  const request = declared.replace(/ with (?:x-amz-copy-source)?/, '');
  expect(route(request, name.includes('Copy') ? { 'x-amz-copy-source': 'a/b' } : {})).toBe(name);
});

test.each([
  ['POST /photos', 'metadataConfiguration metadataTable'],
  ['GET /photos', 'session abac analytics default-storage-class intelligent-tiering inventory'],
  ['GET /photos', 'metadataConfiguration metadataTable metrics'],
  ['DELETE /photos', 'analytics intelligent-tiering inventory metadataConfiguration metadataTable metrics'],
  ['DELETE /photos/a', 'annotation'],
  ['GET /photos/a', 'annotation torrent part'],
  ['PUT /photos', 'abac accelerate analytics default-storage-class intelligent-tiering inventory'],
  ['PUT /photos', 'logging metrics requestPayment metadataAnnotationTable metadataInventoryTable metadataJournalTable'],
  ['PUT /photos/a', 'annotation renameObject encryption'],
  ['POST /photos/a', 'restore select'],
])('%s does not implement the subresources %s', (request, subresources) => {
  for (const name of subresources.split(' '))
    expect([name, route(`${request}?${name}`)]).toEqual([name, 'NotImplemented']);
});

test.each([
  ['DELETE /photos?acl', 'MethodNotAllowed'],
  ['DELETE /photos?versioning=1', 'MethodNotAllowed'],
  ['DELETE /photos?uploadId=1', 'MethodNotAllowed'],
  ['DELETE /photos/a?retention=x', 'MethodNotAllowed'],
  ['DELETE /photos/a?lifecycle=x', 'MethodNotAllowed'],
  ['PUT /photos/a?uploads=1', 'MethodNotAllowed'],
  ['PUT /photos?location=x', 'MethodNotAllowed'],
  ['GET /photos/a?uploads', 'MethodNotAllowed'],
  ['PUT /photos/a?restore=1', 'NotImplemented'],
  ['DELETE /photos?future-subresource', 'NotImplemented'],
  ['PUT /photos/a?future-subresource', 'NotImplemented'],
  ['DELETE /photos?policy&lifecycle', 'InvalidArgument'],
  ['PUT /photos/a?acl&tagging', 'InvalidArgument'],
  ['POST /photos?delete&metadataTable', 'InvalidArgument'],
])('%s does not fall back to another operation', (request, code) => {
  expect(route(request)).toBe(code);
});

test.each([
  ['PUT /photos/a?x-id=PutObject&_=1', 'PutObject'],
  ['GET /photos/a?nocache&session=1', 'GetObject'],
  ['PUT /photos/a?tagging&trace', 'PutObjectTagging'],
  ['GET /photos?list-type=1', 'ListObjects'],
  ['GET /photos?list-type=2&versions', 'ListObjectVersions'],
  ['OPTIONS /photos?uploads&acl', 'PreflightRequest'],
])('%s ignores parameters with no defined meaning', (request, name) => {
  expect(route(request)).toBe(name);
});
