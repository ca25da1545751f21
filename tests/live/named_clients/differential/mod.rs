//! The relay against the node behind it. A client must see the same on either way, and an injected
//! error must be the one that a real etcd gives in the real situation.

mod client;
mod errors;
mod responses;
mod stop;
mod tokens;

use super::{Fixture, words};
use crate::support::Home;

impl Fixture {
    /// Starts the etcd that the environment's `variable` names.
    fn etcd(variable: &str, options: &str) -> Fixture {
        let binary = std::env::var(variable).or(std::env::var("ETCD")).unwrap_or("etcd".into());
        let home = Home::new();
        home.ok(&format!("cluster up --engine etcd --binary {binary} {options}"));
        Fixture::of(home)
    }

    /// Returns the nodes' own addresses.
    fn direct(&self) -> Vec<String> {
        self.ok("env -o name").lines().map(str::to_owned).collect()
    }
}
