import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { ClusterAgreement } from '../../../../src/platform/kubernetes/cluster-agreement.ts';
import { KubernetesClusterInfo } from '../../../../src/platform/kubernetes/kubernetes-cluster-info.ts';
import { PromMeter } from '../../../../src/platform/metrics/prom-meter.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { MockApi } from '../../../support/mock-kubernetes-api.ts';

/** Long enough for any machine; only the test of a silent API waits for its end. */
const CALL_TIMEOUT_MS = 30_000;

let api: MockApi;
let meter: PromMeter;
let info: KubernetesClusterInfo;

const load = (callTimeoutMs: number): Promise<KubernetesClusterInfo> =>
  KubernetesClusterInfo.load(
    { clock: new NodeClock(), meter },
    { namespace: 'store', statefulSet: 'dht', secret: 'dht-cluster', callTimeoutMs },
    (config) => {
      config.loadFromClusterAndUser({ name: 'mock', server: api.url, skipTLSVerify: true }, { name: 'node' });
    },
  );

beforeEach(async () => {
  api = await MockApi.start();
  meter = new PromMeter({ version: '0', revision: '0', nodeVersion: '0' });
  info = await load(CALL_TIMEOUT_MS);
});
afterEach(() => api.stop());

describe('how many nodes are wanted', () => {
  test('is read afresh, from the spec', async () => {
    expect(await info.desired()).toEqual({ kind: 'known', uid: 'u1', replicas: 3, firstOrdinal: 0, isDeleting: false });
    api.statefulSet = {
      metadata: { uid: 'u1', deletionTimestamp: '2026-01-01T00:00:00Z' },
      spec: { replicas: 5, ordinals: { start: 2 } },
      status: { replicas: 9 },
    };
    expect(await info.desired()).toEqual({ kind: 'known', uid: 'u1', replicas: 5, firstOrdinal: 2, isDeleting: true });
  });

  test('is known of a moment: the last at which the API said how things stand', async () => {
    const lastSync = async (): Promise<number> =>
      Number(
        /^dht_kubernetes_last_sync_timestamp_seconds\{resource="statefulsets"\} (\S+)$/m.exec(await meter.text())?.[1],
      );
    expect(await lastSync()).toBe(0);
    const begin = Date.now() / 1000;
    await info.desired();
    const synced = await lastSync();
    expect(synced).toBeGreaterThanOrEqual(begin - 0.001);
    api.fault = 500;
    await info.desired();
    expect(await lastSync()).toBe(synced);
  });

  test('is "gone" only for a 404', async () => {
    api.statefulSet = null;
    expect(await info.desired()).toEqual({ kind: 'gone' });
  });

  test.each([401, 403, 429, 500, 503])('is unknown when the API answers %d', async (status) => {
    api.fault = status;
    expect((await info.desired()).kind).toBe('unknown');
  });

  test('is unknown when the API is silent, within the time-out, and counted so', async () => {
    api.fault = 'silent';
    meter = new PromMeter({ version: '0', revision: '0', nodeVersion: '0' });
    expect((await (await load(100)).desired()).kind).toBe('unknown');
    expect(await meter.text()).toContain(
      'dht_kubernetes_requests_total{resource="statefulsets",verb="get",code="timeout"} 1',
    );
  });

  test('is unknown when nobody listens, or the answer makes no sense', async () => {
    api.statefulSet = { metadata: {}, spec: {} };
    expect((await info.desired()).kind).toBe('unknown');
    await api.stop();
    expect((await info.desired()).kind).toBe('unknown');
    api = await MockApi.start();
  });
});

describe('agreement through the Secret', () => {
  const agreement = (): ClusterAgreement =>
    new ClusterAgreement({ info, clock: new NodeClock(), random: new NodeRandom(), log: silentLog });

  test('the first fills the secret, the others read it', async () => {
    const [a, b, c] = await Promise.all([agreement().secret(), agreement().secret(), agreement().secret()]);
    expect(a).toMatch(/^[0-9a-f]{64}$/);
    expect(b).toBe(a);
    expect(c).toBe(a);
  });

  test('who loses the race takes what the winner wrote, and keeps the other entry', async () => {
    api.write({ secret: 'the one that an operator chose, long' });
    api.beforeUpdate = () => {
      api.write({ clusterId: 'first' });
    };
    expect(await agreement().recordMember('second', 'u1')).toBe('first');
    expect(await agreement().secret()).toBe('the one that an operator chose, long');
  });

  test('a new installation gets one first token, whoever of its nodes is first', async () => {
    const [a, b] = await Promise.all([agreement().tokens(true), agreement().tokens(true)]);
    expect(a).toMatch(/^first:[0-9a-f]{48}$/);
    expect(b).toBe(a);
    await agreement().recordMember('founded', 'u1');
    expect(await agreement().tokens(true)).toBe(a);
  });

  test('a ring that was founded without a token stays open to its users, unless it was told otherwise', async () => {
    api.write({ secret: 'the one that an operator chose, long', clusterId: 'old' });
    expect(await agreement().tokens(true)).toBe('anonymous');
    expect(await agreement().tokens(false)).toBe('anonymous');
    api.write({ tokens: '' });
    expect(await agreement().tokens(false)).toMatch(/^first:/);
  });

  test('tokens that an operator wrote are kept', async () => {
    api.write({ tokens: 'web:a-token-of-the-operator\n' });
    expect(await agreement().tokens(true)).toBe('web:a-token-of-the-operator');
  });

  test('waits for the API as long as it takes', async () => {
    api.fault = 503;
    const asked = agreement().secret();
    await new Promise((resolve) => {
      setTimeout(resolve, 400);
    });
    expect(api.requests.length).toBeGreaterThan(0);
    api.fault = null;
    api.write({ secret: 'there at last, after some failures' });
    expect(await asked).toBe('there at last, after some failures');
  });
});

describe('bootstrapping when the Secret records another cluster', () => {
  const agreement = (): ClusterAgreement =>
    new ClusterAgreement({ info, clock: new NodeClock(), random: new NodeRandom(), log: silentLog });
  const entry = (name: string): string => Buffer.from(api.secret.data?.[name] ?? '', 'base64').toString();
  const INSTALLED_AT = '2026-02-01T00:00:00Z';
  const newClaim = (name: string): object => ({ metadata: { name, creationTimestamp: INSTALLED_AT } });
  const oldClaim = (name: string): object => ({ metadata: { name, creationTimestamp: '2026-01-31T23:59:59Z' } });

  beforeEach(() => {
    api.write({ secret: 'kept', tokens: 'first:kept', clusterId: 'old', statefulSetUid: 'u1' });
    api.statefulSet = { metadata: { uid: 'u2', creationTimestamp: INSTALLED_AT }, spec: { replicas: 3 } };
    api.claims = [newClaim('data-dht-0'), oldClaim('data-other-dht-0'), oldClaim('data-dht-backup-0')];
  });

  test('is permitted once after a reinstall on new volumes, and keeps the secret and tokens', async () => {
    expect(await agreement().claimBootstrap('new', 'u2')).toEqual({ kind: 'permitted' });
    expect(await agreement().claimBootstrap('new', 'u2')).toEqual({ kind: 'permitted' });
    expect((await agreement().claimBootstrap('third', 'u2')).kind).toBe('refused');
    expect(['clusterId', 'secret', 'tokens'].map(entry)).toEqual(['new', 'kept', 'first:kept']);
  });

  test.each<[string, string, () => unknown]>([
    [
      'an old claim remains, even beyond the replica count',
      'data-dht-7',
      () => (api.claims = [oldClaim('data-dht-7')]),
    ],
    ['claims cannot be listed', '403', () => (api.claims = null)],
    ['the StatefulSet cannot be read', '404', () => (api.statefulSet = null)],
    ['a member started in this StatefulSet', 'this StatefulSet', () => agreement().recordMember('old', 'u2')],
    ['a member started in an unknown StatefulSet', 'this StatefulSet', () => agreement().recordMember('old', null)],
    [
      'a member starts during the check',
      'this StatefulSet',
      () =>
        (api.beforeUpdate = (): void => {
          api.write({ statefulSetUid: 'u2' });
        }),
    ],
  ])('is refused if %s', async (_when, detail, arrange) => {
    await arrange();
    expect(await agreement().claimBootstrap('new', 'u2')).toEqual({
      kind: 'refused',
      detail: expect.stringContaining(detail),
    });
    expect(entry('clusterId')).toBe('old');
  });

  test('a member of another cluster leaves the record unchanged', async () => {
    expect(await agreement().recordMember('foreign', 'u2')).toBe('old');
    expect(['clusterId', 'statefulSetUid'].map(entry)).toEqual(['old', 'u1']);
  });
});
