//! Regions as names of nodes on the command line.

use std::collections::BTreeSet;

use kvraft_config::{ClusterConfig, Home, Region};

/// Returns the regions of all clusters on this machine. Arguments are parsed before their cluster
/// is known, so that cluster may still refuse one of them.
pub fn of_all_clusters() -> BTreeSet<Region> {
    let clusters = Home::from_environment().and_then(|home| home.list()).unwrap_or_default();
    let configs = clusters.iter().map(|(_, cluster)| ClusterConfig::read(&cluster.cluster_toml()));
    let regions = Vec::from_iter(configs.flatten().filter_map(|config| config.regions));
    regions.iter().flat_map(|regions| regions.names()).collect()
}
