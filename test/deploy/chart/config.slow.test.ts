/** Checks how `config` and `extraEnv` override the chart's variables, and what the chart derives from them. */
import { describe, expect, test } from '@jest/globals';
import type { V1Container, V1StatefulSet } from '@kubernetes/client-node';
import { parseSettings } from '../../../src/config/parse-settings.ts';
import { SETTINGS } from '../../../src/config/settings.ts';
import { HELM, readValues, renderManifests } from './chart-files.ts';

const describeIfHelm = HELM === null ? describe.skip : describe;

const FROM_SECRET = { valueFrom: { secretKeyRef: { name: 'own', key: 'value' } } };
const VAULT = { address: 'https://vault', kubernetes: { role: 'dht' } };

function renderContainer(values: object): V1Container | undefined {
  const set = renderManifests(values).find(({ kind }) => kind === 'StatefulSet') as V1StatefulSet;
  return set.spec?.template.spec?.containers[0];
}

/** Returns the literal values by name, and fails on a duplicate. */
function renderEnvironment(values: object): Record<string, string | undefined> {
  const variables = renderContainer(values)?.env ?? [];
  const environment = Object.fromEntries(variables.map(({ name, value }) => [name, value]));
  expect(variables.map(({ name }) => name)).toEqual(Object.keys(environment));
  return environment;
}

describeIfHelm('config', () => {
  /** Values for the settings that the chart checks. */
  const CHECKED: Readonly<Record<string, string>> = {
    DHT_HOST: '$(POD_NAME)',
    DHT_KUBERNETES_NAMESPACE: 'dht',
    DHT_KUBERNETES_STATEFUL_SET: 'dht',
    DHT_KUBERNETES_SECRET: 'dht-cluster',
    DHT_DATA_DIR: '/own',
    DHT_CODE: '2+1',
    DHT_REPLICAS: '2',
    DHT_BOOTSTRAP_EXPECT: '1',
  };

  test.each([
    ['the defaults', {}, 'DHT_CODE'],
    ['most features', { ...(readValues('ci/everything-values.yaml') as object), declaration: {} }, 'DHT_REPLICAS'],
  ])('sets every setting exactly once with %s', (_title, values, excluded) => {
    const names = SETTINGS.map(({ environment }) => environment).filter((name) => name !== excluded);
    const config = Object.fromEntries(names.map((name, index) => [name, CHECKED[name] ?? String(1000 + index)]));
    expect(renderEnvironment({ ...values, config })).toMatchObject(config);
  });

  test('allows no origin and sets no S3 profile unless asked', () => {
    const origins = ['https://a.example', 'https://b.example'];
    expect(renderEnvironment({})).toMatchObject({ DHT_CORS_ORIGINS: 'none' });
    expect(renderEnvironment({})).not.toHaveProperty('DHT_S3_PROFILE');
    expect(renderEnvironment({ cluster: { s3Profile: 'aws' }, gateway: { corsOrigins: origins } })).toMatchObject({
      DHT_S3_PROFILE: 'aws',
      DHT_CORS_ORIGINS: origins.join(),
    });
  });

  test('writes numbers and booleans as a node parses them, and ignores null', () => {
    const config = { DHT_EVENT_BACKLOG_LIMIT: 20_000_000, DHT_WEIGHT: 1.5, DHT_HASH_THREADS: 0, DHT_NO_JOIN: false };
    const membership = { outAfterSeconds: 2_592_000 };
    expect(renderEnvironment({ config: { ...config, DHT_LOG_LEVEL: null }, membership })).toEqual({
      ...renderEnvironment({}),
      DHT_EVENT_BACKLOG_LIMIT: '20000000',
      DHT_WEIGHT: '1.5',
      DHT_HASH_THREADS: '0',
      DHT_NO_JOIN: 'false',
      DHT_OUT_AFTER: '2592000',
    });
  });

  test.each([
    [
      { DHT_PORT: 1, DHT_HTTP_PORT: 2, DHT_CONSOLE_PORT: 3, DHT_WEBSITE_PORT: 4, DHT_ADMIN_PORT: 5, DHT_PROBE_PORT: 6 },
      { 'peer.port': 1, 'gateway.port': 2, 'console.port': 3, 'website.port': 4, 'admin.port': 5, 'probes.port': 6 },
    ],
    [
      { DHT_CODE: '3+2', DHT_ANONYMOUS: true, DHT_KUBERNETES_ZONE: true },
      { 'cluster.code': '3+2', 'gateway.auth.anonymous': true, 'kubernetes.zoneFromNode': true },
    ],
    [{ DHT_VAULT_ADDRESS: 'https://other:8443' }, { 'vault.address': 'https://other:8443' }],
  ])('%j renders the same as the values', (config, values) => {
    const common = { replicaCount: 5, vault: VAULT, 'website.enabled': true, 'networkPolicy.enabled': true };
    expect(renderManifests({ ...common, config })).toEqual(renderManifests({ ...common, ...values }));
  });

  test.each<[object, object]>([
    [{ DHT_CLUSTER_SECRET: 's'.repeat(32) }, {}],
    [{ DHT_NO_JOIN: true }, {}],
    [{ DHT_ROOT_ACCESS_KEY: 'admin', DHT_ROOT_SECRET_KEY: 'example-secret' }, { 'gateway.auth.rootKeySecret': 'own' }],
    [{ DHT_VAULT_TOKEN_FILE: '/token' }, { vault: VAULT }],
    [{ DHT_VAULT_KUBERNETES_ROLE: 'dht' }, { vault: { address: VAULT.address, tokenSecret: 'own' } }],
  ])("%j displaces the chart's variables that a node rejects with it", (config, values) => {
    const text = JSON.stringify(renderEnvironment({ ...values, config })).replaceAll(/\$\(POD_\w+\)/g, 'dht-0');
    expect(parseSettings([], JSON.parse(text) as Record<string, string>)).toMatchObject({ kind: 'settings' });
  });

  test.each([
    ['/own', ['/var/lib/dht', '/own']],
    ['/var/lib/dht/nested', ['/var/lib/dht']],
    ['/extra/nested', ['/var/lib/dht']],
  ])('keeps the data directory %s on a volume', (DHT_DATA_DIR, paths) => {
    const extraVolumeMounts = [{ name: 'extra', mountPath: '/extra' }];
    const mounts = renderContainer({ config: { DHT_DATA_DIR }, extraVolumeMounts })?.volumeMounts;
    expect(mounts?.filter(({ name }) => name === 'data').map(({ mountPath }) => mountPath)).toEqual(paths);
  });

  test('a certificate of its own switches the Services to HTTPS', () => {
    const manifests = renderManifests({ config: { DHT_TLS_CERT_FILE: '/crt', DHT_TLS_KEY_FILE: '/key' } });
    const service = manifests.find(({ kind, metadata }) => kind === 'Service' && metadata.name === 'dht');
    expect(service).toHaveProperty('spec.ports.0.appProtocol', 'https');
  });

  test.each<[object, string]>([
    [{ config: { DHT_HTTP_PORT: 0 } }, 'set gateway.port instead'],
    [{ extraEnv: [{ name: 'DHT_PROBE_PORT', ...FROM_SECRET }] }, 'set probes.port instead'],
    [{ config: { DHT_HTTP_PORT: 9080 } }, 'DHT_HTTP_PORT in config or extraEnv overrides gateway.port'],
    [{ config: { DHT_HTTP_DRAIN: 600 }, terminationGracePeriodSeconds: 120 }, 'must be at least 640'],
    [{ config: { DHT_LEAVE_POLICY: 'never' }, 'persistence.retentionPolicy.whenScaled': 'Delete' }, 'is unsafe'],
    [{ config: { DHT_REPLICAS: 3 }, 'cluster.code': '2+1' }, 'mutually exclusive'],
    [{ config: { DHT_JOIN: 'seed:7400' } }, 'cluster.bootstrapExpect (3) must not exceed'],
    [{ config: { DHT_HOST: 'shared' } }, 'set fullnameOverride instead'],
    [{ config: { DHT_KUBERNETES_SECRET: 'own' } }, 'set cluster.existingSecret instead'],
    [{ config: { DHT_DATA_DIR: 'relative' } }, 'one absolute path'],
  ])('rejects %j', (values, message) => {
    expect(() => renderManifests(values)).toThrow(message);
  });
});

describeIfHelm('extraEnv', () => {
  test('overrides the chart and config', () => {
    const extraEnv = [
      { name: 'NODE_OPTIONS', value: '--trace-gc' },
      { name: 'DHT_LOG_LEVEL', ...FROM_SECRET },
    ];
    const variables = renderContainer({ config: { DHT_LOG_LEVEL: 'debug' }, extraEnv })?.env;
    expect(variables?.filter(({ name }) => /^(NODE_OPTIONS|DHT_LOG_LEVEL)$/.test(name)).reverse()).toEqual(extraEnv);
  });

  test('keeps each variable before its references', () => {
    const extraEnv = [
      { name: 'POD_NAME', valueFrom: { fieldRef: { fieldPath: 'metadata.name' } } },
      { name: 'RACK', value: 'a' },
      { name: 'DHT_ZONE', value: '$(RACK)' },
    ];
    const names = Object.keys(renderEnvironment({ extraEnv }));
    expect(names.indexOf('POD_NAME')).toBeLessThan(names.indexOf('DHT_HOST'));
    expect(names.slice(-2)).toEqual(['RACK', 'DHT_ZONE']);
  });
});
