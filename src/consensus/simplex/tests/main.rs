//! Tests of the Simplex core: scripts that explain it, random runs with liars, invalid messages,
//! the cost of catching up, and an exhaustive exploration of its rules.
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p kvraft-simplex` updates the expected output of the scripts.
//! Review the changes like code.

mod bad_input;
mod catch_up;
mod disk;
mod group;
mod lost_votes;
mod node;
mod plan;
mod properties;
mod random_runs;
mod script;
mod slow_links;
mod specification;
mod world;
