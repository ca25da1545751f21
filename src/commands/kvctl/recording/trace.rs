//! Description of the replayed steps in the format of the simulator's traces.

use crate::recording::times::TimeWindow;
use kvraft_core_api::{Consensus, Effect, Entry, Input, Role};
use kvraft_replica::record::ReplayedStep;
use kvraft_sim::properties::with_term_and_vote;
use kvraft_sim::{SimulatedCore, format};
use kvraft_types::NodeId;

/// Maximum number of lines.
const MAX_LINES: usize = 100_000;

/// Maximum number of characters in a line, because values may be large.
const MAX_LINE: usize = 240;

/// Maximum number of entries shown for a message or a write.
const MAX_ENTRIES: usize = 8;

/// Lines about the notable steps within a time window. Without a window, there are none.
pub struct ReplayTrace {
    window: Option<TimeWindow>,
    /// True to include heartbeats and the internal work of the node.
    verbose: bool,
    pub lines: Vec<TraceLine>,
    /// True if the maximum number of lines was exceeded.
    pub is_truncated: bool,
    leader: Option<NodeId>,
}

/// Line of a trace.
pub struct TraceLine {
    /// Time in nanoseconds of Unix time.
    pub unix: u64,
    pub says: String,
}

impl ReplayTrace {
    pub(crate) fn new(window: Option<TimeWindow>, verbose: bool) -> ReplayTrace {
        ReplayTrace { window, verbose, lines: Vec::new(), is_truncated: false, leader: None }
    }

    /// Returns true if a time window was selected.
    pub fn is_wanted(&self) -> bool {
        self.window.is_some()
    }

    /// Adds a replayed step.
    pub(crate) fn add_step<C: SimulatedCore>(&mut self, step: &ReplayedStep<'_, C>) {
        let leader = step.core.leader();
        let previous_leader = std::mem::replace(&mut self.leader, leader);
        if !self.window.is_some_and(|window| window.contains(step.unix)) {
            return;
        }
        let id = step.core.status().id;
        let mut descriptions = Vec::new();
        descriptions.extend(self.input(id, step.input));
        descriptions.extend(change(id, step, previous_leader));
        descriptions.extend(step.effects.iter().filter_map(|effect| self.effect(id, effect)));
        for says in descriptions {
            match self.lines.len() < MAX_LINES {
                true => self.lines.push(TraceLine { unix: step.unix, says: shortened(says) }),
                false => self.is_truncated = true,
            }
        }
    }

    /// Describes an input of the core.
    fn input<C: SimulatedCore>(&self, id: NodeId, input: &Input<C>) -> Option<String> {
        let verbose = self.verbose;
        let minor = |says: String| verbose.then(|| format!("{id} {says}"));
        let major = |says: String| Some(format!("{id} {says}"));
        match input {
            Input::Receive { from, message } if *from == id => {
                major(format!("gets a hint: {}", C::describe(message)))
            }
            Input::Receive { from, message } => self.message::<C>(*from, id, message, ""),
            Input::Elapsed => minor("checks its timers".into()),
            Input::Propose(batch) => minor(format!("is asked to write {} commands", batch.len())),
            Input::Read { ticket } => minor(format!("is asked to read (request {ticket})")),
            Input::Campaign => major("is asked to start an election".into()),
            Input::Transfer { to: Some(to), .. } => {
                major(format!("is asked to transfer leadership to {to}"))
            }
            Input::Transfer { to: None, .. } => major("is asked to transfer leadership".into()),
            Input::ChangeMembership { changes, .. } => {
                major(format!("is asked to change the membership: {changes:?}"))
            }
            Input::SnapshotSaved { index } => major(format!("has taken a snapshot of {index}")),
            Input::SnapshotReceived { snapshot } => {
                major(format!("has received the complete snapshot of {}", snapshot.index))
            }
            Input::SnapshotRejected { index } => {
                major(format!("cannot keep the snapshot of {index} that it received"))
            }
            Input::SnapshotRead { to, index, offset, .. } => {
                minor(format!("has read its snapshot of {index} from byte {offset}, for {to}"))
            }
            Input::SnapshotWritten { index, bytes } => {
                minor(format!("has written {bytes} bytes of the snapshot of {index}"))
            }
            Input::Persisted { seq } => minor(format!("has write {seq} on its disk")),
            Input::Applied { index } => minor(format!("has applied up to {index}")),
            Input::Committed { index, .. } => {
                minor(format!("learns that entries up to {index} are committed"))
            }
            Input::LogRead { from, entries } => {
                minor(format!("has read {} entries from {from} on", entries.len()))
            }
            Input::Compact { to } => minor(format!("is asked to discard entries up to {to}")),
            Input::LeaderExited { term } => {
                major(format!("gets a hint: the leader of term {term} has exited"))
            }
            Input::DiskChanged { is_full: true } => major("gets a hint: the disk is full".into()),
            Input::DiskChanged { is_full: false } => major("gets a hint: the disk has room".into()),
        }
    }

    /// Describes an effect that the core requests.
    fn effect<C: SimulatedCore>(&self, id: NodeId, effect: &Effect<C>) -> Option<String> {
        let verbose = self.verbose;
        let minor = |says: String| verbose.then(|| format!("{id} {says}"));
        let major = |says: String| Some(format!("{id} {says}"));
        match effect {
            Effect::Persist(persist) => {
                let mut persist = with_term_and_vote::<C>(persist);
                let more = cut(&mut persist.entries);
                major(format!("{}{more}", format::write(&persist)))
            }
            Effect::Send { to, message, after } => {
                let waits = after.map(|seq| format!("  (once write {seq} is on its disk)"));
                self.message::<C>(id, *to, message, &waits.unwrap_or_default())
            }
            Effect::Apply { entries, .. } => {
                let mut shown = entries.clone();
                let more = cut(&mut shown);
                let shown: Vec<_> = shown.iter().map(format::entry).collect();
                major(format!("applies {}{more}", shown.join(", ")))
            }
            Effect::InstallSnapshot { index } => major(format!("installs the snapshot of {index}")),
            Effect::Compact { to } => major(format!("may compact its log up to {to}")),
            Effect::Refuse { why, .. } => major(format!("refuses a request: {why:?}")),
            Effect::PeerRejected { from, why } => {
                major(format!("rejects a message from {from}: {why}"))
            }
            Effect::Accepted { index, term, .. } => {
                minor(format!("accepts a request at {index}/{term}"))
            }
            Effect::ServeRead { ticket, at } => {
                minor(format!("may answer request {ticket} once it has applied {at}"))
            }
            Effect::ReadLog { from, .. } => minor(format!("reads its log from {from} on")),
            Effect::ReadSnapshot { to, index, offset, .. } => {
                minor(format!("reads its snapshot of {index} from byte {offset}, for {to}"))
            }
            Effect::WriteSnapshot { index, offset, chunk, .. } => minor(format!(
                "writes {} bytes of the snapshot of {index} at byte {offset}",
                chunk.data.len()
            )),
        }
    }

    fn message<C: SimulatedCore>(
        &self,
        from: NodeId,
        to: NodeId,
        says: &C::Message,
        also: &str,
    ) -> Option<String> {
        let mut message = says.clone();
        let more = C::entries_mut(&mut message).map(cut).unwrap_or_default();
        let wanted = self.verbose || C::is_notable(&message);
        wanted.then(|| format!("{from} → {to}: {}{more}{also}", C::describe(&message)))
    }
}

/// Describes changes of the node's role, term, leader and commit index.
fn change<C: Consensus>(
    id: NodeId,
    step: &ReplayedStep<'_, C>,
    previous_leader: Option<NodeId>,
) -> Vec<String> {
    let (before, now) = (step.before, step.core.checkpoint());
    let mut descriptions = Vec::new();
    if before.role != now.role || before.term != now.term {
        match now.role {
            Role::Leader => descriptions.push(format!("{id} leads term {}", now.term)),
            Role::Candidate => {
                descriptions.push(format!("{id} starts an election in term {}", now.term))
            }
            Role::PreCandidate => {
                descriptions.push(format!("{id} starts a pre-vote for term {}", now.term.next()));
            }
            Role::Follower | Role::Learner if before.role == Role::Leader => {
                descriptions.push(format!("{id} steps down"));
            }
            Role::Follower | Role::Learner => {}
        }
    }
    if let Some(leader) =
        step.core.leader().filter(|leader| *leader != id && previous_leader != Some(*leader))
    {
        descriptions.push(format!("{id} follows {leader} in term {}", now.term));
    }
    if now.role == Role::Leader && before.commit_index < now.commit_index {
        descriptions.push(format!("{id} commits up to {}", now.commit_index));
    }
    descriptions
}

/// Keeps the first few entries, and describes how many were removed.
fn cut(entries: &mut Vec<Entry>) -> String {
    let more = entries.len().saturating_sub(MAX_ENTRIES);
    entries.truncate(MAX_ENTRIES);
    if more > 0 { format!(" … and {more} more") } else { String::new() }
}

fn shortened(mut line: String) -> String {
    if let Some((end, _)) = line.char_indices().nth(MAX_LINE) {
        line.truncate(end);
        line.push('…');
    }
    line
}
