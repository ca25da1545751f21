//! Options with which a restore or a recovery keeps revisions from being issued twice.

use crate::output;

#[derive(Debug, clap::Args)]
pub struct RevisionBump {
    /// Add this to the revision; it must exceed the number of lost writes, such as 1000000000
    #[arg(long, value_name = "N", requires = "mark_compacted",
          value_parser = clap::value_parser!(u64).range(1..=1 << 50))]
    bump_revision: Option<u64>,
    /// Compact the history before the new revision, so that old watches end with an error
    #[arg(long, requires = "bump_revision")]
    mark_compacted: bool,
}

impl RevisionBump {
    pub fn amount(&self) -> u64 {
        self.bump_revision.unwrap_or(0)
    }

    pub fn warn_if_missing(&self) {
        if self.bump_revision.is_none() {
            output::warn(
                "lost revisions and fencing tokens will be issued again, and watches can miss \
                 writes; if the old cluster had clients, use --bump-revision 1000000000 \
                 --mark-compacted",
            );
        }
    }
}
