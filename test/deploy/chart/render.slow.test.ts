/** Renders the chart with Helm 3 or 4, if installed, and checks the output and the validation errors. */
import { describe, expect, test } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { CODE_SYNTAX } from '../../../src/common/domain/bodies/erasure-code.ts';
import {
  CHART,
  HELM,
  ROOT,
  listCiValuesFiles,
  parseManifests,
  readText,
  render,
  type Manifest,
} from './chart-files.ts';
import { validateManifest } from './manifest-types.ts';
import { parseDeclaration } from '../../../src/services/declaration/declaration-format.ts';
import { parseSettings } from '../../../src/config/parse-settings.ts';
import { loadDeclaredTargets } from '../../../src/app/program/declared-targets.ts';
import { parseProviders } from '../../../src/iam/oidc/provider-config.ts';
import { RENDER_TARGETS } from '../../../scripts/generate/k8s-base.ts';

const describeIfHelm = HELM === null ? describe.skip : describe;
if (HELM === null) console.warn('Skipping chart rendering tests: helm is not on the PATH');

function renderOrThrow(args: readonly string[], release = 'dht'): string {
  const outcome = render(release, 'dht', ['--api-versions', 'helm.sh/test', ...args]);
  if (outcome.kind === 'failed') throw new Error(outcome.message);
  return outcome.text;
}

/** Helm 3 and 4 output differs only in blank lines. */
const withoutBlankLines = (text: string): string => text.replace(/\n\s*\n+/g, '\n');

describeIfHelm('rendering', () => {
  test.each(RENDER_TARGETS.map(({ file, args }) => [path.basename(file), file, args] as const))(
    'matches the committed %s',
    (_name, file, args) => {
      expect(withoutBlankLines(renderOrThrow(args))).toBe(withoutBlankLines(readText(file)));
    },
  );

  test('gives websites their own Service and Ingress, and reserves the host of the console', () => {
    const website = { enabled: true, domains: ['example.net'], ingress: { enabled: true, hosts: ['*.example.net'] } };
    const text = renderOrThrow([
      ...['--set-json', `website=${JSON.stringify(website)}`],
      ...['--set', 'console.ingress.enabled=true,console.ingress.hosts={console.example.com}'],
    ]);
    const manifests = parseManifests(text).filter(({ metadata }) => metadata.name === 'dht-website');
    expect(manifests.map(({ kind }) => kind).sort()).toEqual(['Ingress', 'Service']);
    expect(text).toMatch(/DHT_WEBSITE_DOMAIN\s+value: "example.net"/);
    expect(text).toMatch(/DHT_ALLOWED_HOSTS\s+value: .*console.example.com/);
  });

  test.each([
    ['vault.kubernetes.role=dht', /serviceAccountToken:\s+audience: "vault"/],
    ['vault.tokenSecret=token', /name: "token"\s+optional: true/],
  ])('configures Vault with %s', (value, source) => {
    const common = 'vault.address=https://vault.example.org,vault.caSecret=ca,networkPolicy.enabled=true';
    const text = renderOrThrow(['--set', `${common},${value}`]);
    const variables = [...text.matchAll(/name: (DHT_VAULT_\w+)\s+value: "?([^"\n]+)/g)];
    const outcome = parseSettings([], Object.fromEntries(variables.map(([, name = '', text]) => [name, text])));
    expect(outcome).toMatchObject({ settings: { vaultCaFile: '/etc/dht/vault/ca.crt', vaultCacheDuration: 300 } });
    expect(text).toMatch(source);
    expect(text).toMatch(/- port: 8200\s+- port: 443/);
    expect(() => renderOrThrow(['--set', common])).toThrow('exactly one of');
    expect(() => renderOrThrow(['--set', value])).toThrow('vault.address is required');
  });

  test('declares brokers that a node accepts, and takes their credentials only from a Secret', async () => {
    const broker = { type: 'nats', name: 'events', servers: ['nats:4222'], subject: 'events', tls: {} };
    const renderBroker = (fields: object): string =>
      renderOrThrow(['--set-json', `brokers=${JSON.stringify([fields])}`, '--set', 'brokersSecret=kafka']);
    const text = renderBroker(broker);
    const brokers = JSON.parse(/name: DHT_BROKERS\s+value: (.*)/.exec(text)?.[1] ?? '') as string;
    const settings = { webhooks: null, webhooksFile: null, brokers, brokersFile: null };
    expect(await loadDeclaredTargets(settings, { read: () => Promise.resolve(Buffer.alloc(0)) })).toMatchObject([
      broker,
    ]);
    expect(text).toMatch(/value: "(\S+)\/brokers\.json.*mountPath: \1\n.*secretName: "kafka"/s);
    expect(() => renderBroker({ ...broker, token: 'a' })).toThrow('token');
  });

  test('writes an OIDC providers file that a node accepts', () => {
    const text = renderOrThrow(['--values', path.join(CHART, 'ci/everything-values.yaml')]);
    const [, json = ''] = /providers\.json: \|\n((?: {4}.*\n)+)/.exec(text) ?? [];
    expect(parseProviders(json).map(({ name }) => name)).toEqual(['corp', 'kubernetes']);
  });

  test.each<[object, string]>([
    [{ issuer: undefined }, 'needs an issuer'],
    [{ audiences: [] }, 'audiences'],
    [{ console: { url: 'https://console.example', clientId: 'c' } }, 'groupsClaim'],
    [{ groupsClaim: 'groups', console: { url: 'https://console.example/', clientId: 'c' } }, 'url'],
    [{ issuer: 'http://keycloak.auth.svc' }, 'allowHttp'],
    [{ name: 'kubernetes' }, 'two providers'],
  ])('rejects an OIDC provider with %j, with which a node would not start', (fields, message) => {
    const providers = [{ name: 'corp', issuer: 'https://login.example', audiences: ['dht'], ...fields }];
    const oidc = JSON.stringify({ kubernetes: { enabled: true }, providers });
    expect(() => renderOrThrow(['--set-json', `oidc=${oidc}`])).toThrow(message);
  });

  test('writes a declaration that a node accepts, and that changes without changing the pods', () => {
    const renderWith = (...args: string[]) => {
      const text = renderOrThrow(['--values', path.join(CHART, 'ci/everything-values.yaml'), ...args]);
      const [, json = ''] = /declaration\.json: \|\n((?: {4}.*\n)+)/.exec(text) ?? [];
      return {
        declaration: parseDeclaration(json),
        pods: parseManifests(text).find((it) => it.kind === 'StatefulSet')?.['spec'],
      };
    };
    const [first, second] = [renderWith(), renderWith('--set', 'declaration.revision=20261226120000')];
    expect([first.declaration.revision, second.declaration.revision]).toEqual([1, 20261226120000]);
    expect(first.declaration.users[0]?.keys).toEqual([
      { accessKey: 'gallery', secretKeyFile: '/etc/dht/declared-secrets/app-keys/secretKey' },
    ]);
    expect(JSON.stringify(first.pods)).toContain('"mountPath":"/etc/dht/declared-secrets/app-keys"');
    expect(second.pods).toEqual(first.pods);
  });

  test('rejects a secret key in the declaration', () => {
    const user = '[{"name":"a","keys":[{"accessKey":"abc","existingSecret":"s","secretKey":"inline-secret"}]}]';
    expect(() => renderOrThrow(['--set-json', `declaration.users=${user}`])).toThrow('secretKey');
  });

  test('gives pods their machine, and with kubernetes.zoneFromNode their zone and the permission to read it', () => {
    expect(renderOrThrow([])).toMatch(/DHT_MACHINE\s+valueFrom:\s+fieldRef:\s+fieldPath: spec.nodeName/);
    const text = renderOrThrow(['--set', 'kubernetes.zoneFromNode=true']);
    expect(text).toContain('DHT_KUBERNETES_ZONE');
    expect(parseManifests(text).filter(({ kind }) => kind.startsWith('ClusterRole'))).toMatchObject([
      { metadata: { name: 'dht:dht' }, rules: [{ resources: ['nodes'], verbs: ['get'] }] },
      { roleRef: { name: 'dht:dht' }, subjects: [{ name: 'dht', namespace: 'dht' }] },
    ]);
  });

  test('is deterministic', () => {
    expect(renderOrThrow([])).toBe(renderOrThrow([]));
  });

  test.each(listCiValuesFiles())('with %s matches the Kubernetes schema', (file) => {
    const resources = parseManifests(renderOrThrow(['--values', path.join(CHART, file)]));
    expect(resources.length).toBeGreaterThan(3);
    for (const manifest of resources) expect(validateManifest(manifest)).toEqual([]);
  });

  test.each(listCiValuesFiles())(
    'with %s, every Secret survives an uninstall and has no data that an upgrade could overwrite',
    (file) => {
      const override = ['--set', 'commonAnnotations.helm\\.sh/resource-policy=delete,cluster.existingSecret='];
      const resources = parseManifests(
        renderOrThrow(['--values', path.join(CHART, file), ...override, '--set', 'kubernetes.enabled=true']),
      );
      // Nothing stored depends on the monitors' token, which Kubernetes generates again.
      const secrets = resources.filter(({ kind, type }) => kind === 'Secret' && type === 'Opaque');
      expect(secrets.map(({ metadata }) => metadata.annotations?.['helm.sh/resource-policy'])).toEqual(['keep']);
      expect(secrets[0]).not.toHaveProperty('data');
    },
  );

  test('two releases in one namespace share no name and no selector', () => {
    const listResourceNames = (release: string): readonly string[] =>
      parseManifests(renderOrThrow([], release)).map(({ kind, metadata }) => `${kind} ${metadata.name}`);
    const firstNames = listResourceNames('one');
    expect(listResourceNames('two').filter((name) => firstNames.includes(name))).toEqual([]);
    expect(renderOrThrow([], 'one')).toContain('app.kubernetes.io/instance: one');
  });

  test("truncates long release names to leave room for the StatefulSet controller's suffix", () => {
    const set = parseManifests(renderOrThrow([], 'r'.repeat(53))).find(({ kind }) => kind === 'StatefulSet');
    expect(set?.metadata.name.length).toBeLessThanOrEqual(52);
  });

  test('tolerates missing keys when --reuse-values carries over the values of chart version 0.1', () => {
    expect(
      renderOrThrow(
        ['gateway.allowedHosts', 'gateway.auth.anonymous', 'probes.port'].flatMap((added) => [
          '--set',
          `${added}=null`,
        ]),
      ),
    ).toBe(renderOrThrow([]));
  });

  const ONE = { maxUnavailable: 1 };
  const FIRST_POD = { minAvailable: '1%' };

  test.each([
    ['replicaCount=1', [ONE, FIRST_POD, ONE]],
    ['replicaCount=5,podDisruptionBudget.maxUnavailable=2', [ONE, FIRST_POD, ONE]],
    ['podDisruptionBudget.maxUnavailable=null,podDisruptionBudget.minAvailable=1', [ONE, FIRST_POD, ONE]],
    ['podDisruptionBudget.maxUnavailable=0', [{ maxUnavailable: 0 }, FIRST_POD, ONE]],
    ['podDisruptionBudget.enabled=false', []],
    ['kubernetes.enabled=false,cluster.existingSecret=own,gateway.auth.anonymous=true', [ONE]],
  ])('with %s, the disruption budgets are %j', (values, specs) => {
    const budgets = parseManifests(renderOrThrow(['--set', values])).filter(
      ({ kind }) => kind === 'PodDisruptionBudget',
    );
    expect(budgets).toMatchObject(specs.map((spec) => ({ spec })));
  });

  test('a code replaces the replication factor, and makes K + M pods bootstrap the cluster', () => {
    const text = renderOrThrow(['--set', 'cluster.code=4+2,replicaCount=7,podDisruptionBudget.maxUnavailable=2']);
    expect(text).toMatch(/DHT_CODE\s+value: "4\+2"/);
    expect(text).toMatch(/DHT_BOOTSTRAP_EXPECT\s+value: "6"/);
    expect(/DHT_JOIN\s+value: (.*)/.exec(text)?.[1]?.split(',')).toHaveLength(6);
    expect(text).not.toContain('DHT_REPLICAS');
    expect(renderOrThrow(['--set', 'cluster.code=2+1,replicaCount=0'])).toContain('DHT_CODE');
  });

  test.each([
    ...['none', '1+1', '2+0', '2+3', '13+4'].map((code) => [`cluster.code=${code}`, `must be ${CODE_SYNTAX}`]),
    ['probes.readiness.enabled=false', 'podDisruptionBudget requires probes.readiness.enabled'],
    ['cluster.code=4+2', 'needs at least 6 nodes'],
    ['cluster.replicationFactor=10', 'at most 9 without cluster.code'],
    ['cluster.code=2+1,cluster.replicationFactor=5', 'remove cluster.replicationFactor'],
    ['cluster.code=2+2,replicaCount=4,podDisruptionBudget.maxUnavailable=2', 'only 1 may be down'],
    ['cluster.code=2+1,podDisruptionBudget.maxUnavailable=34%', 'allows 2 evictions'],
    ['cluster.code=2+1,podDisruptionBudget.maxUnavailable=null,podDisruptionBudget.minAvailable=1', 'allows 2'],
  ])('rejects %s', (values, message) => {
    expect(() => renderOrThrow(['--set', values])).toThrow(message);
  });

  test('installs dashboards unmodified, labeled for the Grafana sidecar', () => {
    const directory = path.join(CHART, 'files/dashboards');
    const installed = parseManifests(
      renderOrThrow(
        [
          '--set',
          'metrics.dashboards.enabled=true,metrics.dashboards.folder=Storage,metrics.dashboards.namespace=monitoring',
        ],
        'one',
      ),
    ).filter(({ metadata }) => metadata.labels?.['grafana_dashboard'] === '1');
    expect(
      installed.map(({ kind, metadata }) => [
        kind,
        metadata.name,
        metadata.namespace,
        metadata.annotations?.['grafana_folder'],
      ]),
    ).toEqual(
      ['buckets', 'node', 'overview', 'ring', 's3'].map((name) => [
        'ConfigMap',
        `one-dht-dashboard-${name}`,
        'monitoring',
        'Storage',
      ]),
    );
    const files = Object.assign({}, ...installed.map((manifest) => manifest['data'])) as Readonly<
      Record<string, string>
    >;
    expect(Object.keys(files).sort()).toEqual(readdirSync(directory).sort());
    for (const [name, text] of Object.entries(files)) expect(text).toBe(readText(path.join(directory, name)));
  });

  test('installs no dashboards by default', () => {
    expect(renderOrThrow([])).not.toContain('grafana_dashboard');
  });

  test.each([
    ['generated root key', [], 'dht-cluster rootKey'],
    ['supplied root key', ['--set', 'gateway.auth.rootKeySecret=existing'], 'existing rootKey'],
    ['none', ['--set', 'gateway.auth.anonymous=true'], null],
  ])('the test pods receive keys only as mounted files: %s', (_title, args, secret) => {
    const pods = parseManifests(renderOrThrow(args)).filter(({ kind }) => kind === 'Pod');
    const mounted = pods.map(({ metadata, ...manifest }) => {
      const text = JSON.stringify(manifest);
      expect(text).not.toContain('secretKeyRef');
      return [
        metadata.name,
        /"secretName":"([\w-]+)","items":\[\{"key":"(\w+)"/.exec(text)?.slice(1).join(' ') ?? null,
      ];
    });
    expect(Object.fromEntries(mounted)).toEqual({ 'dht-test-object': secret, 'dht-test-ring': null });
  });

  test('the HTTPS test pod mounts the certificate but not the private key', () => {
    const pod = parseManifests(renderOrThrow(['--set', 'gateway.tls.existingSecret=custom'])).find(
      ({ metadata }) => metadata.name === 'dht-test-object',
    );
    const text = JSON.stringify(pod);
    expect(text).toContain('"secretName":"custom","items":[{"key":"tls.crt","path":"tls.crt"}]');
    expect(text).toContain('https://dht:80');
  });

  test.each<[string, string, readonly string[]]>([
    [
      'anonymous access combined with a root key',
      'both anonymous and rootKeySecret',
      ['gateway.auth.anonymous=true', 'gateway.auth.rootKeySecret=key'],
    ],
    [
      'anonymous access combined with a root key from a variable',
      'anonymous cannot be combined with',
      ['gateway.auth.anonymous=true', 'config.DHT_ROOT_KEY_FILE=/key'],
    ],
    [
      'disabled Kubernetes API access without a root key',
      'requires gateway.auth.rootKeySecret',
      ['kubernetes.enabled=false', 'cluster.existingSecret=existing'],
    ],
    ['the removed tokens Secret', 'existingSecret', ['gateway.auth.existingSecret=tokens']],
    ['the removed users file', 'usersSecret', ['gateway.auth.usersSecret=users']],
    ['OrderedReady', 'podManagementPolicy must be Parallel', ['podManagementPolicy=OrderedReady']],
    [
      'a grace period shorter than the shutdown',
      'terminationGracePeriodSeconds is 30',
      ['terminationGracePeriodSeconds=30'],
    ],
    [
      'disabled Kubernetes API access without a cluster Secret',
      'requires cluster.existingSecret',
      ['kubernetes.enabled=false'],
    ],
    [
      'volume deletion without handoff',
      'whenScaled=Delete',
      ['shutdown.leavePolicy=never', 'persistence.retentionPolicy.whenScaled=Delete'],
    ],
    [
      'both a PodMonitor and a ServiceMonitor',
      'scraped twice',
      ['metrics.podMonitor.enabled=true', 'metrics.serviceMonitor.enabled=true'],
    ],
    ['a schema error', 'replicaCount', ['replicaCount=-2']],
    ['the removed canary', 'canary', ['canary.enabled=false']],
    [
      'an alert of the removed canary',
      'unknown alert DhtCanaryMissing',
      ['metrics.prometheusRule.enabled=true', 'metrics.prometheusRule.disabled={DhtCanaryMissing}'],
    ],
  ])('rejects %s', (_title, message, overrides) => {
    const outcome = render(
      'dht',
      'dht',
      overrides.flatMap((set) => ['--set', set]),
    );
    expect(outcome.kind === 'failed' ? outcome.message : '').toContain(message);
  });

  test.each([
    ['their old defaults, which --reuse-values passes on', ''],
    ['null, as release 0.4.0 advised', 'null'],
  ])('accepts the removed values with %s', (_title, name) => {
    const names = ['gateway.auth.existingSecret', 'gateway.auth.usersSecret'];
    const values = names.map((key) => `${key}=${name}`);
    expect(renderOrThrow(['--set', values.join()])).toBe(renderOrThrow([]));
  });

  test('reports all validation errors together', () => {
    const outcome = render('dht', 'dht', [
      '--set',
      'podManagementPolicy=OrderedReady',
      '--set',
      'terminationGracePeriodSeconds=30',
    ]);
    const message = outcome.kind === 'failed' ? outcome.message : '';
    expect(message).toContain('Parallel');
    expect(message).toContain('terminationGracePeriodSeconds');
  });
});

const HAS_KUBECTL = spawnSync('kubectl', ['version', '--client']).status === 0;
(HAS_KUBECTL ? describe : describe.skip)('Kustomize overlays', () => {
  const renderOverlay = (name: string): readonly Manifest[] => {
    const { status, stdout, stderr } = spawnSync('kubectl', ['kustomize', path.join(ROOT, 'k8s/overlays', name)], {
      encoding: 'utf8',
    });
    if (status !== 0) throw new Error(stderr);
    return parseManifests(stdout);
  };

  test.each(['development', 'production'])('%s matches the Kubernetes schema', (name) => {
    for (const manifest of renderOverlay(name)) expect(validateManifest(manifest)).toEqual([]);
  });

  test('development has one node without a volume', () => {
    const resources = renderOverlay('development');
    expect(resources.find(({ kind }) => kind === 'StatefulSet')).toMatchObject({ spec: { replicas: 1 } });
    expect(resources.find(({ kind }) => kind === 'StatefulSet')?.['spec']).not.toHaveProperty('volumeClaimTemplates');
  });

  test('production has five nodes, HTTPS and a network policy', () => {
    const resources = renderOverlay('production');
    expect(resources.find(({ kind }) => kind === 'StatefulSet')).toMatchObject({ spec: { replicas: 5 } });
    expect(resources.some(({ kind }) => kind === 'NetworkPolicy')).toBe(true);
    expect(JSON.stringify(resources)).toContain('DHT_TLS_CERT_FILE');
    expect(JSON.stringify(resources)).not.toContain('DoNotSchedule');
  });
});
