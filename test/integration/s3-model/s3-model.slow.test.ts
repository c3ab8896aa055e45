/**
 * Checks the gateway against the S3 API model that ships with the AWS SDK. Every request field ("input member") of
 * every implemented operation must change the response or a subsequent read. Every response field ("output member")
 * must appear in some response. Exceptions are listed in exemptions.ts. An SDK upgrade that adds members fails this
 * test.
 */
import { S3ServiceException } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { S3_OPERATIONS } from '../../../src/api/s3/s3-operations.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { invoke, listPaths, MODEL_OPERATIONS, withMember, type Shape } from './api-model.ts';
import { IGNORED_INPUTS, OMITTED_OUTPUTS, type Exemption } from './exemptions.ts';
import {
  createFixture,
  completeStartedUpload,
  getSampleValues,
  getScenarios,
  type InvokeS3Operation,
} from './requests.ts';

const IMPLEMENTED_OPERATIONS = MODEL_OPERATIONS.filter(({ name }) =>
  S3_OPERATIONS.some((operation) => operation.name === name),
);

let gateway: S3Gateway;
let s3: InvokeS3Operation;
let versionId: unknown;
let restoreFixture: () => Promise<void>;
const seenOutputs = new Set<string>();

/** Collapses all checksum members into one name, because s3-checksums.slow.test.ts covers each algorithm. */
const toOutputName = (operation: string, path: string): string =>
  `${operation}.${path.replace(/Checksum(?:CRC|SHA|MD5|XXHASH)\w*$/, 'Checksum<algorithm>')}`;
const isExempt = (exemptions: readonly Exemption[], name: string): boolean =>
  exemptions.some(([members]) => members.test(name));

beforeAll(async () => {
  gateway = await S3Gateway.start();
  const client = gateway.client(undefined, {
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
  });
  // Corrupt the checksum that the SDK computes for ChecksumAlgorithm, because only a wrong value shows that the gateway
  // verifies checksums.
  client.middlewareStack.add(
    (next) => (context) => {
      const { headers } = context.request as { headers: Record<string, string> };
      if ('x-amz-checksum-sha1' in headers) headers['x-amz-checksum-sha1'] = Buffer.alloc(20).toString('base64');
      return next(context);
    },
    { step: 'finalizeRequest', priority: 'high' },
  );
  s3 = async (operation, input) => {
    const output = await invoke(client, operation, input);
    for (const path of listPaths(output)) seenOutputs.add(toOutputName(operation, path));
    return output;
  };
  versionId = await createFixture(s3);
  // The default KMS key is created on first use, and must survive `restoreFixture`.
  await gateway.store.ciphers.create('bucket/target', { kind: 'sse-kms', keyId: 'aws/s3' });
  const connection = { endpoint: `http://${gateway.host}`, region: 'us-east-1', key: ROOT_KEY };
  await gateway.replication.targets.add('self', connection, false);
  await gateway.notifications.targets.add({ name: 'hook', endpoint: 'http://hook', authToken: null, ca: null }, false);
  // A backfill would write to the fixture during later scenarios.
  gateway.store.scope.stop();
  const { entries } = gateway.registers;
  const stored = [...entries];
  restoreFixture = async () => {
    entries.clear();
    for (const [name, value] of stored) entries.set(name, value);
    for (const name of ['bucket', 'empty', 'new']) await gateway.store.buckets.findUncached(name);
  };
});
afterAll(() => gateway.stop());

/** Returns the output, or the error of a request that the gateway rejected. */
async function tryOperation(operation: string, input: Shape): Promise<Shape> {
  try {
    return await s3(operation, input);
  } catch (error) {
    const status = (error as Partial<S3ServiceException>).$metadata?.httpStatusCode;
    if (status === undefined || status === 500)
      throw new Error(`${operation} ${JSON.stringify(input)}`, { cause: error });
    return { error: (error as Error).name, status };
  }
}

type ScenarioFactory = ReturnType<typeof getScenarios>[number];

/** Runs a scenario on the fixture. Returns everything observable, without IDs and times that differ between runs. */
async function runScenario(
  operation: string,
  prepare: ScenarioFactory,
  change = (input: Shape): Shape => input,
): Promise<string> {
  await restoreFixture();
  const { input: original, readBack = [] } = await prepare(s3, versionId);
  const input = change(original);
  const output = await tryOperation(operation, input);
  if ('error' in output) return JSON.stringify(output);
  await completeStartedUpload(tryOperation, operation, input, output);
  const observed = [output];
  for (const [read, readInput] of readBack) observed.push(await tryOperation(read, readInput));
  // With SSE-KMS and SSE-C, the ETag differs between writes of the same data.
  const isVolatile = /VersionId$|UploadId|^ETag$|^LastModified$|^Initiated$|^CreationDate$|^AbortDate$/;
  return JSON.stringify(observed, (name, value: unknown) =>
    isVolatile.test(name) && value !== versionId ? '' : name === 'Expiration' && typeof value === 'string' ? '' : value,
  );
}

test('the parsed model includes every implemented operation and its nested members', () => {
  const standardOperations = S3_OPERATIONS.filter(({ route }) => !route.includes('?dht-'));
  expect(standardOperations.length - IMPLEMENTED_OPERATIONS.length).toBe(
    ['PostObject', 'PreflightRequest', 'ListenBucketNotification'].length,
  );
  expect(IMPLEMENTED_OPERATIONS.find(({ name }) => name === 'DeleteObjects')?.inputs).toContain(
    'Delete.Objects[].VersionId',
  );
});

test.each(IMPLEMENTED_OPERATIONS.map((operation) => [operation.name, operation] as const))(
  '%s honors or rejects every input member',
  async (operation, { inputs }) => {
    const baselines: { prepare: ScenarioFactory; paths: readonly string[]; observed: string }[] = [];
    for (const prepare of getScenarios(operation)) {
      const observed = await runScenario(operation, prepare);
      // A failing or nondeterministic baseline would make every member appear to be honored.
      expect(observed).not.toMatch(/^\{"error"/);
      expect(await runScenario(operation, prepare)).toBe(observed);
      baselines.push({ prepare, observed, paths: listPaths((await prepare(s3, versionId)).input) });
    }
    const hasEffect = async (path: string): Promise<boolean> => {
      // Also set the required sibling members. Otherwise the request would be rejected because they are missing.
      const withParent = baselines.filter(({ paths }) => paths.includes(path.replace(/\.?\w+$/, '')));
      for (const { prepare, observed } of withParent.length > 0 ? withParent : baselines)
        for (const value of getSampleValues(path, versionId))
          if ((await runScenario(operation, prepare, (input) => withMember(input, path, value))) !== observed)
            return true;
      return false;
    };
    const ignored: string[] = [];
    for (const path of baselines.length === 0 ? [] : inputs)
      if (!isExempt(IGNORED_INPUTS, `${operation}.${path}`) && !(await hasEffect(path))) ignored.push(path);
    expect(ignored).toEqual([]);
  },
  120_000,
);

test('every output member appeared in a response during the preceding tests', () => {
  const names = IMPLEMENTED_OPERATIONS.flatMap(({ name, outputs }) => outputs.map((path) => toOutputName(name, path)));
  expect([...new Set(names)].filter((name) => !seenOutputs.has(name) && !isExempt(OMITTED_OUTPUTS, name))).toEqual([]);
});

test('every exemption applies to a member of the model', () => {
  const findUnused = (exemptions: readonly Exemption[], side: 'inputs' | 'outputs'): readonly Exemption[] =>
    exemptions.filter(
      ([members]) =>
        !IMPLEMENTED_OPERATIONS.some((operation) =>
          operation[side].some((path) => members.test(`${operation.name}.${path}`)),
        ),
    );
  expect([...findUnused(IGNORED_INPUTS, 'inputs'), ...findUnused(OMITTED_OUTPUTS, 'outputs')]).toEqual([]);
});
