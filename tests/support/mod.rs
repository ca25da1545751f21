//! The fixture and the helpers that `tests/live` and `tests/scripts` share.

pub mod background;
pub mod caller;
pub mod cluster;
pub mod etcd_client;
pub mod failing_disk;
pub mod failure_logs;
pub mod first_leader;
pub mod home;
pub mod http;
pub mod library_cluster;
pub mod node_limit;
pub mod programs;
pub mod prometheus;
pub mod runbook;
pub mod steady_clients;
pub mod suggestions;
pub mod suspended_client;
pub mod terminal;
pub mod test_directory;
pub mod timings;
pub mod wait;

pub use background::Background;
pub use caller::{Caller, CommandOutput, decode_output};
pub use cluster::{Kind, TestCluster};
pub use home::Home;
pub use test_directory::{at_socket, plain_directory};
pub use wait::{block_on, wait_for, wait_until};
