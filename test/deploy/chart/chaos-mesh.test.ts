/**
 * Checks that the experiments in k8s/chaos match the pod labels, container and volume of the chart. On a mismatch,
 * Chaos Mesh would silently select nothing.
 */
import { describe, expect, test } from '@jest/globals';
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { BASE_MANIFEST_PATH, parseManifests, readText, ROOT, readValues, type Manifest } from './chart-files.ts';

const CHAOS_DIRECTORY = path.join(ROOT, 'k8s/chaos');
/** Name of the field that embeds each experiment kind in a Schedule or Workflow. */
const EXPERIMENT_FIELDS: Readonly<Record<string, string>> = {
  PodChaos: 'podChaos',
  NetworkChaos: 'networkChaos',
  IOChaos: 'ioChaos',
  TimeChaos: 'timeChaos',
};
const ACTIONS: Readonly<Record<string, readonly string[]>> = {
  PodChaos: ['pod-kill', 'pod-failure', 'container-kill'],
  NetworkChaos: ['partition', 'delay', 'loss', 'duplicate', 'corrupt'],
  IOChaos: ['latency', 'fault', 'attrOverride', 'mistake'],
  TimeChaos: ['undefined'],
};

interface Selector {
  readonly namespaces: readonly string[];
  readonly labelSelectors: Readonly<Record<string, string>>;
}
interface Experiment {
  readonly action?: string;
  readonly mode: string;
  readonly selector: Selector;
  readonly target?: { readonly selector: Selector };
  readonly containerNames?: readonly string[];
  readonly volumePath?: string;
  readonly path?: string;
}
interface Template {
  readonly name: string;
  readonly templateType: string;
  readonly deadline: string;
  readonly children?: readonly string[];
}
interface PodTemplate {
  readonly metadata: { readonly labels: Readonly<Record<string, string>> };
  readonly spec: {
    readonly containers: readonly {
      readonly name: string;
      readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[];
    }[];
  };
}

const files = readdirSync(CHAOS_DIRECTORY).filter((name) => name.endsWith('.yaml'));
const resources = files
  .filter((name) => name !== 'kustomization.yaml')
  .flatMap((name) => parseManifests(readText(path.join(CHAOS_DIRECTORY, name))));
const statefulSet = parseManifests(readText(BASE_MANIFEST_PATH)).find(
  ({ kind }) => kind === 'StatefulSet',
) as Manifest & {
  readonly spec: { readonly template: PodTemplate };
};
const { metadata: pod, spec } = statefulSet.spec.template;
const container = spec.containers[0];

const experiments: readonly [string, string, Experiment][] = resources.flatMap(
  (manifest): [string, string, Experiment][] => {
    const {
      kind,
      metadata: { name },
    } = manifest;
    const resourceSpec = manifest['spec'] as Record<string, unknown>;
    if (kind === 'Schedule')
      return [
        [
          name,
          resourceSpec['type'] as string,
          resourceSpec[EXPERIMENT_FIELDS[resourceSpec['type'] as string] ?? ''] as Experiment,
        ],
      ];
    if (kind !== 'Workflow') return [[name, kind, resourceSpec as unknown as Experiment]];
    const templates = resourceSpec['templates'] as readonly (Template & Record<string, unknown>)[];
    return templates
      .filter(({ templateType }) => templateType in EXPERIMENT_FIELDS)
      .map((template) => [
        `${name} ${template.name}`,
        template.templateType,
        template[EXPERIMENT_FIELDS[template.templateType] ?? ''] as Experiment,
      ]);
  },
);

describe('Chaos Mesh experiments', () => {
  test('use supported kinds and unique names', () => {
    for (const { apiVersion, kind } of resources) {
      expect(apiVersion).toBe('chaos-mesh.org/v1alpha1');
      expect([...Object.keys(EXPERIMENT_FIELDS), 'Schedule', 'Workflow']).toContain(kind);
    }
    expect(new Set(resources.map(({ kind, metadata: { name } }) => `${kind} ${name}`)).size).toBe(resources.length);
    expect(new Set(experiments.map(([, kind]) => kind))).toEqual(new Set(Object.keys(EXPERIMENT_FIELDS)));
  });

  test.each(experiments)('%s selects the cluster pods', (_name, kind, experiment) => {
    expect(ACTIONS[kind]).toContain(String(experiment.action));
    expect(['one', 'all']).toContain(experiment.mode);
    for (const selector of [
      experiment.selector,
      ...(experiment.target === undefined ? [] : [experiment.target.selector]),
    ]) {
      expect(selector.namespaces).toEqual([statefulSet.metadata.namespace]);
      expect(Object.keys(selector.labelSelectors)).toEqual([
        'app.kubernetes.io/name',
        'app.kubernetes.io/instance',
        'app.kubernetes.io/component',
      ]);
      expect(pod.labels).toMatchObject(selector.labelSelectors);
    }
  });

  test.each(experiments)(
    '%s targets the node container and data volume',
    (_name, kind, { containerNames, volumePath, path: files }) => {
      if (containerNames !== undefined) expect(containerNames).toEqual([container?.name]);
      if (kind !== 'IOChaos') return;
      expect(volumePath).toBe(container?.volumeMounts.find(({ name }) => name === 'data')?.mountPath);
      expect(files).toBe(`${volumePath ?? ''}/**/*`);
    },
  );

  test('the workflow references every template, and every fault ends before automatic node removal', () => {
    const workflow = resources.find(({ kind }) => kind === 'Workflow') as Manifest & {
      readonly spec: { readonly entry: string; readonly templates: readonly Template[] };
    };
    const names = workflow.spec.templates.map(({ name }) => name);
    const children = workflow.spec.templates.flatMap((template) => template.children ?? []);
    expect(names).toContain(workflow.spec.entry);
    expect(new Set([workflow.spec.entry, ...children])).toEqual(new Set(names));
    const removalTimeoutSeconds = (
      readValues('values.yaml') as { readonly membership: { readonly outAfterSeconds: number } }
    ).membership.outAfterSeconds;
    for (const template of workflow.spec.templates.filter(({ templateType }) => templateType in EXPERIMENT_FIELDS))
      expect(parseSeconds(template.deadline)).toBeLessThan(removalTimeoutSeconds / 2);
  });

  test('the kustomization applies only the workflow', () => {
    const [kustomization] = parseManifests(readText(path.join(CHAOS_DIRECTORY, 'kustomization.yaml')));
    expect(kustomization?.['resources']).toEqual(['workflow.yaml']);
    expect(kustomization?.['namespace']).toBe(statefulSet.metadata.namespace);
  });
});

function parseSeconds(duration: string): number {
  const [, count = '', unit] = /^(\d+)(s|m)$/.exec(duration) ?? [];
  return Number(count) * (unit === 'm' ? 60 : 1);
}
