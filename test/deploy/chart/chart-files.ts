/**
 * Helpers for reading and rendering the Helm chart. Helm may not be installed, so most tests read the pre-rendered
 * manifests in k8s/base.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { parse, parseAllDocuments } from 'yaml';

export const ROOT = path.resolve(import.meta.dirname, '../../..');
export const CHART = path.join(ROOT, 'charts/dht');
export const BASE_MANIFEST_PATH = path.join(ROOT, 'k8s/base/dht.yaml');

export interface Manifest {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: {
    readonly name: string;
    readonly namespace?: string;
    readonly labels?: Readonly<Record<string, string>>;
    readonly annotations?: Readonly<Record<string, string>>;
  };
  readonly [field: string]: unknown;
}

export function readText(file: string): string {
  return readFileSync(file, 'utf8');
}

export function readValues(file: string): unknown {
  return parse(readText(path.join(CHART, file)));
}

/** Returns the chart-relative paths of the values files in `ci/`. */
export function listCiValuesFiles(): readonly string[] {
  return readdirSync(path.join(CHART, 'ci')).map((name) => `ci/${name}`);
}

export function parseManifests(text: string): readonly Manifest[] {
  return parseAllDocuments(text)
    .map((document) => {
      if (document.errors.length > 0) throw document.errors[0] ?? new Error('Invalid YAML');
      return document.toJS() as Manifest | null;
    })
    .filter((manifest) => manifest !== null);
}

/** The Helm executable, from DHT_TEST_HELM or the PATH. Null if Helm is not installed. */
export const HELM: string | null =
  [process.env['DHT_TEST_HELM'] ?? 'helm', 'helm', 'helm3'].find(
    (name) => spawnSync(name, ['version', '--short']).status === 0,
  ) ?? null;

export type RenderResult =
  | { readonly kind: 'rendered'; readonly text: string }
  | { readonly kind: 'failed'; readonly message: string };

/** Runs `helm template` for the given release and namespace. */
export function render(release: string, namespace: string, args: readonly string[], chart = CHART): RenderResult {
  // Pass --kube-version, because a Helm binary built without version information assumes Kubernetes 1.20.
  const { status, stdout, stderr } = spawnSync(
    HELM ?? 'helm',
    ['template', release, chart, '--namespace', namespace, '--kube-version', '1.34.0', ...args],
    { encoding: 'utf8' },
  );
  return status === 0 ? { kind: 'rendered', text: stdout } : { kind: 'failed', message: stderr };
}

/**
 * Renders the release dht, with its test pods. Numbers arrive as floats, as they do from a values file.
 *
 * @throws Error with Helm's message if the values are rejected.
 */
export function renderManifests(values: object, namespace = 'dht', chart = CHART): readonly Manifest[] {
  const flags = Object.entries(values).flatMap(([key, value]) => ['--set-json', `${key}=${JSON.stringify(value)}`]);
  const result = render('dht', namespace, ['--api-versions', 'helm.sh/test', ...flags], chart);
  if (result.kind === 'failed') throw new Error(result.message);
  return parseManifests(result.text);
}
