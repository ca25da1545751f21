//! Helpers that the suites in `tests/live` share.

pub mod etcd_client;
pub mod kvctl_home;
pub mod prometheus_api;
pub mod standalone_node;
pub mod terminal;
pub mod test_directory;
