//! Advice, followed as it is printed: each command runs once, and a real put checks the result.

mod clusters;
mod following;
mod full_store;
mod local_findings;
mod store_findings;
mod suggestions;
mod unseen_members;
mod without_quorum;
