//! The option `--accept`, for known bugs of etcd.

use clap::builder::PossibleValuesParser;

use kvraft_trial::known_bugs::{AcceptedBugs, RECOGNISED};

const ALL: &str = "all";

#[derive(Clone, Debug, clap::Args)]
pub struct AcceptArgs {
    /// Known bugs of etcd that are reported, but do not count as violations; only a version that
    /// has a bug is excused (docs/etcd-versions.md)
    #[arg(long, value_delimiter = ',', value_name = "BUG,…", value_parser = names())]
    accept: Vec<String>,
}

fn names() -> PossibleValuesParser {
    PossibleValuesParser::new(RECOGNISED.iter().map(|bug| bug.name).chain([ALL]))
}

impl AcceptArgs {
    pub fn bugs(&self) -> AcceptedBugs {
        let is_named = |name: &&str| self.accept.iter().any(|it| it == name || it == ALL);
        RECOGNISED.iter().map(|bug| bug.name).filter(is_named).collect()
    }
}
