// Derives the Raft steps between two states, each with the chapter that explains it.
//
// In slow motion of 20x or more, a message takes longer than the interval between states, so two
// states are about one step apart. Several steps in one state are listed in the order in which Raft
// performs them. A node's step is derived only from two reports of the same process; after a
// restart there is nothing to compare. Bookkeeping, such as a refused vote or a round of
// heartbeats, is omitted.

import { quorumOf } from "./quorum.js";

// Returns the steps from one `cluster` to the next, oldest first, as `{kind, chapter, words}`.
export function stepsBetween(before, after) {
  const nodes = after.nodes.flatMap((node) => {
    const was = before.nodes.find((one) => one.node === node.node)?.report;
    const is = node.report;
    return was && is && was.pid === is.pid ? [{ id: node.node, was, is }] : [];
  });
  return SCENES.flatMap((scene) => scene(nodes, leadership(nodes)));
}

// Returns the node that claims to lead the newest term, and the size of a majority of its voters.
function leadership(nodes) {
  const leads = nodes.filter(({ is }) => is.role === "leader");
  const leader = leads.sort((a, b) => b.is.term - a.is.term)[0];
  if (!leader) return null;
  const { voters } = leader.is;
  return { ...leader, voters, majority: quorumOf(voters.length) };
}

const step = (kind, chapter, words) => ({ kind, chapter, words });

const grew = (node, name) => (node.is[name] ?? 0) > (node.was[name] ?? 0);

const others = (nodes, leader) => nodes.filter(({ id }) => id !== leader.id);

// Formats a list of nodes: "node 1", "nodes 1, 2 and 4".
function nodeList(ids) {
  if (ids.length === 1) return `node ${ids[0]}`;
  return `nodes ${ids.slice(0, -1).join(", ")} and ${ids.at(-1)}`;
}

const subject = (ids) => `N${nodeList(ids).slice(1)}`;

const entries = (first, last) => (first >= last ? `entry ${last}` : `entries ${first} to ${last}`);

const Entries = (first, last) => `E${entries(first, last).slice(1)}`;

const are = (first, last) => (first >= last ? "is" : "are");

// Groups the nodes by the result of `about` and returns one step per group. Skips nodes for which
// it returns `null`.
function perGroup(nodes, about, describe) {
  const groups = new Map();
  for (const node of nodes) {
    const key = about(node);
    if (key !== null) groups.set(key, [...(groups.get(key) ?? []), node]);
  }
  return [...groups].map(([key, members]) => describe(members, key));
}

function elections(nodes) {
  return nodes.flatMap(({ id, was, is }) => {
    const began = is.role !== was.role || is.term > was.term;
    if (is.role === "pre-candidate" && began) {
      return [step("asks-would", "Election",
        `Node ${id} timed out waiting for a leader. It asks whether others would vote ` +
        `for it in term ${is.term + 1}; its own term stays ${is.term}.`)];
    }
    if (is.role !== "candidate" || !began) return [];
    const told = nodes.find((node) => node.was.transfer_target === id);
    return told
      ? [step("asks-votes", "Transfer",
        `Node ${told.id} told node ${id} to campaign: it begins term ${is.term} without a ` +
        "pre-vote, votes for itself, and asks for votes.")]
      : [step("asks-votes", "Election",
        `A majority would vote for node ${id}: it begins term ${is.term}, votes for itself, and ` +
        "asks for votes.")];
  });
}

function stepsDown(nodes) {
  return nodes.filter(({ was, is }) => was.role === "leader" && is.role !== "leader")
    .map(({ id, was, is }) => (is.term > was.term
      ? step("steps-down", "State",
        `Node ${id} sees term ${is.term}, newer than its own ${was.term}, and steps down.`)
      : step("steps-down", "Election",
        `Node ${id} has not heard from a majority for an election timeout and steps down.`)));
}

function votes(nodes) {
  const votedFor = ({ id, was, is }) => {
    const voted = is.voted_for ?? id;
    return voted !== id && (is.term > was.term || was.voted_for !== voted) ? voted : null;
  };
  return perGroup(nodes, votedFor, (members, candidate) => step("votes", "Election",
    `${subject(members.map(({ id }) => id))} ${members.length === 1 ? "votes" : "vote"} for node ` +
    `${candidate} in term ${members[0].is.term}. Votes are saved before replying, to prevent a ` +
    "second vote in a term."));
}

function wins(nodes) {
  return nodes.filter(({ was, is }) => is.role === "leader" && was.role !== "leader")
    .map(({ id, is }) => step("leads", "Election",
      `Node ${id} has the votes of a majority: it leads term ${is.term}, and nobody else can.`));
}

function followers(nodes) {
  const heard = ({ id, was, is }) =>
    is.leader !== null && is.leader !== id && is.leader !== was.leader ? is.leader : null;
  return perGroup(nodes, heard, (members, leader) => step("follows", "Election",
    `${subject(members.map(({ id }) => id))} ${members.length === 1 ? "hears" : "hear"} from ` +
    `node ${leader} that it leads term ${members[0].is.term}. Each heartbeat resets the timeout.`));
}

function appends(nodes, leader) {
  if (!leader || !grew(leader, "last_index")) return [];
  const [first, last] = [leader.was.last_index + 1, leader.is.last_index];
  const isNew = leader.was.role !== "leader";
  return [isNew
    ? step("appends", "Safety",
      `${Entries(first, last)} in the log of node ${leader.id}: an empty one, of its own term. ` +
      "Committing it also commits all earlier entries.")
    : step("appends", "Replication",
      `${Entries(first, last)} ${are(first, last)} in the log of node ${leader.id}, the leader, ` +
      "and on the way to all others.")];
}

function leaderStores(nodes, leader) {
  if (!leader || !grew(leader, "durable_index")) return [];
  const [first, last] = [leader.was.durable_index + 1, leader.is.durable_index];
  return [step("stores", "Durability",
    `${Entries(first, last)} ${are(first, last)} on the leader’s own disk. ` +
    quorumText(leader, last))];
}

// Describes how many voters have an entry on disk, as far as the leader knows, and whether that is
// a majority.
function quorumText(leader, index) {
  if (leader.is.commit_index >= index) return "";
  const peers = leader.is.peers ?? [];
  const stored = leader.voters.filter((id) => (id === leader.id
    ? leader.is.durable_index
    : (peers.find((peer) => peer.node === id)?.match_index ?? 0)) >= index).length;
  const missing = leader.majority - stored;
  const known = `It counts ${stored} of ${leader.voters.length} copies`;
  return missing > 0 ? `${known}, and needs ${missing} more.` : `${known}, a majority.`;
}

function removes(nodes) {
  const removed = nodes.filter((node) =>
    node.is.last_index < node.was.last_index && !grew(node, "snapshots_installed"));
  return removed.map(({ id, was, is }) => step("removes", "Replication",
    `Node ${id} removes ${entries(is.last_index + 1, was.last_index)}: its leader’s log is ` +
    "different. They were never committed."));
}

function stores(nodes, leader) {
  if (!leader) return [];
  const stored = (node) =>
    node.is.term === leader.is.term && grew(node, "durable_index") ? node.is.durable_index : null;
  return perGroup(others(nodes, leader), stored, (members, last) => {
    const first = Math.min(...members.map(({ was }) => was.durable_index)) + 1;
    return step("stores", "Replication",
      `${Entries(first, last)} ${are(first, last)} on the disk of ` +
      `${nodeList(members.map(({ id }) => id))}, and the answer is on its way.`);
  });
}

function answers(nodes, leader) {
  if (!leader || leader.was.role !== "leader") return [];
  const match = (report, id) => report.peers.find((peer) => peer.node === id)?.match_index ?? 0;
  const answered = ({ id }) => {
    const now = match(leader.is, id);
    return now > match(leader.was, id) ? now : null;
  };
  const uncommitted = (index) => index > leader.was.commit_index;
  return perGroup(others(nodes, leader), answered, (members, index) => {
    const from = nodeList(members.map(({ id }) => id));
    return uncommitted(index)
      ? step("answers", "Progress",
        `The leader hears from ${from}: on disk up to entry ${index}. ${quorumText(leader, index)}`)
      : step("answers", "Progress",
        `The leader hears from ${from}, too: on disk up to entry ${index}.`);
  });
}

function commits(nodes, leader) {
  if (!leader) return [];
  const committed = grew(leader, "commit_index");
  const applied = grew(leader, "applied_index");
  const [first, last] = [leader.was.commit_index + 1, leader.is.commit_index];
  const steps = [];
  if (committed) {
    steps.push(step("commits", "Safety",
      `A majority has ${entries(first, last)} on disk: node ${leader.id} commits.`));
  }
  if (applied) {
    const [from, to] = [leader.was.applied_index + 1, leader.is.applied_index];
    steps.push(step("applies", "Apply",
      `Node ${leader.id} applies ${entries(from, to)}, and answers the waiting clients.`));
  }
  return steps;
}

function learns(nodes, leader) {
  if (!leader) return [];
  const learnt = (node) => (grew(node, "commit_index") ? node.is.commit_index : null);
  return perGroup(others(nodes, leader), learnt, (members, last) => {
    const first = Math.min(...members.map(({ was }) => was.commit_index)) + 1;
    const one = members.length === 1;
    return step("learns", "Replication",
      `${subject(members.map(({ id }) => id))} ${one ? "learns" : "learn"} from the leader’s ` +
      `next message that ${entries(first, last)} ${are(first, last)} committed, and ` +
      `${one ? "applies" : "apply"} ${first >= last ? "it" : "them"}.`);
  });
}

function reads(nodes) {
  const read = nodes.filter(({ was, is }) => is.served.reads > was.served.reads);
  return read.map(({ id }) => step("reads", "Read index",
    `Node ${id} answers a read from its own state once that is known to be current, unless the ` +
    "client accepts stale data."));
}

function progress(nodes, leader) {
  if (!leader || leader.was.role !== "leader") return [];
  const changed = ({ id }) => {
    const state = (report) => report.peers.find((peer) => peer.node === id)?.state;
    const [was, is] = [state(leader.was), state(leader.is)];
    return was && is && was !== is ? is : null;
  };
  return perGroup(others(nodes, leader), changed, (members, state) => {
    const ids = nodeList(members.map(({ id }) => id));
    const [chapter, words] = {
      probe: ["Progress", `The leader does not know how far ${ids} got, and sends probes.`],
      replicate: ["Progress",
        `The leader knows where its log and that of ${ids} agree: from there on entries go out ` +
        "without waiting for answers."],
      snapshot: ["Snapshot",
        `The leader no longer has the entries needed by ${ids}, so it sends its snapshot.`],
    }[state];
    return step(`progress-${state}`, chapter, words);
  });
}

function snapshots(nodes) {
  return nodes.filter((node) => grew(node, "snapshot_index")).map((node) => {
    const { id, is } = node;
    return grew(node, "snapshots_installed")
      ? step("installs", "Snapshot",
        `Node ${id} installs the leader’s snapshot: its state as of entry ${is.snapshot_index}.`)
      : step("snapshot", "Snapshot",
        `Node ${id} saved its state as of entry ${is.snapshot_index} in a snapshot; the log ` +
        "before it can be deleted.");
  });
}

function members(nodes, leader) {
  if (!leader) return [];
  const { was, is } = leader;
  const list = (ids) => ids.join(", ");
  if (is.outgoing.length > 0 && was.outgoing.length === 0) {
    return [step("joint", "Membership",
      `The voters change from ${list(is.outgoing)} to ${list(is.voters)}: until that is ` +
      "committed, a majority of each is needed.")];
  }
  if (is.outgoing.length === 0 && was.outgoing.length > 0) {
    return [step("new-members", "Membership", `The voters are now ${list(is.voters)}.`)];
  }
  const learners = is.learners.filter((id) => !was.learners.includes(id));
  return learners.length === 0 ? [] : [step("learner", "Membership",
    `${subject(learners)} ${learners.length === 1 ? "gets" : "get"} the log, without a vote.`)];
}

function transfers(nodes, leader) {
  if (!leader) return [];
  const target = leader.is.transfer_target;
  if (target === null || target === leader.was.transfer_target) return [];
  return [step("transfers", "Transfer",
    `Node ${leader.id} hands over to node ${target}: it accepts no writes until that node has ` +
    "all of its log.")];
}

const SCENES = [
  transfers, elections, stepsDown, votes, wins, followers, removes, members, appends, leaderStores,
  stores, answers, commits, learns, reads, progress, snapshots,
];
