//! A random operator: runs kvctl commands and causes accidents in any order, while a client writes.
//!
//! The simulator tests the replica. This tests the code around it, on real processes. A [`model`]
//! predicts the result of each [`step`], and the [`checks`] compare it with `/proc`, with the
//! traffic between the nodes, with real requests and with what kvctl reports.
//!
//! A seed fixes the steps but not their timing, so a failure may need several runs to recur.
//! `ops/make/test/operator.sh` explains the variables that select other seeds and programs.

mod checks;
mod client;
mod generate;
mod model;
mod network;
mod processes;
mod run;
mod step;
mod system;

use std::path::Path;
use std::time::{Duration, Instant};
use std::{env, fs};

use crate::support::{Kind, node_limit};
use step::Transport;

const STEPS: usize = 24;

#[test]
fn unix() {
    operate(Kind::Local, Transport::Unix, 18);
}

#[test]
#[ignore = "slow"]
fn tcp() {
    operate(Kind::Local, Transport::Tcp, 10);
}

#[test]
#[ignore = "slow"]
fn byzantine() {
    operate(Kind::Byzantine, Transport::Unix, 6);
}

#[test]
#[ignore = "needs etcd"]
fn etcd() {
    operate(Kind::Etcd, Transport::Tcp, 9);
}

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number, not `{text}`")))
}

/// Runs one seed, and those after it until `OPERATOR_MINUTES` have passed.
fn operate(kind: Kind, transport: Transport, fixed_seed: u64) {
    node_limit::reserve(6);
    let duration = Duration::from_mins(number("OPERATOR_MINUTES").unwrap_or(0));
    let shrinking = Duration::from_mins(number("OPERATOR_SHRINK_MINUTES").unwrap_or(3));
    let start = Instant::now();
    let mut failed = Vec::new();
    for seed in number("OPERATOR_SEED").unwrap_or(fixed_seed).. {
        let (setup, steps) = generate::generate(kind, transport, seed, STEPS);
        let findings = run::run(setup, &steps, run::CHECK_TIMEOUT);
        eprintln!("{kind:?} over {transport:?}, seed {seed}: {} findings", findings.len());
        for finding in findings {
            let finding = run::shrink(setup, finding, shrinking);
            let name = format!("operator-{kind:?}-{transport:?}-{seed}-{:?}.sh", finding.check);
            let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
            fs::write(&path, run::script(setup, &finding)).unwrap();
            let commands = Vec::from_iter(finding.steps.iter().map(|it| it.command(&setup)));
            let commands = commands.join("\n    ");
            eprintln!("{}:\n    {commands}\n{}", path.display(), finding.problem);
            failed.push(seed);
        }
        if start.elapsed() >= duration {
            break;
        }
    }
    failed.dedup();
    assert!(failed.is_empty(), "seeds {failed:?} failed; repeat one with `make operator SEED=…`");
}
