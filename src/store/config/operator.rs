//! The *operator*: kvctl's own user in a temporary cluster of `kvctl chaos test`.
//!
//! A test may enable authentication at any time, and kvctl does not know root's password. But
//! kvctl must still watch all keys, compact the store and change the members. So it adds a user
//! with the role root to the new cluster, before anything else can use that.
//!
//! The password is random, and is removed with the cluster's directory. No other cluster has this
//! user or its file.

use std::path::PathBuf;
use std::{fs, io};

use crate::{ClusterDirectory, create_file};

/// Name of the user.
pub const OPERATOR: &str = "kvctl-chaos-test";

fn password_file(directory: &ClusterDirectory) -> PathBuf {
    directory.path().join("operator-password")
}

/// Returns `None` if the cluster has no operator.
pub fn password(directory: &ClusterDirectory) -> Option<String> {
    fs::read_to_string(password_file(directory)).ok()
}

pub fn new_password() -> String {
    format!("{:032x}", rand::random::<u128>())
}

/// Stores the password in a file that only its owner can read.
pub fn save_password(directory: &ClusterDirectory, password: &str) -> io::Result<()> {
    create_file(&password_file(directory), password.as_bytes())
}
