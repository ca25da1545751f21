//! Comparison with a real etcd: the same requests must get the same answers.
//!
//! `schema/etcd/README.md` documents behaviour observed on an etcd; these tests check it again.
//! They start and stop that etcd themselves, and `make test-system` builds it.

mod auth;
mod check;
mod cluster_pair;
mod differential;
mod etcdctl;
mod txn;

use std::io::{Seek, Write};
use std::process::Command;

use crate::support::{CommandOutput, decode_output};

/// The input is a file, because etcdctl may exit without reading it.
fn run_with_input(mut command: Command, input: &str) -> CommandOutput {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(input.as_bytes()).unwrap();
    file.rewind().unwrap();
    decode_output(command.stdin(file).output().unwrap())
}
