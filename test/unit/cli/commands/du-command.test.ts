import { expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import { FakeAdapters, PROGRAM_OPTIONS, jsonResponse } from './fake-adapters.ts';

test.each([
  ['s3://photos', ''],
  ['s3://photos/a', 'a/'],
  ['s3://photos/a/', 'a/'],
])('du %s lists the prefix "%s"', async (uri, prefix) => {
  const adapters = new FakeAdapters();
  adapters.responses = ['ListVersionsResult', 'ListMultipartUploadsResult'].map((root) => ({
    ...jsonResponse(200, {}),
    body: Buffer.from(`<${root}><IsTruncated>false</IsTruncated></${root}>`),
  }));
  await runCommandLine(['du', uri], adapters.createDeps(), PROGRAM_OPTIONS);
  expect(adapters.requests.map(({ url }) => new URL(url).searchParams.get('prefix') ?? '')).toEqual([prefix, prefix]);
});
