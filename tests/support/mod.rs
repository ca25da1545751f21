//! Helpers that the suites in `tests/live` share.

pub mod etcd_client;
pub mod failing_disk;
pub mod failure_logs;
pub mod first_leader;
pub mod kvctl_home;
pub mod library_cluster;
pub mod node_limit;
pub mod prometheus_api;
pub mod runbook;
pub mod standalone_node;
pub mod suggestions;
pub mod terminal;
pub mod test_directory;
pub mod timings;
pub mod wait;
