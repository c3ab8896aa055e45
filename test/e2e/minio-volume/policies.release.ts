/**
 * Gives a real MinIO generated policies, and records which generated requests it denies. dht must deny the same ones,
 * apart from the table of differences: after converting the volume, after the same policies are written again, and
 * when they are new to the running server.
 */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { canonicalizePolicy } from '../../../src/iam/access/canonical-policy.ts';
import { parsePolicy } from '../../../src/iam/access/policy.ts';
import { ConvertingServer } from '../../support/converting-server.ts';
import { directory, useTestDirectory } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { findUnexplainedFields } from '../clients/differential/differences.ts';
import { Endpoint, type Request } from '../clients/differential/endpoint.ts';
import { requireProgram, run } from '../clients/installed.ts';
import { listFolders, OBJECT_NAMES, PolicyGenerator, TAGGED, VERSIONING } from './policy-generator.ts';
import { RealMinio, ROOT_KEY, RootClient } from './real-minio.ts';

useTestDirectory();

const CASES_PER_SEED = 8;
const REQUESTS_PER_CALLER = 30;
const ADMIN = 'minio/admin/v3';
const SECRET = 'secret-key';
/** Has no policy, but some bucket policies name it. */
const OUTSIDER = 'outsider';
const OTHER_POLICY = '{"Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::*"}]}';

const KINDS = ['user', 'group', 'key', 'session', 'bucket'] as const;
type Kind = (typeof KINDS)[number];
/** The policies that govern each caller. The outsider and anonymous clients use a bucket of their own. */
const CALLERS = {
  user: ['user', 'group'],
  key: ['key'],
  session: ['session'],
  anonymous: ['bucket'],
  outsider: ['bucket'],
} as const satisfies Record<string, readonly Kind[]>;
type Caller = keyof typeof CALLERS;

interface Case {
  /** Of the user, the group and the user's policy. */
  readonly name: string;
  readonly policies: Record<Kind, string>;
  readonly probes: { readonly caller: Caller; readonly request: Request; isDeniedByMinio?: boolean }[];
}

const getBucket = ({ name }: Case, isPublic: boolean): string => `${name}-${isPublic ? 'open' : 'team'}`;

let mcProgram: string | undefined;

/** MinIO or dht. */
class Server extends RootClient {
  readonly #sessions = new Map<string, Endpoint>();

  async mc(...args: readonly string[]): Promise<string> {
    const url = `http://${ROOT_KEY.accessKeyId}:${ROOT_KEY.secretAccessKey}@127.0.0.1:${this.port}`;
    const env = { PATH: process.env['PATH'], MC_CONFIG_DIR: path.join(directory, 'mc'), MC_HOST_m: url };
    return await run((mcProgram ??= requireProgram('mc')), args, { cwd: directory, env });
  }

  /** Returns whether the server has accepted the policy. Keys and sessions are root's, so only their policy counts. */
  async writePolicy(testCase: Case, kind: Kind, body: string): Promise<boolean> {
    const { name } = testCase;
    if (kind === 'session') {
      const session = this.#connect(getBucket(testCase, false), ROOT_KEY.accessKeyId, ROOT_KEY.secretAccessKey);
      this.#sessions.set(name, session);
      return (await session.execute({ operation: 'AssumeRole', method: 'POST', body }))['status'] === '200';
    }
    if (kind === 'key') {
      writeFileSync(path.join(directory, 'key.json'), body);
      const edit = () => this.mc('admin', 'user', 'svcacct', 'edit', 'm', `${name}-key`, '--policy', 'key.json');
      return await edit().then(
        () => true,
        () => false,
      );
    }
    const response = await (kind === 'bucket'
      ? this.try('PUT', getBucket(testCase, true), { query: { policy: '' }, body })
      : this.try('PUT', `${ADMIN}/add-canned-policy`, { query: { name: `${name}-${kind}` }, body }));
    return response.status < 300;
  }

  async readPolicy(testCase: Case, kind: 'user' | 'group' | 'bucket'): Promise<string> {
    const { body } = await (kind === 'bucket'
      ? this.send('GET', getBucket(testCase, true), { query: { policy: '' } })
      : this.send('GET', `${ADMIN}/info-canned-policy`, { query: { name: `${testCase.name}-${kind}` } }));
    return canonicalizePolicy(body.toString());
  }

  async isDenied(testCase: Case, caller: Caller, request: Request): Promise<boolean> {
    const { name } = testCase;
    const id = { user: name, key: `${name}-key`, outsider: OUTSIDER, session: '', anonymous: '' }[caller];
    const bucket = getBucket(testCase, caller === 'anonymous' || caller === 'outsider');
    const endpoint = (caller === 'session' && this.#sessions.get(name)) || this.#connect(bucket, id, SECRET);
    const { status } = await endpoint.execute({
      ...request,
      ...((caller === 'anonymous' || caller === 'session') && { caller }),
    });
    expect([request.operation, Number(status) < 500]).toEqual([request.operation, true]);
    return status === '403';
  }

  #connect(bucket: string, id: string, secret: string): Endpoint {
    return new Endpoint([`127.0.0.1:${this.port}`], { id, secret }, bucket);
  }
}

test.each(Array.from({ length: 20 }, (_, seed) => seed))(
  'seed %i: dht denies what MinIO denies, and allows the rest, except for known differences',
  async (seed) => {
    const drives = [path.join(directory, 'drive')];
    const generator = new PolicyGenerator(seed);
    const cases: Case[] = [];
    {
      await using real = await RealMinio.start(requireProgram('minio'), drives, directory);
      const minio = new Server(real.port);
      await minio.mc('admin', 'user', 'add', 'm', OUTSIDER, SECRET);
      for (let i = 0; i < CASES_PER_SEED; i++) cases.push(await createCase(minio, generator, `user-${i}`));
    }
    const denials = cases.flatMap(({ probes }) => probes.filter(({ caller }) => caller !== 'outsider'));
    const deniedShare = denials.filter(({ isDeniedByMinio }) => isDeniedByMinio).length / denials.length;
    // Two servers that allow or deny everything would also agree.
    expect(Math.abs(deniedShare - 0.5)).toBeLessThan(0.35);

    const port = await reservePortRange(3);
    const root = { MINIO_ROOT_USER: ROOT_KEY.accessKeyId, MINIO_ROOT_PASSWORD: ROOT_KEY.secretAccessKey };
    const server = new ConvertingServer(port, drives, root);
    await server.waitUntilReady(300_000);
    const dht = new Server(port);
    const failures: object[] = [];
    for (const testCase of cases) {
      const hasWarned = server.program.stderr.includes(`user ${testCase.name} loses`);
      failures.push(
        ...(await compare(dht, testCase, ['user', 'key', 'anonymous', 'outsider'], { route: 'conversion', hasWarned })),
      );
      for (const kind of ['user', 'group', 'key', 'bucket'] as const) {
        const body = testCase.policies[kind];
        if (kind !== 'key') expect(await dht.readPolicy(testCase, kind)).toBe(canonicalizePolicy(body));
        expect([body, await dht.writePolicy(testCase, kind, body)]).toEqual([body, true]);
      }
      failures.push(
        ...(await compare(dht, testCase, ['user', 'key', 'anonymous', 'outsider'], { route: 'repetition' })),
      );
      failures.push(...(await writeAnew(dht, testCase)));
    }
    expect(await server.stop('SIGTERM')).toBe(0);
    expect(failures.map((failure) => JSON.stringify(failure))).toEqual([]);
  },
  1_200_000,
);

async function createCase(minio: Server, generator: PolicyGenerator, name: string): Promise<Case> {
  const testCase: Case = { name, policies: { user: '', group: '', key: '', session: '', bucket: '' }, probes: [] };
  const versionIds = [await createBucket(minio, testCase, false), await createBucket(minio, testCase, true)] as const;
  await minio.mc('admin', 'user', 'add', 'm', name, SECRET);
  await minio.mc(
    ...`admin user svcacct add m ${ROOT_KEY.accessKeyId} --access-key ${name}-key --secret-key ${SECRET}`.split(' '),
  );
  for (const kind of KINDS)
    for (let attempt = 0, isAccepted = false; !isAccepted; attempt++) {
      expect(attempt).toBeLessThan(50);
      const isPublic = kind === 'bucket';
      testCase.policies[kind] = generator.generatePolicy(getBucket(testCase, isPublic), isPublic ? kind : 'identity');
      isAccepted = await minio.writePolicy(testCase, kind, testCase.policies[kind]);
    }
  await minio.send('PUT', `${ADMIN}/update-group-members`, { body: JSON.stringify({ group: name, members: [name] }) });
  for (const kind of ['user', 'group']) {
    const query = { policyName: `${name}-${kind}`, userOrGroup: name, isGroup: String(kind === 'group') };
    await minio.send('PUT', `${ADMIN}/set-user-or-group-policy`, { query });
  }
  for (const caller of ['user', 'key', 'session', 'anonymous'] as const)
    for (let i = 0; i < REQUESTS_PER_CALLER; i++) {
      const isPublic = caller === 'anonymous';
      const request = generator.generateRequest(getBucket(testCase, isPublic), name, versionIds[isPublic ? 1 : 0]);
      const isDeniedByMinio = await minio.isDenied(testCase, caller, request);
      testCase.probes.push({ caller, request, isDeniedByMinio });
      // A user gains what is public, and nothing else.
      if (isPublic && isDeniedByMinio) testCase.probes.push({ caller: 'outsider', request, isDeniedByMinio });
    }
  return testCase;
}

/** Returns the version ID of each key. */
async function createBucket(minio: Server, testCase: Case, isPublic: boolean): Promise<ReadonlyMap<string, string>> {
  const bucket = getBucket(testCase, isPublic);
  await minio.send('PUT', bucket);
  await minio.send('PUT', bucket, { query: { versioning: '' }, body: VERSIONING });
  const versionIds = new Map<string, string>();
  for (const folder of listFolders(testCase.name))
    for (const name of OBJECT_NAMES) {
      const headers = name === 'tagged' || name === 'label' ? TAGGED : {};
      const response = await minio.send('PUT', `${bucket}/${folder}${name}`, { headers, body: 'data' });
      versionIds.set(folder + name, String(response.headers['x-amz-version-id']));
    }
  return versionIds;
}

/** Replaces each policy by another one and then by itself, so that nothing of the conversion remains. */
async function writeAnew(dht: Server, testCase: Case): Promise<readonly object[]> {
  const failures: object[] = [];
  const accepted = new Set<Kind>();
  for (const kind of KINDS) {
    const body = testCase.policies[kind];
    expect(await dht.writePolicy(testCase, kind, OTHER_POLICY)).toBe(true);
    if (await dht.writePolicy(testCase, kind, body)) accepted.add(kind);
    else {
      const request = { operation: kind === 'bucket' ? 'PutBucketPolicy' : 'AssumeRole', method: 'PUT', body };
      const parsed = parsePolicy(body, getBucket(testCase, true));
      const message = typeof parsed === 'string' ? parsed : '';
      const ours = { status: '400', code: 'MalformedPolicy', message };
      if (findUnexplainedFields({ request, ours, minio: { status: '200' }, isVersioned: true }).length > 0)
        failures.push({ rejected: kind, body });
    }
    if (accepted.has(kind) && kind !== 'key' && kind !== 'session')
      expect(await dht.readPolicy(testCase, kind)).toBe(canonicalizePolicy(body));
  }
  const callers = (['user', 'key', 'session', 'anonymous'] as const).filter((caller) =>
    CALLERS[caller].every((kind) => accepted.has(kind)),
  );
  return [...failures, ...(await compare(dht, testCase, callers, { route: 'server' }))];
}

/** @param hasWarned - False if the conversion has not said that the user loses a permission. */
async function compare(
  dht: Server,
  testCase: Case,
  callers: readonly Caller[],
  { route, hasWarned = true }: { readonly route: 'conversion' | 'repetition' | 'server'; readonly hasWarned?: boolean },
): Promise<readonly object[]> {
  const failures: object[] = [];
  const toResult = (isDenied = false): Record<string, string> => ({ status: isDenied ? '403' : '200' });
  for (const { caller, request, isDeniedByMinio } of testCase.probes) {
    if (!callers.includes(caller)) continue;
    const isDenied = await dht.isDenied(testCase, caller, request);
    const policy = CALLERS[caller].map((kind) => testCase.policies[kind]).join();
    const unexplained = findUnexplainedFields({
      request: { ...request, policy, caller: CALLERS[caller][0] === 'bucket' ? 'anonymous' : 'session' },
      ...{ ours: toResult(isDenied), minio: toResult(isDeniedByMinio) },
      ...{ isVersioned: true, isConverted: route !== 'server' },
    });
    const isSilentLoss = caller === 'user' && !hasWarned && isDenied && isDeniedByMinio === false;
    if (unexplained.length > 0 || isSilentLoss)
      failures.push({ route, caller, change: isDenied ? 'loss' : 'gain', isSilentLoss, request, policy });
  }
  return failures;
}
