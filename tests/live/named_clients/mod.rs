//! Named clients, their faults, and `kvctl chaos test`.

mod calls;
mod chaos_test;
mod connections;
mod differential;
mod gate;
mod kubernetes;
mod life_cycle;
mod users;
mod watches;

use std::time::Duration;

use serde_json::Value;

use crate::support::etcd_client::{self, Client};
use crate::support::wait::wait_until;
use crate::support::{CommandOutput, Home, decode_output};

/// Time after which a call that must not be answered is given up.
const SILENCE: Duration = Duration::from_millis(200);

/// A cluster with the client `app`.
struct Fixture {
    home: Home,
    endpoints: Vec<String>,
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

impl Fixture {
    fn new(nodes: u32) -> Fixture {
        Fixture::of(etcd_client::cluster(nodes).0)
    }

    fn of(home: Home) -> Fixture {
        let lines = home.ok("env --client app -o name");
        Fixture { home, endpoints: lines.lines().map(str::to_owned).collect() }
    }

    /// Runs `test` with a connection of `app` to the first node.
    fn run(&self, test: impl AsyncFnOnce(&Fixture, Client)) {
        let run = async { test(self, Client::connect(&self.endpoints[0]).await).await };
        etcd_client::runtime().block_on(run);
    }

    fn ok(&self, line: &str) -> String {
        self.home.ok(line).trim_end().to_owned()
    }

    #[track_caller]
    fn fails(&self, code: i32, line: &str, text: &str) {
        let message = self.home.fails(code, &words(line));
        assert!(message.contains(text), "{line}: {message}");
    }

    /// Runs kvctl in the environment of `app`.
    fn as_app(&self, line: &str) -> CommandOutput {
        let mut command = self.home.command(line);
        for it in self.home.json("env --client app")["variables"].as_array().unwrap() {
            command.env(it["name"].as_str().unwrap(), it["value"].as_str().unwrap());
        }
        decode_output(command.output().unwrap())
    }

    fn last_fault(&self) -> Value {
        let status = self.home.json("chaos status");
        status["client_faults"].as_array().unwrap().last().unwrap().clone()
    }

    /// Drives a call until the last fault has fired, and fails if it is answered meanwhile.
    async fn unanswered<T: std::fmt::Debug>(&self, call: impl Future<Output = T>) {
        let mut call = std::pin::pin!(call);
        crate::support::wait::eventually("the fault does not fire", async || {
            let has_fired = self.last_fault()["fired"] != 0;
            tokio::time::timeout(SILENCE, &mut call).await.unwrap_err();
            has_fired.then_some(())
        })
        .await;
    }

    fn wait_for_value(&self, key: &str, value: &str) {
        wait_until("the write does not commit", || {
            self.home.run(&["get", key]).out.trim() == value
        });
    }
}
