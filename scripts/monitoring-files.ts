/** Derives the Prometheus rules and Grafana dashboards of the npm package and the archives from those of the chart. */
import * as fs from 'node:fs';
import path from 'node:path';
import { parse, stringify } from 'yaml';

const CHART_FILES = path.resolve(import.meta.dirname, '../charts/dht/files');
const KUBERNETES_SERIES = /\b(?:kube|kubelet|container|dht_kubernetes)_/;

const EXAMPLE_CONFIGURATION = `# An example for Prometheus; see docs/operations/observability.md.
# Start every host with DHT_ADMIN_LISTEN=::, and list each as a target. Import dashboards/ into Grafana.
# A single host without URLs then also needs DHT_CLUSTER_SECRET_FILE, naming a copy of its .dht/cluster-secret.
global:
  scrape_interval: 15s
  evaluation_interval: 30s
rule_files:
  - rules.yaml
scrape_configs:
  # The rules select this job name.
  - job_name: dht
    static_configs:
      - targets: ['dht1:9464', 'dht2:9464', 'dht3:9464']
`;

interface Group {
  readonly name: string;
  readonly rules: readonly { readonly expr: string }[];
}

interface Panel {
  readonly type: string;
  readonly title: string;
}

/** Writes prometheus.yml, rules.yaml and dashboards/ into the directory. */
export function writeMonitoringFiles(directory: string): void {
  const write = (name: string, text: string): void => fs.writeFileSync(path.join(directory, name), text);
  const read = (name: string): string => fs.readFileSync(path.join(CHART_FILES, name), 'utf8');
  fs.mkdirSync(path.join(directory, 'dashboards'), { recursive: true });
  write('prometheus.yml', EXAMPLE_CONFIGURATION);
  const { groups } = parse(read('rules.yaml')) as { readonly groups: readonly Group[] };
  write('rules.yaml', formatRules(groups));
  for (const name of fs.readdirSync(path.join(CHART_FILES, 'dashboards')))
    write(`dashboards/${name}`, formatDashboard(read(`dashboards/${name}`)));
}

/** Grouping by the absent label "namespace" has no effect, so those rules need no change. */
function formatRules(groups: readonly Group[]): string {
  const kept = groups.map((group) => ({
    ...group,
    rules: group.rules.filter(({ expr }) => !KUBERNETES_SERIES.test(expr)),
  }));
  return stringify({ groups: kept }, { lineWidth: 0 });
}

/** Removes the Kubernetes row and the namespace variable. */
function formatDashboard(json: string): string {
  const text = json
    .replaceAll('{namespace=~\\"$namespace\\"}', '')
    .replaceAll('namespace=~\\"$namespace\\",', '')
    .replaceAll('&${namespace:queryparam}', '');
  const dashboard = JSON.parse(text) as { panels: Panel[]; templating: { list: { readonly name: string }[] } };
  dashboard.templating.list = dashboard.templating.list.filter(({ name }) => name !== 'namespace');
  let row = '';
  dashboard.panels = dashboard.panels.filter(({ type, title }) => {
    if (type === 'row') row = title;
    return row !== 'Kubernetes';
  });
  return `${JSON.stringify(dashboard, null, 2)}\n`;
}

if (import.meta.main) {
  const directory = path.resolve(import.meta.dirname, '../packaging/monitoring');
  fs.rmSync(directory, { recursive: true, force: true });
  writeMonitoringFiles(directory);
}
