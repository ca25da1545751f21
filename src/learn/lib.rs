//! The lessons: the [`stepper`] drives the cores by hand, and the [`course`] has its scripts.
//!
//! This crate uses no operating system, so the same code runs in `kvctl learn` and, as WebAssembly,
//! in the browser.

pub mod course;
pub mod stepper;
mod wasm;

macro_rules! chapters {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("chapters/", $name))),)*] };
}

/// Name and source of each chapter, which the lessons and the console show.
pub const CHAPTERS: &[(&str, &str)] = chapters! {
    "state" "election" "replication" "progress" "safety" "commit_index" "membership" "snapshot"
    "read_index" "transfer" "timeouts" "handover" "durability" "apply" "validation" "sessions"
    "vote" "proposal" "notarization" "nullification" "finalization" "certificates" "restart"
    "requests" "reads" "catch_up" "evidence"
};
