//! Runs kvctl's commands as a user does, most of them against real clusters.

mod basics;
mod byzantine;
mod chaos;
mod check;
mod dashboards;
mod drill;
mod endpoints;
mod fork;
mod learn;
mod limits;
mod log;
mod logs;
mod metrics;
mod operations;
mod ops;
mod real_machines;
mod replay;
mod scenario;
mod scenario_lint;
mod sim;
mod top;
mod verify;
mod verify_can_fail;
mod verify_final_checks;
mod verify_workloads;
