// The type of our dashboards, assembled from Grafana's published types.
//
// Grafana publishes a generic panel with untyped options and, separately, the options of each kind
// of panel. Values that it types as `unknown` or as any string are not checked: transformation
// options, units, colours and matchers. We are stricter where Grafana allows values that cannot be
// imported everywhere: a dashboard has no fixed id and uses only the selected data source.
//
// The types come from the latest Grafana. Older versions ignore settings that they do not know.

import type * as grafana from '@grafana/schema';
import type * as heatmap from
  '@grafana/schema/dist/esm/raw/composable/heatmap/panelcfg/x/HeatmapPanelCfg_types.gen';
import type * as stat from
  '@grafana/schema/dist/esm/raw/composable/stat/panelcfg/x/StatPanelCfg_types.gen';
import type * as table from
  '@grafana/schema/dist/esm/raw/composable/table/panelcfg/x/TablePanelCfg_types.gen';
import type * as text from
  '@grafana/schema/dist/esm/raw/composable/text/panelcfg/x/TextPanelCfg_types.gen';
import type * as timeline from
'@grafana/schema/dist/esm/raw/composable/statetimeline/panelcfg/x/StateTimelinePanelCfg_types.gen';
import type * as timeseries from
  '@grafana/schema/dist/esm/raw/composable/timeseries/panelcfg/x/TimeSeriesPanelCfg_types.gen';
// This is the last version that includes the Prometheus query type. The type has barely changed,
// but now ships with the plugin, which depends on much of Grafana.
import type { PrometheusDataQuery } from
  'grafana-schema-10/dist/esm/raw/composable/prometheus/dataquery/x/PrometheusDataQuery_types.gen';

/** The JSON form of `T`. JSON holds an enum's value, which TypeScript rejects as the enum. */
type Json<T> = T extends string
  ? `${T}`
  : T extends object
    ? { [Key in keyof T]: Json<T[Key]> }
    : T;

type With<T, More> = Omit<T, keyof More> & More;

/** The data source selected at the top of the dashboard, whatever that Grafana calls it. */
type DataSource = { type: 'prometheus'; uid: '${datasource}' };

/** `kvctl ops up` applies the variants, and Grafana ignores them. */
type Variants = { raft?: null; byzantine?: null; etcd?: string | null };

type Query = With<PrometheusDataQuery, { datasource: DataSource; variants?: Variants }>;

/** Settings of a column in Grafana 11. Later versions convert them. */
type Column = With<
  table.FieldConfig,
  { hidden?: boolean; cellOptions: table.FieldConfig['cellOptions'] & { wrapText?: boolean } }
>;

/** The individual settings of `T`, as an override names them. */
type Setting<T, Prefix extends string = ''> = {
  [Key in keyof T & string]-?: { id: `${Prefix}${Key}`; value?: T[Key] };
}[keyof T & string];

type Field = Omit<grafana.FieldConfig, 'custom'>;

type PanelOf<Type extends string, Options, Custom = never> = With<
  grafana.Panel,
  {
    type: Type;
    gridPos: grafana.GridPos;
    datasource: DataSource;
    targets: Query[];
    options: Options;
    fieldConfig: {
      defaults: Field & { custom?: Custom };
      overrides: {
        matcher: grafana.MatcherConfig<unknown>;
        properties: (Setting<Field> | Setting<Custom, 'custom.'>)[];
      }[];
    };
  }
>;

type Panel =
  | PanelOf<'heatmap', heatmap.Options, heatmap.FieldConfig>
  | PanelOf<'stat', stat.Options>
  | PanelOf<'state-timeline', timeline.Options, timeline.FieldConfig>
  | PanelOf<'table', table.Options, Column>
  | With<grafana.Panel, { type: 'text'; gridPos: grafana.GridPos; options: text.Options }>
  | PanelOf<'timeseries', timeseries.Options, timeseries.FieldConfig>;

type Row = With<
  grafana.RowPanel,
  { gridPos: grafana.GridPos; datasource?: DataSource; panels: Panel[] }
>;

/** Grafana shows `definition` in its list of variables, but omits it from its types. */
type Variable = With<grafana.VariableModel, { datasource?: DataSource; definition?: string }>;

/** The variable that selects the data source. It comes first, because the others query it. */
type Chooser = With<Variable, { name: 'datasource'; type: 'datasource'; query: 'prometheus' }>;

/** Listed individually: with `...Variable[]`, the compiler would not say which part is wrong. */
type Variables = [Chooser, Variable?, Variable?, Variable?, Variable?];

/**
 * Grafana does not publish the Prometheus-specific fields of an annotation. Versions 10 and 11 read
 * the query from `expr` and `step`, and later versions from `target`.
 */
type Annotation = With<
  grafana.AnnotationQuery,
  {
    datasource: DataSource;
    expr: string;
    step: string;
    target: Query & { interval?: string };
    tagKeys?: string;
    textFormat?: string;
    titleFormat?: string;
  }
>;

export type Dashboard = Json<
  With<
    grafana.Dashboard,
    {
      id: null;
      annotations?: { list: Annotation[] };
      templating?: { list: Variables };
      panels: (Panel | Row)[];
    }
  >
>;
