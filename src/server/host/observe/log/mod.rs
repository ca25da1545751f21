//! Logs of the programs.
//!
//! To find the cause of an event, operators compare the logs of several nodes. So each line names
//! its node and the position in the cluster's history: term and commit index.
//!
//! - Code logs events with `tracing`. [`LineFormatter`] adds the fields of the [`LogContext`]
//!   (node, term, commit index), except those that the event already has.
//! - The format is text for people or JSON, one object per line, with the same fields.
//! - A log must not flood the disk, even if a client can trigger a message millions of times. So
//!   each log statement of a node may write [`BURST`] lines at once and one more every [`REFILL`].
//!   Further lines are dropped and counted; the next line of the statement reports the count as
//!   `held_back`. If there is no next line, the count is never reported.
//! - Debug and trace lines are not limited, because an operator who enables them wants all of them.
//!   Neither are the supervisor's lines, because each belongs to a requested action.

mod formatter;
mod json_to_text;
mod rate_limit;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tracing::Subscriber;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;

use kvraft_config::LogFormat;
use kvraft_types::{LogIndex, NodeId, Term};

pub use formatter::LineFormatter;
pub use json_to_text::{format_fields, to_text};
pub use rate_limit::{BURST, REFILL};

/// Position of a node in its cluster's history, for its log lines. Clones share the same values.
#[derive(Clone, Debug, Default)]
pub struct LogContext {
    /// Id of the node; zero while it has none. `None` in other programs.
    node: Option<Arc<AtomicU64>>,
    /// Term and commit index. Zero if unknown.
    at: Arc<(AtomicU64, AtomicU64)>,
}

impl LogContext {
    /// Returns the log context of a program that is not a node.
    pub fn nowhere() -> LogContext {
        LogContext::default()
    }

    /// Returns the log context of `node`, with term and commit index unknown.
    pub fn of(node: NodeId) -> LogContext {
        LogContext { node: Some(Arc::new(node.0.into())), at: Arc::default() }
    }

    /// Changes the node's id, and forgets term and commit index.
    pub fn set_node(&self, node: NodeId) {
        self.node.iter().for_each(|own| own.store(node.0, Ordering::Relaxed));
        self.set(Term(0), LogIndex(0));
    }

    /// Updates term and commit index.
    pub fn set(&self, term: Term, commit_index: LogIndex) {
        // A line may combine a term with the commit index of another. That is not worth a lock.
        self.at.0.store(term.0, Ordering::Relaxed);
        self.at.1.store(commit_index.0, Ordering::Relaxed);
    }

    fn has_node(&self) -> bool {
        self.node.is_some()
    }

    /// Returns the names and values of the fields to add to a line.
    fn fields(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let (term, index) = (self.at.0.load(Ordering::Relaxed), self.at.1.load(Ordering::Relaxed));
        let known = |number: u64| Some(number).filter(|number| *number > 0);
        let fields = [
            ("node", self.node.as_ref().and_then(|node| known(node.load(Ordering::Relaxed)))),
            ("term", known(term)),
            ("commit", known(index)),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }
}

/// Parses a filter such as `info,kvraft::node::sender=debug`. A line's target is the path of its
/// module, so `kvraft::node` stands for the crate `kvraft_node`.
pub fn filter(directives: &str) -> Result<EnvFilter, ParseError> {
    EnvFilter::try_new(directives.replace("kvraft::", "kvraft_"))
}

/// Returns a subscriber that writes each event that passes `filter` to `writer` as one line.
/// `colours` enables ANSI colours in the text format.
pub fn subscriber<W>(
    format: LogFormat,
    filter: EnvFilter,
    context: LogContext,
    writer: W,
    colours: bool,
) -> impl Subscriber + Send + Sync
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(colours && format == LogFormat::Text)
        .event_format(LineFormatter::new(format, context))
        .with_writer(writer);
    tracing_subscriber::registry().with(filter).with(lines)
}

#[cfg(test)]
mod tests;
