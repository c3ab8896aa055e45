/** Validates the in-cluster load test manifests against the k6-operator and Kubernetes schemas. */
import { expect, test } from '@jest/globals';
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { BASE_MANIFEST_PATH, parseManifests, readText, ROOT, type Manifest } from './chart-files.ts';
import { validateManifest } from './manifest-types.ts';

const LOADTEST_DIRECTORY = path.join(ROOT, 'loadtest');
const MAX_CONFIG_MAP_BYTES = 2 ** 20;

/** Fields of `TestRunSpec` and `Pod` in the k6-operator's api/v1alpha1. Kubernetes silently drops unknown fields. */
const SPEC_FIELDS = [
  'script',
  'parallelism',
  'separate',
  'arguments',
  'ports',
  'initializer',
  'starter',
  'runner',
  'quiet',
  'paused',
  'scuttle',
  'cleanup',
  'cloud',
];
const OPERATOR_POD_FIELDS = ['disabled', 'metadata', 'initContainers'];
/** Fields of the operator's `Pod` type that apply to the container rather than to the pod spec. */
const CONTAINER_FIELDS = [
  'env',
  'image',
  'imagePullPolicy',
  'resources',
  'envFrom',
  'readinessProbe',
  'livenessProbe',
  'volumeMounts',
];

interface OperatorPod {
  readonly env?: readonly {
    readonly name: string;
    readonly value?: string;
    readonly valueFrom?: { readonly secretKeyRef: { readonly name: string } };
  }[];
  readonly volumes?: readonly { readonly name: string; readonly configMap: { readonly name: string } }[];
  readonly volumeMounts?: readonly { readonly name: string; readonly mountPath: string }[];
  readonly [field: string]: unknown;
}
interface TestRun extends Manifest {
  readonly spec: {
    readonly script: { readonly localFile: string };
    readonly runner: OperatorPod;
    readonly starter: OperatorPod;
  };
}
interface Kustomization {
  readonly resources: readonly string[];
  readonly configMapGenerator: readonly { readonly name: string; readonly files: readonly string[] }[];
}

const kustomization = parse(readText(path.join(LOADTEST_DIRECTORY, 'kustomization.yaml'))) as Kustomization;
const [testRun] = kustomization.resources.flatMap((file) =>
  parseManifests(readText(path.join(LOADTEST_DIRECTORY, file))),
) as [TestRun];

/** Builds the Pod that the operator would create. */
function toPodManifest(pod: OperatorPod): Manifest {
  const { automountServiceAccountToken, containerSecurityContext, ...fields } = pod;
  const podFields = Object.entries(fields).filter(([field]) => !OPERATOR_POD_FIELDS.includes(field));
  const container = Object.fromEntries(podFields.filter(([field]) => CONTAINER_FIELDS.includes(field)));
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'x' },
    spec: {
      ...Object.fromEntries(podFields.filter(([field]) => !CONTAINER_FIELDS.includes(field))),
      automountServiceAccountToken: automountServiceAccountToken === 'true',
      containers: [{ name: 'k6', securityContext: containerSecurityContext, ...container }],
    },
  };
}

test('the ConfigMaps contain exactly the scripts and profiles and fit the size limit', () => {
  for (const { name, files } of kustomization.configMapGenerator) {
    const directory = path.dirname(files[0] ?? '');
    expect(name).toBe(`dht-loadtest-${directory}`);
    expect(files).toEqual(
      readdirSync(path.join(LOADTEST_DIRECTORY, directory))
        .filter((file) => !file.endsWith('.d.ts'))
        .sort()
        .map((file) => `${directory}/${file}`),
    );
    expect(files.reduce((sum, file) => sum + readText(path.join(LOADTEST_DIRECTORY, file)).length, 0)).toBeLessThan(
      MAX_CONFIG_MAP_BYTES,
    );
  }
});

test('the TestRun has only valid k6-operator and Kubernetes fields', () => {
  expect(testRun.apiVersion).toBe('k6.io/v1alpha1');
  expect(Object.keys(testRun.spec).filter((field) => !SPEC_FIELDS.includes(field))).toEqual([]);
  for (const pod of [testRun.spec.runner, testRun.spec.starter])
    expect(validateManifest(toPodManifest(pod))).toEqual([]);
  expect(validateManifest(toPodManifest({ ...testRun.spec.runner, volumeMount: [] }))).toEqual([
    'Pod.spec.volumeMount: unknown field',
  ]);
});

test('mounts preserve the directory layout so that relative imports resolve', () => {
  const { runner, script } = testRun.spec;
  const mountPaths = new Map(
    (runner.volumes ?? []).map(({ name, configMap }) => [
      configMap.name,
      runner.volumeMounts?.find((mount) => mount.name === name)?.mountPath,
    ]),
  );
  expect([...mountPaths]).toEqual(
    kustomization.configMapGenerator.map(({ name }) => [name, `/loadtest/${name.replace('dht-loadtest-', '')}`]),
  );
  expect(
    readdirSync(path.join(LOADTEST_DIRECTORY, 'scenarios')).map((file) => `/loadtest/scenarios/${file}`),
  ).toContain(script.localFile);
});

test('sets only variables that the scripts read, and targets the k8s/base Services', () => {
  const scriptVariables = new Set(
    [...readText(path.join(LOADTEST_DIRECTORY, 'k6/config.ts')).matchAll(/\b[A-Z]+(?:_[A-Z]+)*\b/g)].map(
      ([name]) => name,
    ),
  );
  const env = new Map((testRun.spec.runner.env ?? []).map(({ name, value }) => [name, value]));
  expect([...env.keys()].filter((name) => !scriptVariables.has(name))).toEqual([]);
  const resources = parseManifests(readText(BASE_MANIFEST_PATH));
  const services = resources.filter(({ kind }) => kind === 'Service').map(({ metadata }) => metadata.name);
  const secrets = (testRun.spec.runner.env ?? []).flatMap(({ valueFrom }) => valueFrom?.secretKeyRef.name ?? []);
  expect(secrets).toEqual(resources.filter(({ kind }) => kind === 'Secret').map(({ metadata }) => metadata.name));
  expect(services).toContain(new URL(env.get('BASE_URL') ?? '').hostname);
  expect(new Set((env.get('ADMIN_URL') ?? '').split(',').map((url) => new URL(url).hostname.split('.')[1]))).toEqual(
    new Set(services.filter((name) => name.endsWith('-headless'))),
  );
});
