//! Options, connections and dialogues that commands of several groups share.

pub mod browser;
pub mod confirmation;
pub mod connection;
pub mod etcd_connection;
pub mod follower;
pub mod health;
pub mod interrupt;
pub mod job;
pub mod listing;
pub mod login_options;
pub mod member_by_member;
pub mod node_or_directory;
pub mod operator;
pub mod output_files;
pub mod pages;
pub mod programs;
pub mod remote;
pub mod sparkline;
pub mod subprocess;
pub mod supervisor_call;
pub mod temporary_cluster;
pub mod tls_options;
pub mod trace_context;
pub mod units;
pub mod variables;
