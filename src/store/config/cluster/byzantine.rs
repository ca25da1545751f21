//! Checks of the settings of a cluster whose nodes may lie.

use super::{ClusterConfig, TimeoutMode};

impl ClusterConfig {
    pub(super) fn validate_byzantine(&self) -> Result<(), String> {
        if !self.consensus.capabilities().signatures {
            return Ok(());
        }
        let (nodes, least) = (self.nodes, self.consensus.min_nodes());
        if nodes < least {
            return Err(format!(
                "`nodes` is {nodes}: a Byzantine-fault-tolerant cluster needs at least {least}, \
                 because fewer tolerate no liar"
            ));
        }
        if self.timings.lease_clock_error_millis.is_some() {
            return Err("`lease_clock_error_millis` needs a leader, which only Raft has".into());
        }
        if self.timeouts == TimeoutMode::Fixed {
            return Err("`timeouts` does not apply to bft, whose timeouts always adapt".into());
        }
        match self.node.iter().find(|(_, own)| own.snapshot_log_bytes.is_some()) {
            Some((node, _)) => Err(format!(
                "[node.{node}]: all nodes of a Byzantine-fault-tolerant cluster need the same \
                 `snapshot_log_bytes`, so that they can confirm each other's snapshots"
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Override, parse_toml};
    use kvraft_core_api::Algorithm;

    fn config(nodes: u32) -> ClusterConfig {
        ClusterConfig { consensus: Algorithm::Bft, ..ClusterConfig::new(Default::default(), nodes) }
    }

    #[test]
    fn the_file_names_the_algorithm() {
        let (config, path) = (config(4), "cluster.toml".as_ref());
        assert_eq!(parse_toml::<ClusterConfig>(path, &config.to_commented_toml()).unwrap(), config);
    }

    #[test]
    fn settings_that_a_liar_would_defeat_are_refused() {
        assert_eq!(config(4).validate(), Ok(()));
        assert!(config(3).validate().unwrap_err().contains("tolerate no liar"));
        let (mut leased, mut uneven) = (config(4), config(4));
        leased.timings.lease_clock_error_millis = Some(10);
        assert!(leased.validate().unwrap_err().contains("needs a leader"));
        let own = Override { snapshot_log_bytes: Some(1 << 20), ..Override::default() };
        uneven.node.insert("2".into(), own);
        assert!(uneven.validate().unwrap_err().starts_with("[node.2]"));
    }
}
