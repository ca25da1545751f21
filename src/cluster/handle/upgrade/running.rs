//! The program and the flags that a member runs with.
//!
//! `etcd.toml` says only what a member gets at its next start, and an operator may have edited it
//! since the last one. The command line of that start is the evidence.

use crate::{ClusterHandle, etcd_commands};
use kvraft_config::etcd::{EtcdSettings, FORCE_NEW_CLUSTER_FLAG, LAST_FIXED_FLAG};
use kvraft_types::NodeId;

/// Returns `None` if the member could not record its command line, as on a full disk.
pub fn settings_of(cluster: &ClusterHandle, node: NodeId) -> Option<EtcdSettings> {
    parse(&etcd_commands::start_of(cluster, node)?)
}

fn parse(command: &str) -> Option<EtcdSettings> {
    let words = shlex::split(command)?;
    let last_fixed = words.iter().position(|word| word == LAST_FIXED_FLAG)?;
    let flags = words[last_fixed + 1..].iter().filter(|flag| *flag != FORCE_NEW_CLUSTER_FLAG);
    Some(EtcdSettings::new(words.first()?.into(), flags.cloned().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_flags_of_the_operator_are_settings() {
        let command = "'/my etcd' --name=node1 --metrics=extensive --metrics=extensive '--a=b c' \
                       --force-new-cluster";
        let flags = vec!["--metrics=extensive".to_owned(), "--a=b c".to_owned()];
        assert_eq!(parse(command), Some(EtcdSettings::new("/my etcd".into(), flags)));
        assert_eq!(parse(""), None);
    }
}
