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
mod coverage;
mod diagnosis;
mod during_verify;
mod features;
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

/// Number of those steps that a sample runs.
const SAMPLED_STEPS: usize = 6;

#[derive(Clone, Copy)]
struct Sweep {
    name: &'static str,
    kind: Kind,
    transport: Transport,
    /// A sample runs only the first. [`coverage`] says what they must draw together.
    seeds: &'static [u64],
}

const UNIX: Sweep = Sweep {
    name: "unix",
    kind: Kind::Local,
    transport: Transport::Unix,
    seeds: &[17, 47, 151, 154],
};
const TCP: Sweep =
    Sweep { name: "tcp", kind: Kind::Local, transport: Transport::Tcp, seeds: &[74, 65, 141, 102] };
const TLS: Sweep =
    Sweep { name: "tls", kind: Kind::Tls, transport: Transport::Tcp, seeds: &[67, 34, 54] };
const BYZANTINE: Sweep = Sweep {
    name: "byzantine",
    kind: Kind::Byzantine,
    transport: Transport::Unix,
    seeds: &[133, 24, 73, 1],
};
const ETCD: Sweep =
    Sweep { name: "etcd", kind: Kind::Etcd, transport: Transport::Tcp, seeds: &[45, 37, 56, 1] };

#[test]
fn unix() {
    operate(UNIX);
}

#[test]
#[ignore = "needs curl"]
fn tcp() {
    operate(TCP);
}

#[test]
#[ignore = "needs curl"]
fn tls() {
    operate(TLS);
}

#[test]
#[ignore = "needs curl"]
fn byzantine() {
    operate(BYZANTINE);
}

#[test]
#[ignore = "needs etcd 3.5"]
fn etcd() {
    operate(ETCD);
}

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number, not `{text}`")))
}

/// Returns the fixed seeds, or those from `OPERATOR_SEED` on until `OPERATOR_MINUTES` have passed.
fn seeds(sweep: Sweep) -> Box<dyn Iterator<Item = u64>> {
    let Some(first) = number("OPERATOR_SEED") else {
        return Box::new(kvraft_sweep::size(&sweep.seeds[..1], sweep.seeds).iter().copied());
    };
    let end = Instant::now() + Duration::from_mins(number("OPERATOR_MINUTES").unwrap_or(0));
    Box::new((first..).take_while(move |seed| *seed == first || Instant::now() < end))
}

fn operate(sweep: Sweep) {
    node_limit::reserve(6);
    let shrinking = Duration::from_mins(number("OPERATOR_SHRINK_MINUTES").unwrap_or(3));
    let Sweep { name, kind, transport, .. } = sweep;
    let step_count = match number("OPERATOR_SEED") {
        Some(_) => STEPS,
        None => kvraft_sweep::size(SAMPLED_STEPS, STEPS),
    };
    let mut failed = Vec::new();
    for seed in seeds(sweep) {
        let start = Instant::now();
        let (setup, steps) = generate::generate(kind, transport, seed, step_count);
        let findings = run::run(setup, &steps, run::CHECK_TIMEOUT);
        eprintln!("{name}, seed {seed}: {} findings in {:.0?}", findings.len(), start.elapsed());
        for finding in findings {
            let finding = run::shrink(setup, finding, shrinking);
            let name = format!("operator-{name}-{seed}-{:?}.sh", finding.check);
            let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
            fs::write(&path, run::script(setup, &finding)).unwrap();
            let commands = Vec::from_iter(finding.steps.iter().map(|it| it.command(&setup)));
            let commands = commands.join("\n    ");
            eprintln!("{}:\n    {commands}\n{}", path.display(), finding.problem);
            failed.push(seed);
        }
    }
    failed.dedup();
    assert!(failed.is_empty(), "seeds {failed:?} failed; repeat one with `make operator SEED=…`");
}
