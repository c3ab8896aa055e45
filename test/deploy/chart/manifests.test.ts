/**
 * The committed render: what an API server would say of its fields, and whether its parts fit each other and the
 * program.
 */
import { describe, expect, test } from '@jest/globals';
import path from 'node:path';
import { readdirSync } from 'node:fs';
import { COMMAND_LINE_ENVIRONMENT, SETTINGS } from '../../../src/app/config/settings-catalogue.ts';
import { parseSettings } from '../../../src/app/config/parse-settings.ts';
import { BASE, ROOT, manifests, readText, values, type Manifest } from './chart-files.ts';
import { typeErrors } from './manifest-types.ts';

interface Env {
  readonly name: string;
  readonly value?: string;
}
interface Port {
  readonly name: string;
  readonly containerPort: number;
}
interface Container {
  readonly image: string;
  readonly imagePullPolicy: string;
  readonly env: readonly Env[];
  readonly ports: readonly Port[];
  readonly command: readonly string[];
  readonly livenessProbe: { readonly httpGet: { readonly path: string; readonly port: string } };
  readonly readinessProbe: Container['livenessProbe'];
  readonly startupProbe: Container['livenessProbe'];
  readonly volumeMounts: readonly { readonly name: string }[];
  readonly securityContext: Readonly<Record<string, unknown>>;
  readonly resources: { readonly limits: Readonly<Record<string, string>> };
}
interface PodSpec {
  readonly containers: readonly [Container];
  readonly volumes: readonly { readonly name: string }[];
  readonly enableServiceLinks: boolean;
  readonly shareProcessNamespace: boolean;
  readonly securityContext: Readonly<Record<string, unknown>>;
  readonly serviceAccountName: string;
}
interface StatefulSet extends Manifest {
  readonly spec: {
    readonly serviceName: string;
    readonly podManagementPolicy: string;
    readonly selector: { readonly matchLabels: Readonly<Record<string, string>> };
    readonly template: {
      readonly metadata: { readonly labels: Readonly<Record<string, string>> };
      readonly spec: PodSpec;
    };
    readonly volumeClaimTemplates: readonly {
      readonly metadata: { readonly name: string; readonly labels: Readonly<Record<string, string>> };
    }[];
  };
}
interface Service extends Manifest {
  readonly spec: {
    readonly clusterIP?: string;
    readonly publishNotReadyAddresses?: boolean;
    readonly selector: Readonly<Record<string, string>>;
    readonly ports: readonly { readonly targetPort: string; readonly name: string }[];
  };
}
interface Role extends Manifest {
  readonly rules: readonly {
    readonly resources: readonly string[];
    readonly verbs: readonly string[];
    readonly resourceNames?: readonly string[];
  }[];
}

const all = manifests(readText(BASE));
const only = <T extends Manifest>(kind: string, name: string): T => {
  const found = all.find((manifest) => manifest.kind === kind && manifest.metadata.name === name);
  if (found === undefined) throw new Error(`no ${kind} ${name}`);
  return found as T;
};
const set = only<StatefulSet>('StatefulSet', 'dht');
const headless = only<Service>('Service', 'dht-headless');
const client = only<Service>('Service', 'dht');
const pod = set.spec.template.spec;
const [container] = pod.containers;
const isSubset = (part: Readonly<Record<string, string>>, whole: Readonly<Record<string, string>>): boolean =>
  Object.entries(part).every(([key, value]) => whole[key] === value);

test('has only fields and types that Kubernetes knows', () => {
  expect(all.length).toBeGreaterThan(6);
  for (const manifest of all) expect(typeErrors(manifest)).toEqual([]);
});

test('the type check finds what is planted', () => {
  const wrong = { ...set, spec: { ...set.spec, replicas: 'three', podManagmentPolicy: 'Parallel' } };
  expect(typeErrors(wrong)).toEqual([
    'StatefulSet.spec.replicas: "three" is no number',
    'StatefulSet.spec.podManagmentPolicy: no such field',
  ]);
  expect(typeErrors({ ...headless, spec: { ...headless.spec, ports: [{ port: 80, targetport: 'x' }] } })).toEqual([
    'Service.spec.ports[0].targetport: no such field',
  ]);
});

test('the overlays have only fields and types that Kubernetes knows', () => {
  const overlay = manifests(readText(path.join(ROOT, 'k8s/overlays/production/networkpolicy.yaml')));
  for (const manifest of overlay) expect(typeErrors(manifest)).toEqual([]);
});

describe('the parts fit', () => {
  test('every selector selects the pods, by labels that no version changes', () => {
    const { labels } = set.spec.template.metadata;
    for (const selector of [set.spec.selector.matchLabels, headless.spec.selector, client.spec.selector])
      expect(isSubset(selector, labels)).toBe(true);
    for (const immutable of [
      set.spec.selector.matchLabels,
      labels,
      ...set.spec.volumeClaimTemplates.map(({ metadata }) => metadata.labels),
    ]) {
      expect(Object.keys(immutable).filter((label) => /version|chart/.test(label))).toEqual([]);
    }
  });

  test('the set names the headless service, which publishes pods that are not ready', () => {
    expect(set.spec.serviceName).toBe(headless.metadata.name);
    expect([
      headless.spec.clusterIP,
      headless.spec.publishNotReadyAddresses,
      client.spec.publishNotReadyAddresses,
    ]).toEqual(['None', true, undefined]);
    expect(set.spec.podManagementPolicy).toBe('Parallel');
  });

  test('every port of a service is a named port of the container; metrics and control are not for clients', () => {
    const names = container.ports.map(({ name }) => name);
    for (const { targetPort } of [...headless.spec.ports, ...client.spec.ports]) expect(names).toContain(targetPort);
    expect(client.spec.ports.map(({ name }) => name)).toEqual(['http', 'console']);
    for (const name of names) expect(name.length).toBeLessThanOrEqual(15);
  });

  test('every mount has a volume', () => {
    const volumes = [
      ...pod.volumes.map(({ name }) => name),
      ...set.spec.volumeClaimTemplates.map(({ metadata }) => metadata.name),
    ];
    for (const { name } of container.volumeMounts) expect(volumes).toContain(name);
  });

  test('every probe asks a route of the port for probes', () => {
    const routes = readText(path.join(ROOT, 'src/api/admin/health.ts'));
    for (const probe of [container.livenessProbe, container.readinessProbe, container.startupProbe]) {
      expect(probe.httpGet.port).toBe('probes');
      expect(routes).toContain(`'${probe.httpGet.path}'`);
    }
  });
});

describe('the program understands', () => {
  const environment = Object.fromEntries(
    container.env.map(({ name, value }) => [
      name,
      (value ?? 'x').replaceAll('$(POD_NAME)', 'dht-0').replaceAll('$(POD_NAMESPACE)', 'dht'),
    ]),
  );

  test('every variable, and the values together', () => {
    const known = new Set<string>([
      ...Object.values(SETTINGS).map(({ environment: name }) => name),
      ...COMMAND_LINE_ENVIRONMENT,
    ]);
    for (const { name } of container.env) if (name.startsWith('DHT_')) expect(known).toContain(name);
    const outcome = parseSettings([], environment);
    expect(outcome.kind === 'invalid' ? outcome.message : outcome.kind).toBe('settings');
  });

  test('the ports, the names and the seeds', () => {
    const outcome = parseSettings([], environment);
    if (outcome.kind !== 'settings') throw new Error('no settings');
    const { settings } = outcome;
    expect(container.ports.map(({ containerPort }) => containerPort)).toEqual([
      settings.port,
      settings.httpPort,
      settings.consolePort,
      settings.adminPort,
      settings.probePort,
    ]);
    expect([settings.host, settings.advertise]).toEqual([
      'dht-0',
      { host: 'dht-0.dht-headless.dht.svc.cluster.local.', port: 7400 },
    ]);
    expect(settings.join[0]).toEqual(settings.advertise);
    expect([settings.kubernetesStatefulSet, settings.kubernetesSecret]).toEqual(['dht', 'dht-cluster']);
  });

  test('that its tokens are where the Secret is mounted, for the node and for the command line in its pod', () => {
    const { DHT_GATEWAY_TOKENS_FILE: file, DHT_TOKEN_FILE: same, DHT_CLUSTER_SECRET_FILE: secret } = environment;
    expect([file, same, path.dirname(secret ?? '')]).toEqual(['/etc/dht/cluster/tokens', file, '/etc/dht/cluster']);
  });

  test('its command, as PID 1', () => {
    expect(container.command).toEqual(['node', '/opt/dht/bin/dht.js', 'node']);
  });
});

test('the role allows exactly the calls that the program makes', () => {
  const { rules } = only<Role>('Role', 'dht');
  const allowed = rules
    .flatMap(({ resources, verbs }) => resources.flatMap((resource) => verbs.map((verb) => `${resource} ${verb}`)))
    .sort();
  const source = readText(path.join(ROOT, 'src/platform/kubernetes/kubernetes-cluster-info.ts'));
  const called = [...source.matchAll(/#call\('(\w+)', '(\w+)'/g)].map(
    ([, resource, verb]) => `${resource ?? ''} ${verb ?? ''}`,
  );
  expect([...new Set(called)].sort()).toEqual(allowed);
  expect(rules.filter(({ resourceNames }) => resourceNames?.length !== 1)).toMatchObject([
    { resources: ['persistentvolumeclaims'], verbs: ['list'] },
  ]);
});

test('an uninstall deletes neither the volumes nor the Secret needed to read them', () => {
  expect(only('Secret', 'dht-cluster').metadata.annotations).toMatchObject({ 'helm.sh/resource-policy': 'keep' });
  expect(set.spec).toMatchObject({
    persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Retain', whenScaled: 'Retain' },
  });
});

test('nothing needs more rights than the restricted pod security standard gives', () => {
  expect(pod.securityContext).toMatchObject({ runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } });
  expect(container.securityContext).toEqual({
    allowPrivilegeEscalation: false,
    readOnlyRootFilesystem: true,
    capabilities: { drop: ['ALL'] },
  });
  expect(pod.enableServiceLinks).toBe(false);
  // A signal during the start ends the process, as it does anywhere but for process 1.
  expect(pod.shareProcessNamespace).toBe(true);
  expect(Object.keys(container.resources.limits)).toEqual(['memory']);
  const text = readText(BASE);
  for (const forbidden of ['hostPath', 'hostNetwork', 'hostPort', 'privileged', 'ClusterRole'])
    expect(text).not.toContain(forbidden);
});

test('names stay below 63 characters', () => {
  for (const { metadata } of all) expect(metadata.name.length).toBeLessThanOrEqual(63);
});

test('one digest pins every stage of the image that begins with a base image', () => {
  const dockerfile = readText(path.join(ROOT, 'Dockerfile'));
  expect(dockerfile).toMatch(/^ARG NODE_DIGEST=sha256:[0-9a-f]{64}$/m);
  const bases = [...dockerfile.matchAll(/^FROM (\S+)/gm)].map(([, image]) => image);
  expect(new Set(bases)).toEqual(new Set(['node:26-bookworm-slim${NODE_DIGEST:+@$NODE_DIGEST}']));
  expect(dockerfile).toContain('org.opencontainers.image.base.digest=$NODE_DIGEST');
});

test('the chart asks for the image that the documents build, by a name that no registry has', () => {
  const { version, appVersion } = values('Chart.yaml') as { readonly version: string; readonly appVersion: string };
  const program = JSON.parse(readText(path.join(ROOT, 'package.json'))) as { readonly version: string };
  expect([version, appVersion]).toEqual([program.version, program.version]);
  expect([container.image, container.imagePullPolicy]).toEqual([`dht:${appVersion}`, 'IfNotPresent']);
  for (const file of ['README.md', 'docs/operations/kubernetes.md', 'charts/dht/README.md', 'CONTRIBUTING.md']) {
    const tags = [...readText(path.join(ROOT, file)).matchAll(/\bdht:(\d[\w.-]*)/g)].map(([, tag]) => tag);
    expect([file, [...new Set(tags)]]).toEqual([file, [appVersion]]);
  }
});

test('the image is built from what it needs and nothing else', () => {
  const dockerfile = readText(path.join(ROOT, 'Dockerfile'));
  expect(dockerfile).toMatch(/^USER 10001:0$/m);
  const ignored = readText(path.join(ROOT, '.dockerignore')).split('\n');
  expect(ignored[0]).toBe('*');
  for (const line of ignored.filter((entry) => entry.startsWith('!')))
    expect(readdirSync(ROOT)).toContain(line.slice(1));
});
