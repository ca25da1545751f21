//! Table of all limits of a node.
//!
//! The code at a limit hardly ever runs with the defaults. So each limit also has a tiny value, and
//! tests [draw](Limits::draw) from the range between the two.

use std::fmt;
use std::str::FromStr;

use crate::Random;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// Highest value of [`Limits::max_request_bytes`]. etcd recommends no more.
pub const LARGEST_REQUEST_BYTES: usize = 10 * MIB;

struct Row {
    name: &'static str,
    tiny: usize,
    default: usize,
    field: fn(&mut Limits) -> &mut usize,
}

macro_rules! limits {
    ($($(#[$doc:meta])* $name:ident: $tiny:expr, $default:expr;)*) => {
        /// Limits of one node. As text, they are `name=number,…` for those that differ from their
        /// defaults.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct Limits {
            $($(#[$doc])* pub $name: usize,)*
        }

        impl Limits {
            pub const DEFAULT: Limits = Limits { $($name: $default,)* };
        }

        const ROWS: &[Row] = &[$(Row {
            name: stringify!($name),
            tiny: $tiny,
            default: $default,
            field: |limits| &mut limits.$name,
        },)*];
    };
}

// Each row has the tiny value, and then the default.
limits! {
    /// Largest budget of memory for clients. More would only make queues longer.
    memory_bytes: 16 * MIB, 1024 * MIB;
    /// Memory of a call: its task, its state in the libraries, and very small messages.
    call_bytes: 12 * KIB, 12 * KIB;
    /// Size up to which a message never waits for memory.
    small_bytes: 64 * KIB, 64 * KIB;
    /// Open calls of etcd's API. Modest clients may [exceed](crate::limits::ledger) it by a little.
    calls: 256, 20_000;
    /// Requests in the replica, from its own clients and from other nodes.
    requests: 256, 32_768;
    watches: 256, 100_000;
    /// Size of the events from which the queue of a stream takes no further revision.
    watch_queue_bytes: 16 * KIB, 2 * MIB;
    /// Batches of events in the queue of a stream. Each of its watches adds a thirty-second.
    watch_queue_batches: 1, 128;
    /// Batches that one step delivers to watches.
    watch_step: 8, 2048;
    /// Changes that one step reads from the history for a watch.
    history_step: 2, 1024;
    /// Size of the entries that one turn applies.
    apply_bytes: KIB, 128 * KIB;
    /// Events that one turn handles.
    turn_events: 16, 1024;
    /// Deleted keys whose bookkeeping follows a turn. The default takes a millisecond or two.
    turn_deletions: 64, 2048;
    /// Size of the messages that wait for one peer.
    peer_queue_bytes: 8 * MIB, 16 * MIB;
    /// Size of the results that a follower expects from its leader at one time.
    forwarded_result_bytes: 64 * KIB, 4 * MIB;
    /// Responses that a leader keeps for followers that have not received them, and their size.
    saved_responses: 1, 4096;
    saved_response_bytes: KIB, 8 * MIB;
    /// Size of a file of the log, and of the log between two snapshots.
    segment_bytes: 256 * KIB, 64 * MIB;
    snapshot_log_bytes: 64 * KIB, 64 * MIB;
    /// Size of the old revisions, if a number of them is kept.
    history_bytes: MIB, 256 * MIB;
    /// Size of the entries in one message to a peer, and of one part of a snapshot.
    message_bytes: 16 * KIB, MIB;
    snapshot_chunk_bytes: 16 * KIB, 256 * KIB;
    /// Size of the applied entries that stay in memory for followers.
    cache_bytes: 4 * KIB, 4 * MIB;
    /// etcd's limits on one request. Clients depend on them, so tests do not lower them.
    max_txn_ops: 128, 128;
    max_request_bytes: 1536 * KIB, 1536 * KIB;
}

impl Limits {
    /// Draws each limit. A third of them are tiny, and a third keep their defaults.
    pub fn draw(random: &mut Random) -> Limits {
        let mut limits = Limits::DEFAULT;
        for Row { tiny, default, field, .. } in ROWS {
            let doublings = u64::from((default / tiny).ilog2());
            let between = tiny << random.below(doublings + 1);
            *field(&mut limits) = [*tiny, between, *default][random.below(3) as usize];
        }
        limits
    }

    /// Draws each limit three times, and takes the lowest. A short run reaches only low limits.
    pub fn draw_low(random: &mut Random) -> Limits {
        let mut lowest = Limits::DEFAULT;
        for mut drawn in [(); 3].map(|()| Limits::draw(random)) {
            for Row { field, .. } in ROWS {
                *field(&mut lowest) = (*field(&mut lowest)).min(*field(&mut drawn));
            }
        }
        lowest
    }

    /// Divides all sizes, for a simulation whose values are that much smaller than real ones.
    pub fn scaled_down(mut self, divisor: usize) -> Limits {
        for row in ROWS.iter().filter(|row| row.name.ends_with("_bytes")) {
            *(row.field)(&mut self) /= divisor;
        }
        self
    }
}

impl fmt::Display for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values = ROWS.iter().map(|row| (row, *(row.field)(&mut self.clone())));
        let changed = values.filter(|(row, value)| *value != row.default);
        let texts = Vec::from_iter(changed.map(|(row, value)| format!("{}={value}", row.name)));
        f.write_str(&texts.join(","))
    }
}

impl FromStr for Limits {
    type Err = String;

    fn from_str(text: &str) -> Result<Limits, String> {
        let mut limits = Limits::DEFAULT;
        for pair in text.split_terminator(',') {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let Some(Row { tiny, default, field, .. }) = ROWS.iter().find(|row| row.name == name)
            else {
                let names = Vec::from_iter(ROWS.iter().map(|row| row.name)).join(", ");
                return Err(format!("there is no limit `{name}`; these exist: {names}"));
            };
            let value = value.parse().ok().filter(|value| (tiny..=default).contains(&value));
            *field(&mut limits) =
                value.ok_or_else(|| format!("`{name}` needs a number from {tiny} to {default}"))?;
        }
        Ok(limits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn draws_reach_both_ends_of_each_range_and_survive_as_text() {
        let drawn = Vec::from_iter((0..50).map(|seed| Limits::draw(&mut Random::from_seed(seed))));
        for row in ROWS {
            let values = || drawn.iter().map(|limits| *(row.field)(&mut limits.clone()));
            assert_eq!((values().min(), values().max()), (Some(row.tiny), Some(row.default)));
        }
        for limits in drawn.into_iter().chain([Limits::DEFAULT]) {
            assert_eq!(limits.to_string().parse(), Ok(limits));
        }
    }

    #[test]
    fn a_wrong_name_or_value_is_explained() {
        let error = |text: &str| text.parse::<Limits>().unwrap_err();
        assert!(error("call=300").contains("these exist: memory_bytes, "));
        for text in ["calls", "calls=1", "calls=many", "calls=20001"] {
            assert_eq!(error(text), "`calls` needs a number from 256 to 20000");
        }
    }
}
