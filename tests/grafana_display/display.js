// Computes what Grafana would show for a dashboard, with Grafana's own library.
//
// A query that runs may still mislead: its text and colour depend on reducers, mappings, thresholds
// and overrides. This script asks Prometheus as Grafana's data source does, and gives the answers
// to the functions that Grafana's panels call. It draws nothing.
//
// Each line of standard input is a `Request`. The answer is one line with the panels.

const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { JSDOM } = require("jsdom");

// The library looks for a browser while it loads.
const { window } = new JSDOM("", { url: "http://localhost" });
Object.assign(globalThis, { window, document: window.document });
// Node has its own from version 21 on.
globalThis.navigator ??= window.navigator;
// One of its dependencies advertises on standard output, which is for the answers.
console.info = () => {};
// The library requires ES modules, which Node 18 cannot, so package.json bundles it.
/** @type {typeof import("@grafana/data")} */
const grafana = module.require("grafana-data-bundle");

/**
 * @typedef {import("@grafana/data").DataFrame} DataFrame
 * @typedef {import("@grafana/data").DisplayValue} DisplayValue
 * @typedef {{dashboard: string, prometheus: string, cluster: string, seconds: number}} Request
 * @typedef {{expr: string, refId: string, instant: boolean, legendFormat: string}} Target
 * @typedef {{metric: Record<string, string>, value: Sample, values?: Sample[]}} Series
 * @typedef {[number, string]} Sample
 * @typedef {{now: number, start: number, end: number, step: number}} Window Times in seconds.
 * @typedef {object} Panel
 * @property {string} type
 * @property {string} title
 * @property {{w: number}} gridPos
 * @property {Target[]} targets
 * @property {Panel[]} [panels] Those of a collapsed row.
 * @property {import("@grafana/data").FieldConfigSource} fieldConfig
 * @property {{reduceOptions: import("@grafana/data").ReduceDataOptions}} options
 */

const SCRAPE_SECONDS = 1;

/** Width of a grid column in a window of 1920 pixels. Grafana asks for a point per pixel. */
const COLUMN_PIXELS = 80;

const theme = grafana.createTheme();

/** Grafana's application registers these options. The library only applies them. */
const fieldConfigRegistry = new grafana.FieldConfigOptionsRegistry(() =>
  ["color", "decimals", "displayName", "mappings", "max", "min", "noValue", "thresholds", "unit"]
    .map((id) => ({
      id,
      path: id,
      name: id,
      editor: () => null,
      override: () => null,
      process: grafana.identityOverrideProcessor,
      shouldApply: (field) => field.type !== grafana.FieldType.time,
    })),
);

/** @param {string} text */
const replaceVariables = (text) => text;

/**
 * Runs a query, and returns one frame for each series.
 * @param {Request} request
 * @param {Target} target
 * @param {Window} range
 * @returns {Promise<DataFrame[]>}
 */
async function query(request, target, { now, start, end, step }) {
  const expression = target.expr
    .replaceAll("$__rate_interval", `${Math.max(step + SCRAPE_SECONDS, 4 * SCRAPE_SECONDS)}s`)
    .replaceAll("$__interval", `${step}s`)
    .replaceAll("$__range", `${request.seconds}s`)
    .replaceAll("$cluster", request.cluster)
    .replaceAll("$node", ".*");
  const times = target.instant ? `time=${now}` : `start=${start}&end=${end}`;
  const path = target.instant ? "query" : "query_range";
  const parameters = `${times}&step=${step}&query=${encodeURIComponent(expression)}`;
  const response = await fetch(`http://${request.prometheus}/api/v1/${path}?${parameters}`);
  const body = await response.json();
  if (body.status !== "success") throw new Error(`${expression}: ${body.error}`);
  return body.data.result.map((/** @type {Series} */ series) => toFrame(target, series));
}

/**
 * @param {Target} target
 * @param {Series} series
 */
function toFrame(target, { metric, value, values = [value] }) {
  const name = target.legendFormat.replace(/{{(\w+)}}/g, (_, label) => metric[label] ?? "");
  return grafana.createDataFrame({
    refId: target.refId,
    fields: [
      { name: "Time", type: grafana.FieldType.time, values: values.map(([at]) => at * 1000) },
      {
        name: "Value",
        type: grafana.FieldType.number,
        labels: metric,
        config: { displayNameFromDS: name },
        values: values.map(([, number]) => Number(number)),
      },
    ],
  });
}

/**
 * Returns the word that a person would use for a colour.
 * @param {string} colour
 */
function colourWord(colour) {
  const { values } = grafana.colorManipulator.decomposeColor(colour);
  const [red, green, blue, alpha = 1] = values;
  const spread = Math.max(red, green, blue) - Math.min(red, green, blue);
  if (alpha === 0 || spread < 48) return "grey";
  const angle = Math.atan2(Math.sqrt(3) * (green - blue), 2 * red - green - blue);
  const hue = ((angle * 180) / Math.PI + 360) % 360;
  if (hue < 15 || hue >= 335) return "red";
  if (hue >= 40 && hue < 60) return "yellow";
  if (hue >= 90 && hue < 150) return "green";
  if (hue >= 265 && hue < 300) return "purple";
  return "other";
}

/**
 * @param {string} name
 * @param {DisplayValue} display
 * @param {boolean} isCurrent
 */
function describe(name, display, isCurrent) {
  return {
    name,
    text: grafana.formattedValueToString(display),
    number: isCurrent && Number.isFinite(display.numeric) ? display.numeric : null,
    colour: colourWord(display.color ?? theme.colors.text.primary),
  };
}

/**
 * Returns a series by its last point. Its number is null if it ends before the right edge.
 * @param {Panel} panel
 * @param {DataFrame} frame
 * @param {Window} range
 */
function describeSeries(panel, frame, range) {
  const [time, field] = frame.fields;
  const display = grafana.getDisplayProcessor({ field, theme })(field.values.at(-1));
  if (panel.type === "timeseries") display.color = grafana.getFieldSeriesColor(field, theme).color;
  const isCurrent = time.values.at(-1) >= range.end * 1000;
  return describe(grafana.getFieldDisplayName(field, frame), display, isCurrent);
}

/**
 * @param {Request} request
 * @param {Panel} panel
 */
async function show(request, panel) {
  const { type, title, fieldConfig } = panel;
  const step = Math.ceil(request.seconds / (panel.gridPos.w * COLUMN_PIXELS));
  const now = Date.now() / 1000;
  const end = Math.floor(now / step) * step;
  const range = { now, start: end - request.seconds, end, step };
  const answers = await Promise.all(panel.targets.map((target) => query(request, target, range)));
  const common = { fieldConfig, replaceVariables, theme };
  const frames = answers.flat();
  const data = grafana.applyFieldOverrides({ ...common, fieldConfigRegistry, data: frames });
  if (type !== "stat") {
    return { title, values: data.map((frame) => describeSeries(panel, frame, range)) };
  }
  const { reduceOptions } = panel.options;
  const values = grafana
    .getFieldDisplayValues({ ...common, data, reduceOptions })
    .map(({ display }) => describe(display.title ?? "", display, data.length > 0));
  return { title, values };
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    /** @type {Request} */
    const request = JSON.parse(line);
    /** @type {Panel[]} */
    const outer = JSON.parse(readFileSync(request.dashboard, "utf8")).panels;
    const panels = outer.flatMap((panel) => panel.panels ?? panel);
    const shown = [];
    // A heatmap takes its colours from a scheme, and not from its fields.
    for (const panel of panels.filter(({ type }) => type !== "heatmap")) {
      shown.push(await show(request, panel));
    }
    console.log(JSON.stringify(shown));
  }
}

main();
