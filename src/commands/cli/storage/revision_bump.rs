//! Options for the revision at which a restored or recovered cluster continues.

use std::time::Duration;

use crate::output;
use kvraft_control::call_record::unix_micros;
use kvraft_replica::hosts::revision_jump::RevisionJump;

#[derive(Debug, clap::Args)]
pub struct RevisionBump {
    /// Keep the revision and the whole history; lost revisions and fencing tokens are issued again
    #[arg(long, conflicts_with_all = ["bump_revision", "mark_compacted"])]
    keep_revisions: bool,
    /// Add this to the revision [default: raise it to the Unix time in microseconds]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1 << 50))]
    bump_revision: Option<u64>,
    /// Compact the history before the new revision; accepted as in etcdutl, and the default
    #[arg(long)]
    mark_compacted: bool,
}

impl RevisionBump {
    pub fn jump(&self) -> RevisionJump {
        match self.bump_revision {
            Some(amount) => RevisionJump::By(amount),
            None if self.keep_revisions => RevisionJump::None,
            None => RevisionJump::ToTime(Duration::from_micros(unix_micros())),
        }
    }

    /// Explains the default, whose large revisions would surprise.
    pub fn explain(&self) {
        if let RevisionJump::ToTime(_) = self.jump() {
            output::note(
                "the revision jumps ahead, so that no fencing token repeats, and old watches fail; \
                 --keep-revisions keeps it and the history",
            );
        }
    }
}
