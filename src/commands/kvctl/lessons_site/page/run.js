// @ts-check
// A run: the stepper's frames (src/learn/stepper/frame.rs), and the whole picture after each.

/**
 * @typedef {{id: number, role: string, term: number, vote: number | null,
 *   timer: [string, number] | null, discarded: number, log: [number, string][],
 *   without_write: number[], commit: number, values: string[], durable: number,
 *   is_writing: boolean, members: string, progress: Record<number, [number, number]>}} NodeView
 * @typedef {{name: string, node: number, write: string | null, state: string,
 *   answer: string}} ClientView
 * @typedef {{number: number, from: number, to: number, label: string, text: string,
 *   has_write: boolean}} MessageView
 * @typedef {{core: string, term_name: string, properties: [string, string][],
 *   rule_off: string | null}} ClusterView
 * @typedef {{property: string, text: string}} Violation
 * @typedef {{text: string, chapter: string | null}} Sentence
 * @typedef {{command: string, note: string[], hidden: string[] | null, cluster: ClusterView | null,
 *   goal: string | null, millis: number, sentences: Sentence[], nodes: NodeView[],
 *   clients: ClientView[], sent: MessageView[], delivered: number[], in_flight: number[],
 *   held: number[], partition: number[][], cuts: [number, number][],
 *   violations: Violation[]}} Frame
 * @typedef {{frames: Frame[], helps_at: number}} Comparison
 * @typedef {{title: string, frames: Frame[], conclusion: string[], exercise?: string | null,
 *   comparison: Comparison | null}} RunData
 */

/**
 * @typedef {object} Step
 * @property {Frame} frame
 * @property {Step | null} previous step of the same cluster
 * @property {ClusterView} cluster
 * @property {number} start step at which the cluster started
 * @property {NodeView[]} nodes
 * @property {ClientView[]} clients in the order of their first requests
 * @property {(MessageView & {sentAt: number})[]} messages of the whole cluster, by number
 * @property {Violation[]} violations so far
 * @property {string[]} note the latest one
 * @property {string[]} hidden parts of the page
 * @property {Record<string, number>} longestTimers so far, in milliseconds, by their names
 */

const NEW_CLUSTER = { nodes: [], clients: [], violations: [], note: [], longestTimers: {} };

/**
 * @param {Step["longestTimers"]} before
 * @param {Frame} frame
 */
function longestTimers(before, { nodes, millis }) {
  const longest = { ...before };
  for (const { timer } of nodes) {
    if (timer) longest[timer[0]] = Math.max(longest[timer[0]] ?? 0, timer[1] - millis);
  }
  return longest;
}

/**
 * @param {Frame["hidden"]} hidden
 * @returns {string} the lines of a script that hide exactly these parts
 */
function visibility(hidden) {
  if (!hidden) return "";
  return hidden.length > 0 ? `reveal all\nhide ${hidden.join(" ")}\n` : "reveal all\n";
}

export class Run {
  /** @param {RunData} data */
  constructor(data) {
    this.data = data;
    this.last = data.frames.length - 1;
    /** Step at which a challenge begins, or -1. */
    this.challengeAt = data.frames.findIndex((frame) => frame.goal);
    /** @type {Step[]} */
    this.steps = [];
    for (const [at, frame] of data.frames.entries()) {
      /** @type {Omit<Step, "frame" | "previous" | "hidden">} */
      const before = frame.cluster
        ? { ...NEW_CLUSTER, cluster: frame.cluster, start: at, messages: [] }
        : this.steps[at - 1];
      for (const sent of frame.sent) before.messages[sent.number] = { ...sent, sentAt: at };
      const unchanged = before.nodes.filter(({ id }) => frame.nodes.every((it) => it.id !== id));
      const clients = new Map([...before.clients, ...frame.clients].map((it) => [it.name, it]));
      this.steps.push({
        ...before,
        frame,
        previous: frame.cluster ? null : this.steps[at - 1],
        nodes: [...unchanged, ...frame.nodes].sort((a, b) => a.id - b.id),
        clients: [...clients.values()],
        violations: [...before.violations, ...frame.violations],
        note: frame.note.length > 0 ? frame.note : before.note,
        hidden: frame.hidden ?? this.steps[at - 1]?.hidden ?? [],
        longestTimers: longestTimers(before.longestTimers, frame),
      });
    }
  }

  /**
   * Returns the run up to step `at`, followed by other frames.
   * @param {number} at
   * @param {Frame[]} more
   * @param {Comparison | null} comparison
   */
  branch(at, more = [], comparison = null) {
    const frames = [...this.data.frames.slice(0, at + 1), ...more];
    if (this.isSolvedAt(at)) comparison = this.data.comparison;
    return new Run({ title: this.data.title, frames, conclusion: [], comparison });
  }

  /** @param {number} at */
  isSolvedAt(at) {
    const goal = this.data.frames[this.challengeAt]?.goal;
    const isBroken = this.steps[at].violations.some(({ property }) => property === goal);
    return isBroken && this.data.comparison !== null;
  }

  /**
   * @param {string[]} conclusion
   * @returns {string} a script that repeats the run
   */
  script(conclusion = this.data.conclusion) {
    /** @param {string[]} note */
    const comment = (note) => (note.length > 0 ? `\n# ${note.join("\n#\n# ")}\n` : "");
    const lines = this.data.frames.map(({ note, hidden, violations, command }) => {
      const expectation = violations.length > 0 ? "expect-break " : "";
      return `${comment(note)}${visibility(hidden)}${expectation}${command}\n`;
    });
    return `# Title: ${this.data.title}\n${lines.join("")}${comment(conclusion)}`;
  }
}
