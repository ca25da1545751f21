// View model of the page: which nodes have a current report, which faults affect each link, and the
// rates. This module draws nothing.

// Age above which a report is out of date.
const STALE = 2000;

// States in which a node does not report, so that its last report does not count.
const SILENT = new Set(["paused", "unresponsive", "stopped", "backing-off", "crash-looping"]);

// Period over which rates are averaged: short enough to be current, long enough to be smooth.
const RATE_WINDOW = 1500;

// Minimum number of recent entries that the log bars cover. In slow motion, each entry must be
// visible.
const LEAST_WINDOW = 64;
const LEAST_SLOW_WINDOW = 12;

export const linkKey = (a, b) => (a < b ? `${a}-${b}` : `${b}-${a}`);

// True if the cluster runs in slow motion, so that each step can be described.
export const isSlow = (cluster) => cluster.slow > 1;

// True if nodes may lie. The cluster then has views and proposers, instead of terms and a leader.
export const isByzantine = (state) => state.consensus === "bft";

// Returns the view of a state. If `offline`, the supervisor does not respond and everything is
// unknown. `clients` has the state of each node's client while the traffic is on.
export function viewOf(state, now, offline, clients) {
  const { cluster } = state;
  const nodes = cluster.nodes.map((node) => nodeView(node, cluster, now, offline));
  for (const node of nodes) node.client = clients[node.id] ?? null;
  if (!isSlow(cluster)) align(nodes, cluster);
  if (isByzantine(state)) nodes.forEach((node) => asVoter(node, state));
  return {
    now,
    offline,
    slow: isSlow(cluster),
    byzantine: isByzantine(state),
    engine: state.foreign_engine ?? null,
    cluster,
    headline: state.headline,
    troubles: state.troubles,
    problems: offline ? [] : state.problems,
    nodes,
    faults: withClientFaults(state),
    leader: offline ? null : (cluster.leader ?? null),
    scale: scaleOf(nodes, isSlow(cluster) ? LEAST_SLOW_WINDOW : LEAST_WINDOW),
    links: faultsByLink(state.faults, now),
  };
}

// Returns one entry for each id. A partition has parts for both nodes and clients.
function withClientFaults(state) {
  const faults = new Map(state.faults.map((fault) => [fault.id, fault]));
  for (const part of state.client_faults ?? []) {
    const other = faults.get(part.id);
    faults.set(part.id, other
      ? { ...other, text: `${other.text}; ${part.text}` }
      : { ...part, wish: part.spec, nodes: [] });
  }
  return [...faults.values()];
}

// A fault that flaps faster than this is drawn as always active and marked as flapping. Blinking
// would be less informative, and harms some viewers.
const FASTEST_FLAP = 500;

// Returns the phase of a fault, `steady` (it does not flap), `on`, `off` or `fast`, and the time of
// the next change.
export function phaseOf({ flap, since_millis: since }, now) {
  if (!flap) return { phase: "steady", until: Infinity };
  const { on_millis: on, off_millis: off } = flap;
  if (Math.min(on, off) < FASTEST_FLAP) return { phase: "fast", until: Infinity };
  const within = Math.max(0, now - since) % (on + off);
  const isOn = within < on;
  const left = (isOn ? on : on + off) - within;
  return { phase: isOn ? "on" : "off", until: now + left };
}

export const isInForce = (fault, now) => phaseOf(fault, now).phase !== "off";

function nodeView(node, cluster, now, offline) {
  const { report } = node;
  const age = report ? now - node.report_millis : null;
  const former = report && node.pid && report.pid !== node.pid;
  const unknown =
    offline || !report || former || age > STALE || SILENT.has(node.state);
  return {
    id: node.node,
    state: node.state,
    problem: node.problem,
    standing: node.standing,
    ready: report?.ready === true,
    unknown,
    age,
    since: report ? node.report_millis : node.since_millis,
    role: unknown ? "unknown" : report.role.replaceAll("_", "-"),
    period: "term",
    term: report?.term ?? null,
    believes: report?.leader ?? null,
    leads: !unknown && report.role === "leader" && cluster.leader === node.node,
    log: report && {
      applied: report.applied_index,
      committed: report.commit_index,
      durable: report.durable_index,
      last: report.last_index,
    },
  };
}

// Shows a node of a Byzantine cluster. Its role as the proposer lasts only for one block.
function asVoter(node, { convicted }) {
  Object.assign(node, { period: "view", leads: false, convicted: convicted.includes(node.id) });
  if (!node.unknown) node.role = "voter";
}

// Positions each follower's log by the leader's match index. Nodes report at different times, so
// under load, entries written between two reports would appear as a lead or a lag. Slow motion
// skips this, because it must show what the leader does not know yet.
function align(nodes, cluster) {
  const leader = cluster.nodes.find((node) => node.node === cluster.leader);
  const own = nodes.find((node) => node.id === cluster.leader);
  if (!leader?.report || !own || own.unknown) return;
  for (const peer of leader.report.peers ?? []) {
    const node = nodes.find(({ id }) => id === peer.node);
    // A new leader knows nothing about a node that it has not reached.
    if (!node?.log || node.unknown || peer.match_index === 0) continue;
    const moved = peer.match_index - node.log.durable;
    const { applied, committed } = node.log;
    node.log = {
      applied: applied + moved,
      committed: committed + moved,
      durable: peer.match_index,
      last: Math.max(peer.match_index, Math.min(node.log.last + moved, leader.report.last_index)),
    };
  }
}

// Returns one scale for all logs, covering their newest entries. It ignores unknown nodes:
// otherwise a node that was down for an hour would hide the progress of the others.
function scaleOf(nodes, least) {
  const logs = nodes.filter((node) => !node.unknown && node.log).map((node) => node.log);
  const all = logs.length > 0 ? logs : nodes.filter((node) => node.log).map((node) => node.log);
  if (all.length === 0) return { low: 0, high: least, committed: 0 };
  const high = Math.max(...all.map((log) => log.last));
  const lag = high - Math.min(...all.map((log) => log.applied));
  const committed = Math.max(...all.map((log) => log.committed));
  return { low: high - Math.max(least, Math.ceil(lag * 1.2)), high, committed };
}

// Returns each link's active faults, from its lower node to its higher one and back, and whether
// any of its faults flaps, active or not.
function faultsByLink(faults, now) {
  const links = new Map();
  for (const fault of faults) {
    for (const [from, to] of fault.links ?? []) {
      const key = linkKey(from, to);
      if (!links.has(key)) links.set(key, { there: [], back: [], flaps: false });
      const link = links.get(key);
      if (fault.flap) link.flaps = true;
      if (isInForce(fault, now)) link[from < to ? "there" : "back"].push(fault);
    }
  }
  return links;
}

// Returns the combined effect of several faults on one direction of a link.
export function combineFaults(faults) {
  const policies = faults.map((fault) => fault.policy ?? {});
  const passes = policies.reduce((share, policy) => share * (1 - (policy.loss ?? 0)), 1);
  const sum = (name) => policies.reduce((total, policy) => total + (policy[name] ?? 0), 0);
  return {
    cut: passes <= 0 || policies.some((policy) => policy.cut || policy.stall),
    delay: sum("delay_millis"),
    jitter: sum("jitter_millis"),
    loss: 1 - passes,
    duplicate: sum("duplicate"),
    reorder: sum("reorder"),
  };
}

// Rates, computed from the differences between a node's reports.
export class Rates {
  constructor() {
    this.windows = new Map();
  }

  observe(nodes) {
    const present = new Set(nodes.map((node) => node.node));
    for (const id of this.windows.keys()) if (!present.has(id)) this.windows.delete(id);
    for (const node of nodes) if (node.report) this.take(node.node, node);
  }

  take(id, { report, report_millis: at }) {
    const seen = this.windows.get(id) ?? [];
    this.windows.set(id, seen);
    const newest = seen.at(-1);
    if (newest?.at === at) return;
    const links = new Map((report.links ?? []).map((link) => [link.peer, link]));
    const reading = { at, pid: report.pid, served: report.served ?? {}, links };
    if (newest && hasRestarted(newest, reading)) seen.length = 0;
    seen.push(reading);
    while (seen.length > 2 && at - seen[1].at >= RATE_WINDOW) seen.shift();
  }

  // Returns a node's recent requests per second, or `null` if there are too few reports.
  served(id) {
    const ends = this.ends(id);
    if (!ends) return null;
    const { first, last, seconds } = ends;
    const grown = (name) => (last.served[name] ?? 0) - (first.served[name] ?? 0);
    return {
      reads: grown("reads") / seconds,
      writes: grown("writes") / seconds,
      failed: grown("failed") / seconds,
      commits: grown("commits") / seconds,
      commitMicros: grown("commit_micros") / seconds,
    };
  }

  // Returns the messages per second from one node to another and their mean delivery time, which is
  // `null` if none arrived.
  link(from, to) {
    const ends = this.ends(from);
    const before = ends?.first.links.get(to);
    const after = ends?.last.links.get(to);
    if (!before || !after) return null;
    const grown = (name) => Math.max(0, after[name] - before[name]);
    const came = grown("deliveries");
    return {
      perSecond: grown("sent_messages") / ends.seconds,
      millis: came > 0 ? grown("delivery_micros") / came / 1000 : null,
    };
  }

  ends(id) {
    const seen = this.windows.get(id) ?? [];
    if (seen.length < 2) return null;
    const [first, last] = [seen[0], seen.at(-1)];
    return { first, last, seconds: (last.at - first.at) / 1000 };
  }
}

// True if a node restarted between two readings, which resets its totals.
function hasRestarted(before, after) {
  const fell = (name) => (after.served[name] ?? 0) < (before.served[name] ?? 0);
  return (
    before.pid !== after.pid ||
    after.at < before.at ||
    ["reads", "writes", "failed", "commits"].some(fell)
  );
}
