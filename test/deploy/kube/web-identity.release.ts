/**
 * Follows docs/guides/temporary-credentials.md with the chart: a pod reaches its bucket with a projected service
 * account token and the AWS SDK's default credential chain. Needs kubectl on the PATH.
 */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { V1Pod } from '@kubernetes/client-node';
import { build } from 'esbuild';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { findMissingPrerequisite, install, KubeClient, pollUntil, runCommand } from './kube-client.ts';

const RELEASE = 'dht';
const TOKEN_DIRECTORY = '/var/run/secrets/dht';
const TIMEOUT_MS = 300_000;
/** The application. It knows nothing of credentials, and prints an object that it wrote or the name of the error. */
const APPLICATION = `
  import { GetObjectCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
  const client = new S3Client({ forcePathStyle: true });
  const object = { Bucket: process.argv[2], Key: 'greeting' };
  client
    .send(new PutObjectCommand({ ...object, Body: 'hello' }))
    .then(() => client.send(new GetObjectCommand(object)))
    .then(({ Body }) => Body.transformToString())
    .then(console.log, (error) => console.log(error.name + ': ' + error.message));`;

const missingPrerequisite = findMissingPrerequisite();
if (missingPrerequisite !== null) throw new Error(missingPrerequisite);

const client = new KubeClient(`dht-identity-${randomBytes(3).toString('hex')}`);
const { namespace } = client;
const subject = `system:serviceaccount:${namespace}:app`;
const directory = await mkdtemp(`${tmpdir()}/dht-identity-`);
const bundle = `${directory}/app.cjs`;

const kubectl = (...args: string[]): Promise<string> => runCommand('kubectl', ['-n', namespace, ...args]);
const dht = (...args: string[]): Promise<string> => kubectl('exec', 'dht-0', '--', 'dht', ...args);

function runApplication(pod: string, bucket: string, ...variables: string[]): Promise<string> {
  const command = ['kubectl', 'exec', '-i', '-n', namespace, pod, '--', 'env', ...variables, 'node', '-', bucket];
  return runCommand('sh', ['-c', `"$@" < '${bundle}'`, 'sh', ...command]);
}

/** The pod has one token for dht, and one for the Kubernetes API. The dht image only supplies Node.js. */
function buildPod(name: string, image: string): V1Pod {
  const environment = {
    AWS_ENDPOINT_URL: `http://dht.${namespace}.svc`,
    AWS_REGION: 'us-east-1',
    AWS_ROLE_ARN: 'arn:aws:iam::000000000000:role/app',
    AWS_WEB_IDENTITY_TOKEN_FILE: `${TOKEN_DIRECTORY}/token`,
  };
  const container = {
    ...{ name, image, imagePullPolicy: 'IfNotPresent', command: ['sleep', '600'] },
    env: Object.entries(environment).map(([variable, value]) => ({ name: variable, value })),
    volumeMounts: [{ name: 'token', mountPath: TOKEN_DIRECTORY }],
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
  };
  const tokens = [{ path: 'token', audience: 'dht' }, { path: 'api-token' }];
  const spec = {
    serviceAccountName: name,
    containers: [container],
    volumes: [{ name: 'token', projected: { sources: tokens.map((token) => ({ serviceAccountToken: token })) } }],
    securityContext: { runAsNonRoot: true, fsGroup: 10001, seccompProfile: { type: 'RuntimeDefault' } },
    terminationGracePeriodSeconds: 0,
  };
  return { metadata: { name }, spec };
}

beforeAll(async () => {
  const stdin = { contents: APPLICATION, resolveDir: import.meta.dirname };
  await build({ stdin, outfile: bundle, bundle: true, platform: 'node', format: 'cjs' });
  await client.createNamespace();
  const values = ['oidc.kubernetes.enabled=true', 'networkPolicy.enabled=true', 'gateway.buckets={uploads,other}'];
  await install(client, RELEASE, 'replicaCount=3', ...values);
  const image = (await client.core.readNamespacedPod({ namespace, name: 'dht-0' })).spec?.containers[0]?.image ?? '';
  for (const name of ['app', 'intruder']) {
    await client.core.createNamespacedServiceAccount({ namespace, body: { metadata: { name } } });
    await client.core.createNamespacedPod({ namespace, body: buildPod(name, image) });
  }
  await kubectl('wait', '--for=condition=Ready', '--timeout=5m', 'pod/app', 'pod/intruder');
  const hasBuckets = async (): Promise<boolean> => /other[^]*uploads/.test(await dht('bucket', 'list'));
  await pollUntil(hasBuckets, TIMEOUT_MS, 'the buckets exist');
  await dht('user', 'add', 'app', '--no-key');
  await dht('user', 'grant', 'app', 'uploads', 'read,write');
  await dht('user', 'trust', 'app', 'kubernetes', subject);
}, 2 * TIMEOUT_MS);

afterAll(async () => {
  await client.deleteNamespace();
  await rm(directory, { recursive: true });
});

test('a pod reaches its bucket, and no other, without a stored secret', async () => {
  expect(await runApplication('app', 'uploads')).toMatch(/^hello$/m);
  expect(await runApplication('app', 'other')).toMatch(/^AccessDenied/m);
  expect(JSON.parse(await dht('key', 'list', 'app', '--json'))).toEqual([]);
});

test('another service account cannot assume the role', async () => {
  expect(await runApplication('intruder', 'uploads')).toMatch(/^AccessDenied.*:intruder/m);
});

test('a token for the Kubernetes API is refused', async () => {
  const variable = `AWS_WEB_IDENTITY_TOKEN_FILE=${TOKEN_DIRECTORY}/api-token`;
  expect(await runApplication('app', 'uploads', variable)).toMatch(/^InvalidIdentityToken.*audience/m);
});

test('the pod loses access with the trust', async () => {
  await dht('user', 'untrust', 'app', 'kubernetes', subject);
  const isDenied = async (): Promise<boolean> => /^AccessDenied/m.test(await runApplication('app', 'uploads'));
  await pollUntil(isDenied, 30_000, 'the role cannot be assumed');
});
