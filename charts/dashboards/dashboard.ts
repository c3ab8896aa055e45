/**
 * Settings shared by all dashboards: variables, links, time range and layout-change annotations. UIDs are fixed so that
 * upgrades replace dashboards in place and links stay valid.
 */
import {
  AnnotationQueryBuilder,
  DashboardBuilder,
  DashboardCursorSync,
  DashboardLinkBuilder,
  DashboardLinkType,
  DatasourceVariableBuilder,
  QueryVariableBuilder,
  RowBuilder,
  VariableRefresh,
  VariableSort,
  type Dashboard,
} from '@grafana/grafana-foundation-sdk/dashboard';
import { DATA_SOURCE, type PanelBuilder } from './panels.ts';
import { selector } from './queries.ts';

export const TAG = 'dht';

const ALL_OPTION = { selected: true, text: ['All'], value: ['$__all'] };

export interface Row {
  readonly title: string;
  readonly panels: readonly PanelBuilder[];
}

export interface DashboardSpec {
  readonly uid: string;
  readonly title: string;
  readonly description: string;
  readonly rows: readonly Row[];
}

export function buildDashboard({ uid, title, description, rows }: DashboardSpec): Dashboard {
  const builder = new DashboardBuilder(title)
    .uid(uid)
    .description(description)
    .tags([TAG])
    .readonly()
    .tooltip(DashboardCursorSync.Crosshair)
    .time({ from: 'now-1h', to: 'now' })
    .refresh('30s')
    .variables([
      new DatasourceVariableBuilder('datasource').label('Data source').type('prometheus'),
      // Only one namespace can be selected, because Helm releases with the same name in two namespaces are different
      // clusters. Outside Kubernetes the value is empty, which matches series that have no namespace label.
      withQuery(new QueryVariableBuilder('namespace').label('Namespace'), 'label_values(dht_ring_epoch, namespace)'),
      withQuery(
        new QueryVariableBuilder('job').label('Job'),
        'label_values(dht_ring_epoch{namespace=~"$namespace"}, job)',
      )
        .multi(true)
        .includeAll(true)
        .allValue('.+')
        .current(ALL_OPTION),
      withQuery(
        new QueryVariableBuilder('instance').label('Instance'),
        'label_values(dht_ring_epoch{namespace=~"$namespace",job=~"$job"}, instance)',
      )
        .multi(true)
        .includeAll(true)
        .allValue('.+')
        .current(ALL_OPTION),
    ])
    .annotations([
      new AnnotationQueryBuilder()
        .name('Layout changes')
        .datasource(DATA_SOURCE)
        .enable(true)
        .hide(false)
        .iconColor('blue')
        .expr(`max by (job) (changes(${selector('dht_ring_epoch')}[$__rate_interval])) > 0`)
        .titleFormat('{{job}}: layout changed')
        .step('30s'),
    ])
    .links([
      new DashboardLinkBuilder('dht').type(DashboardLinkType.Dashboards).tags([TAG]).keepTime(true).includeVars(true),
    ]);
  for (const row of rows) {
    builder.withRow(new RowBuilder(row.title));
    for (const panel of row.panels) builder.withPanel(panel);
  }
  return applyCompatibilityFixes(builder.build());
}

function withQuery(variable: QueryVariableBuilder, expr: string): QueryVariableBuilder {
  return variable
    .query({ query: expr, refId: 'PrometheusVariableQueryEditor-VariableQuery' })
    .definition(expr)
    .datasource(DATA_SOURCE)
    .refresh(VariableRefresh.OnTimeRangeChanged)
    .sort(VariableSort.AlphabeticalAsc);
}

/**
 * Assigns the panel IDs that older Grafana versions require, and moves links from the menu (the SDK default) to the top
 * bar.
 */
function applyCompatibilityFixes(model: Dashboard): Dashboard {
  const panels = (model.panels ?? []).map((panel, i) => ({ ...panel, id: i + 1 }));
  const links = (model.links ?? []).map(({ placement: _menu, ...link }) => link);
  return { ...model, panels, links };
}
