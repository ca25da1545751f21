//! Advice, followed as it is printed: each command runs once, and a real put checks the result.

mod full_store;
mod local_findings;
mod options;
pub mod own_etcd;
mod standalone_hosts;
mod store_findings;
mod suggestions;
mod unseen_members;
mod user;
