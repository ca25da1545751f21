//! Tests of the programs as real processes. They share one binary, because each binary compiles
//! and links much of the same code again.
//!
//! A test that needs another program, such as etcd or a browser, is marked `#[ignore = "needs …"]`,
//! and a slow one `#[ignore = "slow"]`. `make test-system` and CI's shares run those.

#[path = "../support/mod.rs"]
mod support;

mod advice;
mod alerts;
mod chaos;
mod cluster;
mod commands;
mod console;
mod dashboards;
mod etcd;
mod etcd_api;
mod etcd_gateway;
mod etcd_members;
mod health;
mod kvctl_etcd;
mod named_clients;
mod node;
mod operator;
mod overload;
mod released;
mod tls;
mod users;
