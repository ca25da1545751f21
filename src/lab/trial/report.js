// Draws the report from its data. The data always reaches the page as text and never as
// markup.
"use strict";
const data = JSON.parse(document.getElementById("data").textContent);
const { statistics, curves, scenario } = data;

// ── formatting ─────────────────────────────────────────────────────────────────────────────────
const number = (n) => n.toLocaleString("en-US", { maximumFractionDigits: 0 });
function time(seconds) {
  if (seconds === null || seconds === undefined) return "–";
  if (seconds < 1e-3) return `${(seconds * 1e6).toFixed(0)} µs`;
  if (seconds < 1) return `${(seconds * 1e3).toFixed(seconds < 0.01 ? 2 : 0)} ms`;
  return seconds < 60 ? `${seconds.toFixed(2)} s` : `${(seconds / 60).toFixed(1)} min`;
}
const clock = (seconds) =>
  new Date(data.began_unix_millis + seconds * 1e3).toISOString().slice(11, 23);
// A team compares a scenario with its events and logs, which have the time of day.
const at = (seconds) => (scenario ? clock(seconds) : `${seconds.toFixed(3)} s`);
const many = (n, one) => `${number(n)} ${one}${n === 1 ? "" : "s"}`;

// ── elements ───────────────────────────────────────────────────────────────────────────────────
function element(tag, attributes, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes || {})) {
    if (name === "onclick") made.onclick = value;
    else made.setAttribute(name, value);
  }
  made.append(...children.filter((child) => child !== null));
  return made;
}
const card = (...children) => element("section", { class: "card" }, ...children);
function table(head, rows) {
  const row = (tag) => (cells) => element("tr", null, ...cells.map((c) => element(tag, null, c)));
  const all = element("table", null, element("thead", null, row("th")(head)),
    element("tbody", null, ...rows.map(row("td"))));
  return element("div", { class: "scroll" }, all);
}

// ── the page above and below the plot ──────────────────────────────────────────────────────────
const sum = (of) => statistics.operations.reduce((total, row) => total + row[of], 0);
const injected = statistics.faults.reduce((total, row) => total + row.injected, 0);
// A Byzantine cluster has no lasting leader.
const hasLeaders = statistics.leaders.leaderships > 0;
const { summary } = data;
const capitalized = (text) => `${text[0].toUpperCase()}${text.slice(1)}`;
const asSentence = (clause) => `${capitalized(clause)}.`;
const sentence = asSentence(summary.reason ?? (data.known_bugs.length > 0
  ? "every violation matches a known bug that was accepted"
  : "every guarantee that the run tested has held"));

// The checker's sentences have keys and values between backticks.
const withCode = (text) => text.split("`")
  .map((part, index) => (index % 2 === 1 ? element("code", null, part) : part));

const faults = data.injuries.filter((it) => !it.refused).sort((a, b) => a.begun - b.begun);
const spanOf = ({ marks }) => [Math.min(...marks.map(({ begun }) => begun)),
  Math.max(...marks.map(({ ended }) => ended))];
// A node needs about this many seconds to catch up after a fault.
const AFTERMATH = 2;

/** Returns the choices and the faults of the run that may explain a violation. */
function circumstances(violation) {
  const sentences = [];
  if (data.workload.reads === "stale") {
    sentences.push("This run asked for stale reads (`--reads stale`). They need no quorum and " +
      "may be old, so a stale read is no bug of the store.");
  }
  if (data.cluster.durability === "none") {
    sentences.push("The cluster never syncs (`--durability none`), so a power cut loses " +
      "acknowledged writes.");
  }
  if (violation.marks.length === 0) return sentences;
  const [from, to] = spanOf(violation);
  const last = violation.marks.at(-1);
  const near = faults.filter(({ begun, ended }) => begun <= to && ended >= from - AFTERMATH);
  const describe = ({ what, begun, ended }) => (ended < last.begun
    ? `The fault \`${what}\` ended ${time(last.begun - ended)} before step ${last.number}.`
    : `The fault \`${what}\` began at ${at(begun)}, and was active at step ${last.number}.`);
  return [...sentences, ...near.slice(-3).map(describe)];
}

function story(it) {
  return element("div", { class: "story" },
    element("h3", null, capitalized(`${it.common_name ? `${it.common_name}: ` : ""}${it.property}`),
      " of ", element("code", null, it.key), " is violated"),
    element("ol", null, ...it.story.map((line) => element("li", null, ...withCode(line)))),
    element("p", { class: "why" }, ...withCode(it.why)),
    ...circumstances(it).map((text) => element("p", { class: "cause" }, ...withCode(text))),
    it.known_bug ? element("p", { class: "note" }, `This matches the ${it.known_bug.note}.`) : null,
    element("p", { class: "note" }, "The line numbers refer to the history, ",
      element("code", null, data.history.path.split("/").at(-1)), "."),
    it.marks.length > 0
      ? element("button", { onclick: () => show(it) }, "show it in the timeline")
      : null);
}

function head() {
  const when = new Date(data.began_unix_millis).toISOString().replace("T", " ").slice(0, 19);
  const count = data.violation_count > 0 ? `${many(data.violation_count, "violation")} in ` : "";
  const about = `${count}${many(data.calls, "operation")} on ` +
    `${many(data.operations.keys.length, "key")}, ` +
    `${many(injected, "fault")} in ${time(statistics.seconds)}.`;
  return [
    element("div", { class: "top" }, element("h1", null, scenario?.name ?? data.command),
      element("span", null, `cluster ${data.cluster.name} · seed ${data.seed} · ${when} UTC`)),
    element("section", { class: `card ${data.verdict}` },
      element("div", { class: "verdict" }, element("span", { class: "badge" }, data.verdict),
        element("p", null, element("b", null, ...withCode(sentence)), element("br"), about)),
      scenario ? element("p", { class: "teaches" }, scenario.teaches) : null,
      data.explains_first ? story(data.violations[0]) : null),
  ];
}

function findingList(findings) {
  const looks = { yes: {}, no: { class: "broken" }, unknown: { class: "unseen" } };
  const item = ({ text, held, measured }) =>
    element("li", looks[held], element("b", null, text), `: ${measured}`);
  return element("ul", { class: "checks" }, ...findings.map(item));
}

function expectations() {
  if (scenario) return steps();
  if (data.expectations.length === 0) return null;
  return card(element("h2", null, "Expectations"), findingList(data.expectations));
}

function steps() {
  const titles = ["UTC", "step", "expectations", "clients", "first alert"];
  const lines = (texts) => texts.filter(Boolean).map((text) => element("div", null, text));
  const row = (cells) => element("tr", null, ...cells.map((parts, column) =>
    element("td", { "data-title": titles[column] }, ...parts)));
  const findings = (list) => (list.length > 0 ? [findingList(list)] : []);
  const rows = scenario.steps.map((step, index) => row([
    lines([step.began === null ? "–" : clock(scenario.offset + step.began).slice(0, 8)]),
    [element("b", null, `${index + 1}. ${step.name ?? ""} `),
      ...lines([element("code", null, step.text), step.outcome])],
    findings(step.findings), lines(step.clients), lines([step.alert])]));
  if (scenario.findings.length > 0) {
    const title = element("b", null, "the whole run");
    rows.push(row([[], [title], findings(scenario.findings), [], []]));
  }
  const heads = titles.map((title) => element("th", null, title));
  return card(element("h2", null, "Steps"),
    element("table", { class: "steps" }, element("thead", null, element("tr", null, ...heads)),
      element("tbody", null, ...rows)),
    element("p", { class: "note" }, "Clients and alerts count from a step until the next one."));
}

function guarantees() {
  const looks = { held: {}, violated: { class: "broken" }, unknown: { class: "unseen" } };
  const item = (look, name, text) => element("li", look, element("b", null, name), ": ",
    ...withCode(text));
  const missed = (label, parts) => (parts.length === 0 ? [] : [element("li", { class: "untested" },
    element("details", null, element("summary", null, `${parts.length} ${label}`),
      ...parts.map(({ name, why }) => element("div", null, `${name}: ${why}`))))]);
  const skipped = (scenario?.skipped ?? []).map(({ text, why }) => ({ name: text, why }));
  const checks = [
    ...summary.guarantees.map((it) => item(looks[it.status], it.name, it.sentence)),
    ...missed("not tested", [...skipped, ...summary.not_tested]),
    ...missed("not injected", summary.not_injected),
  ];
  const bugs = data.known_bugs.map((it) =>
    item(it.accepted ? looks.unknown : looks.violated, it.note, it.summary));
  return card(element("h2", null, "Guarantees"),
    element("ul", { class: "checks" }, ...checks, ...bugs),
    element("p", { class: "note" }, "Each lease and each range counts as a key."));
}

function tiles() {
  const { longest_gap: gap, latency_seconds: latency, leaders } = statistics;
  const tile = (value, label) => element("div", { class: "tile" }, element("b", null, value),
    element("span", null, label));
  return element("div", { class: "tiles" },
    tile(number(sum("ok")), `ok · ${number(sum("fail") + sum("mismatch"))} failed · ` +
      `${number(sum("info"))} unknown`),
    tile(`${number(statistics.ops_per_second)}/s`, "operations answered"),
    tile(time(latency.p50), `median · p99 ${time(latency.p99)}`),
    tile(number(injected), "faults injected"),
    hasLeaders ? tile(number(statistics.casualties.leader_changes),
      `leader changes · terms ${leaders.first_term}–${leaders.last_term}`) : null,
    tile(time(gap.seconds), `longest without a write, at ${time(gap.began_seconds)}`));
}

function violations() {
  const others = data.violations.slice(data.explains_first ? 1 : 0);
  if (others.length === 0) return null;
  const count = data.violation_count - (data.explains_first ? 1 : 0);
  const sample = others.length < count ? `; ${others.length} shown, one of each kind` : "";
  const title = element("summary", null, many(count, "other violation") + sample);
  return card(element("details", null, title, ...others.map(story)),
    element("p", { class: "note" }, "Check it again: ", element("code", null, data.check_again)));
}

function figures() {
  const { watches, casualties: counts } = statistics;
  const spread = ({ median, max }) => [time(median), time(max)];
  const faults = statistics.faults.map((row) => [row.kind,
    number(row.injected) + (row.refused ? ` (+${row.refused} without effect)` : ""),
    ...spread(row.silence_seconds), ...spread(row.recovery_seconds)]);
  const operations = statistics.operations.map((row) =>
    [row.f, ...["ok", "fail", "mismatch", "info"].map((of) => number(row[of]))]);
  const led = statistics.leaders.nodes.map((row) => [`node ${row.node}`, time(row.seconds)]);
  led.push(["no leader", time(statistics.leaders.leaderless_seconds)]);
  const { workload, cluster } = data;
  const facts = [
    ["seed", String(data.seed)],
    ["clients", `${workload.clients}, at most ${number(workload.rate)} operations/s`],
    ["workloads", `${workload.kinds.join(", ")}; ${workload.keys} keys each, ` +
      `${workload.operations_per_key} operations per key; ${workload.reads} reads`],
    ["timeouts", `${number(workload.timeout_millis / 4)} to ` +
      `${number(workload.timeout_millis)} ms`],
    ["faults", data.allowed_faults.join(", ") || "none"],
    ["cluster", `${many(cluster.nodes, "node")}, transport ${cluster.transport}, ` +
      `durability ${cluster.durability}`],
    ["build", `nodes ${cluster.build}, kvctl ${data.build}`],
    ...Object.entries(data.versions).map(([node, version]) => [`node ${node}`, version]),
    ["history", `${number(data.history.lines)} lines, XXH3 ${data.history.xxh3}`],
    ["history file", data.history.path],
    ["check again", `${data.check_again} (judges only the history, without the final checks)`],
  ];
  const list = element("dl", null, ...facts.flatMap(([name, value]) =>
    [element("dt", null, name), element("dd", null, value)]));
  return [
    card(element("h2", null, "Faults and recovery times"),
      table(["kind", "injected", "silence", "at most", "recovery", "at most"], faults),
      element("p", { class: "note" }, "Silence: the longest time without an acknowledged write " +
        "that overlaps the fault. Recovery: from its end to the next acknowledged write. Medians " +
        "and worst cases.")),
    element("div", { class: "columns" },
      element("div", null,
        card(element("h2", null, "Operations"),
          table(["function", "ok", "fail", "mismatch", "unknown"], operations),
          element("p", { class: "note" }, "While faults are active, some operations fail or " +
            "their outcome stays unknown. That is expected: the verdict depends only on whether " +
            "all responses are consistent."),
          element("p", { class: "note" }, `${number(statistics.final_reads)} of the reads came ` +
            "at the end: every key through every node."),
          watches && element("p", { class: "note" }, `${number(watches.watches)} watches got ` +
            `${number(watches.events)} events despite ${number(watches.interruptions)} ` +
            `interruptions; ${number(watches.compactions)} restarted after a compaction. The ` +
            `longest silence on a watch was ${time(watches.longest_silence_seconds)}.`)),
        card(element("h2", null, hasLeaders ? "Leaders" : "Nodes"),
          hasLeaders ? table(["node", "time as leader"], led) : null,
          element("p", { class: "note" }, `${many(counts.leader_changes, "leader change")}, ` +
            `${many(counts.node_starts, "node start")}; at least ` +
            `${many(counts.snapshots_installed, "snapshot install")}, ` +
            `${number(counts.snapshots_installed_under_watches)} of them on a node with an open ` +
            "watch."))),
      card(element("h2", null, "Configuration"), list)),
  ];
}

// ── the plot ───────────────────────────────────────────────────────────────────────────────────
const style = getComputedStyle(document.documentElement);
const color = (name) => style.getPropertyValue(`--${name}`).trim();
const [OK, FAIL, MISMATCH] = [0, 1, 2];
const LEFT = 124, RIGHT = 10, AXIS = 22, GAP = 18;
const kinds = [...new Set(data.injuries.map((it) => it.kind))].sort();
const marked = data.violations.filter(({ marks }) => marks.length > 0);
let shown = marked[0]; // the violation whose steps have numbers in the timeline
// The steps that name no process get a last lane.
const hasRequestLane = marked.some(({ marks }) => marks.some(({ process }) => process === null));
const laneOf = ({ process }) => (process === null ? data.lanes : process % data.lanes);
const lanes = Array.from({ length: data.lanes + Number(hasRequestLane) }, () => []);
for (const row of data.operations.rows) lanes[row[0]].push(row);
const total = Math.max(data.end, 0.001);
let view = [0, total];
let mark = null; // position of the mouse or of a selection, in seconds
let drag = null;
let chosen = -1; // index of the fault selected with the keyboard

const LANE = lanes.length > 40 ? 7 : 12;
const ROW = 13;

/** Returns a section with one row for each lane of `bars`, or none without bars. */
function barSection(name, bars) {
  const rows = [...new Set(bars.map((bar) => bar.lane))];
  return {
    name, height: rows.length * ROW, hasOwnLabels: true,
    labels() {
      paint.textAlign = "left";
      rows.forEach((lane, row) => paint.fillText(lane, 0, this.top + (row + .5) * ROW, LEFT - 6));
    },
    draw({ top }) {
      paint.textAlign = "left";
      // Labels of bars that are close together follow each other.
      let labelEnd = -Infinity;
      for (const { lane, begun, ended, shade, label } of bars) {
        const y = top + rows.indexOf(lane) * ROW;
        const wide = Math.max(x(Math.min(ended, total)) - x(begun), 2);
        paint.fillStyle = color(shade);
        paint.fillRect(x(begun), y + 2, wide, ROW - 4);
        paint.fillStyle = color("soft");
        if (!label) continue;
        const left = Math.max(x(begun) + wide + 2, labelEnd + 4);
        paint.fillText(label, left, y + ROW / 2);
        labelEnd = left + paint.measureText(label).width;
      }
    },
    tip(seconds, y) {
      const near = (view[1] - view[0]) / 300;
      const bar = bars.findLast(({ lane, begun, ended }) => lane === rows[Math.floor(y / ROW)] &&
        begun - near <= seconds && seconds <= ended + near);
      return bar ? [bar.what, `from ${at(bar.begun)} to ${at(Math.min(bar.ended, total))}`] : null;
    },
  };
}

const ofScenario = (begun, ended) =>
  ({ begun: scenario.offset + begun, ended: scenario.offset + ended });
const stepBars = (scenario?.steps ?? []).flatMap(({ name, text, began }, index) =>
  (began === null ? [] : [{ lane: "steps", ...ofScenario(began, began), shade: "accent",
    label: String(index + 1), what: `${index + 1}. ${name ?? text}` }]));
const nodeBars = (scenario ? data.actions : []).map((action) => ({ ...action,
  shade: `n${(action.node - 1) % 7 + 1}` }));
const alertBars = (scenario?.alerts ?? []).map(({ name, pages, begun, ended }) =>
  ({ lane: name.replace(/^Kvraft/, ""), ...ofScenario(begun, ended), shade: pages ? "warn" : "fail",
    what: `${name}${pages ? " pages" : " fires"}` }));
const clientBars = Object.entries(scenario?.clients ?? {}).flatMap(([lane, buckets]) =>
  buckets.flatMap(({ calls, failed, p99_seconds: p99, is_partly_hidden: isCut }, index) =>
    (calls === 0 && !isCut ? [] : [{ lane,
      ...ofScenario(index * scenario.bucket, (index + 1) * scenario.bucket),
      shade: failed > 0 ? "fail" : calls === 0 ? "unknown" : "read",
      what: `${lane}: ${many(calls, "call")}, ${failed} failed, p99 ${time(p99)}` +
        `${isCut ? "; a connection was cut" : ""}` }])));

const sections = [
  { name: "violations", height: marked.length > 0 ? 12 : 0, draw: drawViolations,
    tip: violationTip },
  barSection("steps", stepBars),
  { name: "leader", height: hasLeaders ? 20 : 0, draw: drawLeaders, tip: leaderTip },
  { name: "faults", height: Math.max(1, kinds.length) * ROW, draw: drawFaults, tip: faultTip,
    hasOwnLabels: true },
  barSection("nodes", nodeBars),
  barSection("alerts", alertBars),
  barSection("named clients", clientBars),
  { name: "operations/s", height: 96, draw: drawRates, tip: curvesTip },
  { name: "latency", height: 96, draw: drawLatency, tip: curvesTip },
  { name: "clients", height: lanes.length * LANE, draw: drawLanes, tip: operationTip,
    hasOwnLabels: true },
].filter((section) => section.height > 0);
let height = AXIS;
for (const section of sections) {
  section.top = height;
  height += section.height + GAP;
}
height += AXIS - GAP;

const canvas = element("canvas", { height: String(height) });
const tip = element("div", { id: "tip" });
const plot = element("div", { id: "plot", tabindex: "0", role: "img",
  "aria-label": "Timeline: leaders, faults, rates, latencies, and each client's operations" },
canvas, tip);
const announcement = element("p", { class: "note", "aria-live": "polite" });
const paint = canvas.getContext("2d");
let width = 0;

const x = (seconds) => LEFT + (seconds - view[0]) / (view[1] - view[0]) * (width - LEFT - RIGHT);
const secondsAt = (px) => view[0] + (px - LEFT) / (width - LEFT - RIGHT) * (view[1] - view[0]);

function draw() {
  width = plot.clientWidth;
  const ratio = window.devicePixelRatio || 1;
  canvas.width = Math.round(width * ratio);
  canvas.height = Math.round(height * ratio);
  canvas.style.height = `${height}px`;
  paint.setTransform(ratio, 0, 0, ratio, 0, 0);
  paint.clearRect(0, 0, width, height);
  paint.font = "11.5px system-ui, sans-serif";
  paint.textBaseline = "middle";
  drawAxis();
  clipped(AXIS, height - 2 * AXIS, drawBands);
  for (const section of sections) {
    paint.fillStyle = color("soft");
    if (!section.hasOwnLabels) {
      paint.textAlign = "left";
      paint.fillText(section.name, 0, section.top + Math.min(section.height / 2, 9));
    }
    if (section.labels) section.labels();
    clipped(section.top, section.height, () => section.draw(section));
  }
  if (mark !== null && mark >= view[0] && mark <= view[1]) {
    paint.fillStyle = color("faint");
    paint.fillRect(x(mark), AXIS, 1, height - 2 * AXIS);
  }
  if (drag) {
    const [from, to] = [Math.min(drag.from, drag.to), Math.max(drag.from, drag.to)];
    paint.fillStyle = color("select");
    paint.fillRect(x(from), AXIS, x(to) - x(from), height - 2 * AXIS);
  }
}

function clipped(top, tall, work) {
  paint.save();
  paint.beginPath();
  paint.rect(LEFT, top - 2, width - LEFT - RIGHT, tall + 4);
  paint.clip();
  work();
  paint.restore();
}

function drawAxis() {
  const least = (view[1] - view[0]) / Math.max(2, (width - LEFT) / 90);
  const power = 10 ** Math.floor(Math.log10(least));
  const ofClock = scenario && least > 10 ? [15, 30, 60, 120, 300, 600, 900, 1800, 3600] : [];
  const step = [...ofClock, ...[1, 2, 5, 10].map((n) => n * power)].find((n) => n >= least);
  const digits = Math.max(0, -Math.floor(Math.log10(step) + 1e-9));
  paint.textAlign = "center";
  const shift = scenario ? data.began_unix_millis % 3_600_000 / 1e3 : 0;
  const label = (tick) => (scenario ? clock(tick + 5e-4).slice(0, digits > 0 ? 9 + digits : 8)
    : `${tick.toFixed(digits)} s`);
  const first = Math.ceil((view[0] + shift) / step) * step - shift;
  for (let tick = first; tick <= view[1] + 1e-9; tick += step) {
    paint.fillStyle = color("grid");
    paint.fillRect(x(tick), AXIS, 1, height - 2 * AXIS);
    paint.fillStyle = color("faint");
    for (const y of [AXIS / 2, height - AXIS / 2]) {
      paint.fillText(label(tick), Math.min(Math.max(x(tick), LEFT + 12), width - RIGHT - 18), y);
    }
  }
}

function drawBands() {
  paint.fillStyle = color("band");
  for (const fault of faults) {
    const left = x(fault.begun);
    paint.fillRect(left, AXIS, Math.max(1, x(fault.ended) - left), height - 2 * AXIS);
  }
}

// A contradiction often lasts a millisecond, and would be invisible at its true width.
const MARK_WIDTH = 5;
function drawMark(begun, ended, y, tall) {
  const wide = Math.max(x(ended) - x(begun), MARK_WIDTH);
  paint.fillStyle = color("card");
  paint.fillRect(x(begun) - 1, y - 1, wide + 2, tall + 2);
  paint.fillStyle = color("bad");
  paint.fillRect(x(begun), y, wide, tall);
}

function drawViolations({ top, height: tall }) {
  paint.globalAlpha = .35;
  for (const violation of marked) drawMark(...spanOf(violation), top, tall);
  paint.globalAlpha = 1;
  drawMark(...spanOf(shown), top, tall);
}

function violationTip(seconds) {
  const near = (view[1] - view[0]) / 300;
  const isNear = ([from, to]) => from - near <= seconds && seconds <= to + near;
  const it = marked.find((violation) => isNear(spanOf(violation)));
  return it ? [it.common_name ?? it.property, it.key, it.why] : null;
}

const nodeColor = (node) => (node === null ? color("nobody") : color(`n${(node - 1) % 7 + 1}`));
const leaders = data.leaderships.map((it, index) => ({ ...it,
  until: index + 1 < data.leaderships.length ? data.leaderships[index + 1].since : total }));

function drawLeaders({ top, height: tall }) {
  paint.textAlign = "left";
  for (const it of leaders) {
    const [left, right] = [x(it.since), x(it.until)];
    if (right < LEFT || left > width) continue;
    paint.fillStyle = nodeColor(it.leader);
    paint.fillRect(left, top, Math.max(right - left - 1, 1), tall);
    if (it.leader === null) continue;
    const words = [`node ${it.leader} · term ${it.term}`, `${it.leader} · ${it.term}`,
      String(it.leader)];
    const fits = words.find((text) => paint.measureText(text).width + 8 < right - left);
    paint.fillStyle = color("card");
    if (fits) paint.fillText(fits, Math.max(left, LEFT) + 4, top + tall / 2 + .5);
  }
}

function leaderTip(seconds) {
  const it = leaders.find((one) => one.since <= seconds && seconds < one.until);
  if (!it) return null;
  const who = it.leader === null ? "no leader" : `node ${it.leader} leads in term ${it.term}`;
  return [who, `from ${at(it.since)} for ${time(it.until - it.since)}`];
}

sections.find((it) => it.name === "faults").labels = function labels() {
  paint.textAlign = "left";
  kinds.forEach((kind, index) => paint.fillText(kind, 0, this.top + index * 13 + 6.5));
  if (kinds.length === 0) paint.fillText("no faults", 0, this.top + 6.5);
};

function drawFaults({ top }) {
  for (const [index, fault] of faults.entries()) {
    const [left, right] = [x(fault.begun), x(fault.ended)];
    paint.fillStyle = index === chosen ? color("accent") : color("fault");
    paint.fillRect(left, top + kinds.indexOf(fault.kind) * 13 + 2, Math.max(right - left, 2), 9);
  }
}

const describeFault = (it) => [it.what,
  `from ${at(it.begun)} to ${at(it.ended)}: ${time(it.ended - it.begun)}`];
function faultTip(seconds, y) {
  const near = (view[1] - view[0]) / 300;
  const kind = kinds[Math.floor(y / 13)];
  const it = faults.find((one) => one.kind === kind && one.begun - near <= seconds &&
    seconds <= one.ended + near);
  return it ? describeFault(it) : null;
}

function curve(values, y, fill) {
  const step = curves.bucket_seconds;
  paint.beginPath();
  let open = false;
  values.forEach((value, index) => {
    if (value === null) { open = false; return; }
    const px = x((index + .5) * step);
    if (open) paint.lineTo(px, y(value)); else paint.moveTo(px, y(value));
    open = true;
  });
  if (fill) {
    paint.lineTo(x((values.length - .5) * step), y(0));
    paint.lineTo(x(.5 * step), y(0));
    paint.closePath();
    paint.fill();
  } else paint.stroke();
}

const together = curves.reads.map((reads, index) => reads + curves.writes[index]);
const most = Math.max(1, ...together);
function drawRates({ top, height: tall }) {
  const y = (value) => top + tall - value / most * (tall - 4);
  paint.fillStyle = color("read");
  curve(together, y, true);
  paint.fillStyle = color("write");
  curve(curves.writes, y, true);
  for (const [values, name] of [[curves.failed, "fail"], [curves.unknown, "unknown"]]) {
    paint.fillStyle = color(name);
    values.forEach((value, index) => {
      if (value === 0) return;
      const left = x(index * curves.bucket_seconds);
      const right = x((index + 1) * curves.bucket_seconds);
      const tallness = Math.max(3, value / most * (tall - 4));
      paint.fillRect(left, top + tall - tallness, Math.max(1.5, right - left - 1), tallness);
    });
  }
}

const LOW = .1, HIGH = Math.max(10, ...curves.p99.filter((value) => value !== null));
function latencyY(top, tall) {
  const range = Math.log10(HIGH / LOW);
  return (value) => top + tall - Math.log10(Math.max(value, LOW) / LOW) / range * (tall - 4);
}
function drawLatency({ top, height: tall }) {
  const y = latencyY(top, tall);
  paint.fillStyle = color("grid");
  for (let line = 1; line <= HIGH; line *= 10) paint.fillRect(LEFT, y(line), width, 1);
  paint.lineWidth = 1.5;
  for (const name of ["p50", "p99"]) {
    paint.strokeStyle = color(name);
    curve(curves[name], y, false);
  }
}
sections.find((it) => it.name === "latency").labels = function labels() {
  const y = latencyY(this.top, this.height);
  paint.textAlign = "right";
  paint.fillStyle = color("faint");
  for (let line = 1; line <= HIGH; line *= 10) {
    if (y(line) > this.top + 22) paint.fillText(time(line / 1e3), LEFT - 8, y(line));
  }
};
sections.find((it) => it.name === "operations/s").labels = function labels() {
  paint.textAlign = "right";
  paint.fillStyle = color("faint");
  paint.fillText(`${number(most)}/s`, LEFT - 8, this.top + 26);
  paint.fillText("0", LEFT - 8, this.top + this.height - 4);
};

function curvesTip(seconds) {
  const index = Math.floor(seconds / curves.bucket_seconds);
  if (index < 0 || index >= curves.reads.length) return null;
  const of = (name) => number(curves[name][index]);
  const milli = (value) => (value === null ? "–" : time(value / 1e3));
  return [`at ${at(index * curves.bucket_seconds)}: ${of("reads")} reads and ` +
    `${of("writes")} writes per second`,
  `p50 ${milli(curves.p50[index])}, p99 ${milli(curves.p99[index])}`,
  `${of("failed")} failed and ${of("unknown")} unknown per second`];
}

/** Names a lane as the steps of a violation do. A client that reconnects is a new process. */
function laneName(lane, steps) {
  if (lane === data.lanes) return "requests";
  const first = lanes[lane].find(([, , , , , end]) => end / 1e6 >= view[0]) ?? lanes[lane].at(-1);
  const processes = steps.length > 0 ? steps.map(({ process }) => process) : [first?.[1] ?? lane];
  return `process ${[...new Set(processes)].join(", ")}`;
}

const marksIn = (lane) => (shown?.marks ?? []).filter((step) => laneOf(step) === lane);
const describeMark = (step) => `step ${step.number}, ${laneName(laneOf(step), [step])}`;

sections.find((it) => it.name === "clients").labels = function labels() {
  paint.textAlign = "left";
  for (const lane of lanes.keys()) {
    const steps = marksIn(lane);
    paint.fillStyle = color(steps.length > 0 ? "bad" : "soft");
    if (LANE >= 10 || lane % 5 === 0 || steps.length > 0) {
      paint.fillText(laneName(lane, steps), 0, this.top + (lane + .5) * LANE, LEFT - 6);
    }
  }
};

function drawSteps(lane, y) {
  const steps = marksIn(lane).filter(({ begun, ended }) => ended >= view[0] && begun <= view[1]);
  for (const { begun, ended } of steps) drawMark(begun, ended, y, LANE - 1);
  // The numbers of steps that are close together follow each other.
  let left = LEFT;
  paint.textAlign = "left";
  for (const { number: step, begun } of steps) {
    const wide = paint.measureText(step).width + 8;
    left = Math.max(left, Math.min(x(begun), width - RIGHT - wide * steps.length));
    paint.fillStyle = color("bad");
    paint.fillRect(left, y - 1, wide, ROW);
    paint.fillStyle = color("card");
    paint.fillText(step, left + 4, y + ROW / 2);
    left += wide + 1;
  }
}

function drawLanes({ top }) {
  const colors = { read: color("read"), write: color("write"), fail: color("fail"),
    mismatch: color("mismatch"), unknown: color("unknown") };
  const [from, to] = view;
  lanes.forEach((rows, lane) => {
    const y = top + lane * LANE + 1;
    for (const row of rows) {
      const [, , f, outcome, start, end] = row;
      const [begun, ended] = [start / 1e6, end < 0 ? total : end / 1e6];
      if (ended < from || begun > to) continue;
      const left = x(begun);
      const name = outcome === OK
        ? (data.operations.functions[f] === "read" ? "read" : "write")
        : outcome === FAIL ? "fail" : outcome === MISMATCH ? "mismatch" : "unknown";
      paint.fillStyle = colors[name];
      paint.fillRect(left, y, Math.max(x(ended) - left, .8), LANE - 3);
    }
  });
  // Draw the marks last, so that nothing covers them.
  for (const lane of lanes.keys()) drawSteps(lane, top + lane * LANE);
}

function operationTip(seconds, y) {
  const lane = Math.floor(y / LANE);
  const near = (view[1] - view[0]) / (width || 1) * 4;
  const step = marksIn(lane).find(({ begun, ended }) =>
    begun - near <= seconds && seconds <= ended + near);
  if (step) return [describeMark(step), `from ${at(step.begun)} to ${at(step.ended)}`];
  const distance = (row) => Math.max(row[4] / 1e6 - seconds,
    seconds - (row[5] < 0 ? total : row[5] / 1e6), 0);
  let best = null;
  for (const row of lanes[lane] || []) {
    if (distance(row) <= near && (!best || distance(row) < distance(best))) best = row;
  }
  if (!best) return null;
  const [, process, f, outcome, start, end, key, node, line, value] = best;
  const became = ["ok", "failed, certainly without effect", "found another value (mismatch)",
    "unknown: it may have taken effect, or may do so later"][outcome];
  const took = end < 0 ? "never ended" : `after ${time((end - start) / 1e6)}`;
  return [`process ${process}: ${data.operations.functions[f]}${value ? ` ${value}` : ""}`,
    `${data.operations.keys[key]}, at node ${node ?? "?"}`, `${became}, ${took}`,
    `from ${at(start / 1e6)}; line ${line} of the history`];
}

// ── navigation ─── ─────────────────────────────────────────────────────────────────────────────
function setView(from, to) {
  const least = Math.min(total, 0.002);
  const span = Math.min(Math.max(to - from, least), total);
  const begin = Math.min(Math.max(from, 0), total - span);
  view = [begin, begin + span];
  draw();
}
function zoom(factor, center) {
  const span = (view[1] - view[0]) * factor;
  const share = (center - view[0]) / (view[1] - view[0]);
  setView(center - span * share, center + span * (1 - share));
}
function show(violation) {
  shown = violation;
  const [from, to] = spanOf(violation);
  const margin = Math.max((to - from) * .5, .02);
  setView(from - margin, to + margin);
  announcement.textContent = `Marked: ${violation.marks.map(describeMark).join("; ")}.`;
  // The lanes with the marks are at the bottom.
  announcement.scrollIntoView({ behavior: "smooth", block: "end" });
  plot.focus({ preventScroll: true });
}
function hover(event) {
  const box = canvas.getBoundingClientRect();
  const [px, py] = [event.clientX - box.left, event.clientY - box.top];
  mark = px >= LEFT ? secondsAt(px) : null;
  if (drag && mark !== null) drag.to = Math.min(Math.max(mark, view[0]), view[1]);
  const section = sections.find((it) => py >= it.top && py < it.top + it.height);
  const lines = section && mark !== null && !drag ? section.tip(mark, py - section.top) : null;
  draw();
  tip.style.display = lines ? "block" : "none";
  if (!lines) return;
  tip.replaceChildren(element("b", null, lines[0]),
    ...lines.slice(1).map((line) => element("div", null, line)));
  const right = px + 18 + tip.offsetWidth > width;
  tip.style.left = `${right ? Math.max(0, px - 14 - tip.offsetWidth) : px + 16}px`;
  tip.style.top = `${Math.min(py + 14, height - tip.offsetHeight)}px`;
}
canvas.addEventListener("mousemove", hover);
canvas.addEventListener("mouseleave", () => {
  mark = null;
  drag = null;
  tip.style.display = "none";
  draw();
});
canvas.addEventListener("mousedown", (event) => {
  const seconds = secondsAt(event.clientX - canvas.getBoundingClientRect().left);
  if (seconds >= view[0]) drag = { from: seconds, to: seconds };
});
canvas.addEventListener("mouseup", () => {
  if (!drag) return;
  const { from, to } = drag;
  drag = null;
  if (Math.abs(x(to) - x(from)) > 6) setView(Math.min(from, to), Math.max(from, to));
  else draw();
});
canvas.addEventListener("dblclick", () => setView(0, total));
canvas.addEventListener("wheel", (event) => {
  if (!event.ctrlKey && !event.shiftKey) return;
  event.preventDefault();
  const seconds = secondsAt(event.clientX - canvas.getBoundingClientRect().left);
  zoom((event.deltaY || event.deltaX) > 0 ? 1.25 : .8, seconds);
}, { passive: false });
function choose(step) {
  if (faults.length === 0) return;
  chosen = (chosen + step + faults.length) % faults.length;
  const fault = faults[chosen];
  const half = Math.min(view[1] - view[0], Math.max(8 * (fault.ended - fault.begun), 1)) / 2;
  const middle = (fault.begun + fault.ended) / 2;
  announcement.textContent =
    `Fault ${chosen + 1} of ${faults.length}: ${describeFault(fault).join(", ")}`;
  setView(middle - half, middle + half);
}
plot.addEventListener("keydown", (event) => {
  const span = view[1] - view[0];
  const middle = (view[0] + view[1]) / 2;
  const act = {
    ArrowLeft: () => setView(view[0] - span / 5, view[1] - span / 5),
    ArrowRight: () => setView(view[0] + span / 5, view[1] + span / 5),
    "+": () => zoom(.5, middle), "=": () => zoom(.5, middle), "-": () => zoom(2, middle),
    0: () => setView(0, total), n: () => choose(1), p: () => choose(-1),
  }[event.key];
  if (!act || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  act();
});

function legend() {
  const entry = (name, text) => {
    const dot = element("i");
    dot.style.background = `var(--${name})`;
    return element("span", null, dot, text);
  };
  return element("div", { class: "legend" }, entry("read", "reads"), entry("write", "writes"),
    entry("mismatch", "mismatch"), entry("fail", "failed"), entry("unknown", "unknown"),
    entry("fault", "fault"), entry("p50", "p50"), entry("p99", "p99"),
    data.violations.length > 0 ? entry("bad", "violation") : null);
}

function timeline() {
  const { count, rows, left_out: leftOut } = data.operations;
  const thinned = leftOut ? ` ${leftOut}` : "";
  const key = (text) => element("kbd", null, text);
  const keys = element("p", { class: "note keys" }, "Drag to zoom, double-click to reset, ",
    key("Ctrl"), " and wheel; with the keyboard ", key("←"), " ", key("→"), " ", key("+"), " ",
    key("-"), " ", key("0"), ", and ", key("n"), " ", key("p"), " from fault to fault.");
  return card(
    element("div", { class: "bar" }, element("h2", null, "Timeline"), legend(),
      element("button", { onclick: () => setView(0, total) }, "reset zoom")),
    plot, announcement,
    element("p", { class: "note" }, `${number(rows.length)} of ${number(count)} operations on ` +
      `registers are drawn.${thinned}` +
      `${shown ? " The steps of one violation are red, with their numbers." : ""} ` +
      "Failed operations and unknown outcomes are normal during faults."),
    keys);
}

document.title = `${data.verdict}: ${scenario?.name ?? `${data.command}, seed ${data.seed}`}`;
document.getElementById("main").replaceChildren(...[...head(), expectations(), timeline(),
  guarantees(), violations(), tiles(), ...figures()].filter((it) => it !== null));
draw();
window.addEventListener("resize", draw);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", draw);
