//! Internal changes of a replica, recorded for a checker.
//!
//! A node exposes its messages, responses and metrics. Raft's properties concern internal state:
//! which entries are in the log, which are durable, and which were applied. A checker that copied
//! all of this after every step would spend its time on data that did not change. So an observed
//! replica records each change as it happens, and the checker collects the changes. Nodes do not
//! observe their replicas, which then record nothing.

use kvraft_core_api::{Consensus, Payload, Persist};
use kvraft_kv::Outcome;
use kvraft_types::{LogIndex, Term, WriteId};

/// One change, in the order in which they happened.
#[derive(Clone, Debug)]
pub enum Observation<C: Consensus> {
    /// The core requested this write; it is not durable yet.
    Asked(Persist<C::HardState>),
    /// The write with this number and all writes before it are durable.
    Durable(WriteId),
    /// The core requested entries that it does not hold in memory.
    ReadLog { from: LogIndex },
    /// A snapshot taken by this replica is durable.
    SnapshotSaved { index: LogIndex },
    /// The log may delete all entries up to this index.
    Compacted { to: LogIndex },
    /// A received snapshot has replaced the state machine.
    Installed { index: LogIndex },
    /// The entry was applied. `outcome` is the state machine's result, if the entry was a command.
    Applied { index: LogIndex, term: Term, payload: Payload, outcome: Option<Outcome> },
}
