//! Comparison of the health, the pages and the remedy with what a [client](super::witness) gets.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::witness::{Served, Witness, try_all};
use super::{endpoints_option, status};
use crate::support::prometheus::Prometheus;
use crate::support::steady_clients::Clients;
use crate::support::wait::wait_at_most;
use crate::support::{Kind, TestCluster, block_on, runbook, wait_for, wait_until};

/// Time within which the manual promises that the health follows the truth.
const LIMIT: Duration = Duration::from_secs(10);

/// Time in which a page with short windows fires, if it fires at all.
const PAGE_DELAY: Duration = Duration::from_secs(15);

const NOT_READY: &str = "KvraftNotReady";
const AT_RISK: &str = "KvraftQuorumAtRisk";
const ERRORS: &str = "KvraftRequestErrors";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    Idle,
    Busy,
}

/// Reason why a case cannot meet one of the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allowance {
    /// The fault does nothing until somebody writes.
    NeedsAWrite,
    /// A node comes and goes between two scrapes, so the quorum is at risk only part of the time.
    Flaps,
    /// The trouble ends by itself, perhaps between the status of the idle cluster and the client.
    Passes,
}

pub struct Rig {
    prometheus: Option<Prometheus>,
    _clients: Option<Clients>,
    pub cluster: TestCluster,
    load: Load,
    endpoints: Vec<String>,
}

fn agrees(status: &Value, served: Served) -> bool {
    match status["health"].as_str().unwrap() {
        "ready" => served == Served::All,
        "degraded" => served != Served::None,
        _ => served == Served::None,
    }
}

/// Agreement that lasts.
struct Settled {
    status: Value,
    served: Served,
    /// Time for which the health was wrong.
    delay: Duration,
}

impl Rig {
    pub fn new(cluster: TestCluster, load: Load) -> Rig {
        let endpoints = cluster.endpoints();
        let _clients = (load == Load::Busy).then(|| Clients::start(cluster.kind, &endpoints));
        Rig { prometheus: None, _clients, cluster, load, endpoints }
    }

    pub fn monitored(cluster: TestCluster, load: Load) -> Rig {
        Rig { prometheus: Some(Prometheus::attach(&cluster)), ..Rig::new(cluster, load) }
    }

    pub fn report(&self, case: &str, result: &str) {
        println!("| {case} | {} | {:?} | {result} |", self.cluster.kind.name(), self.load);
    }

    /// Checks the trouble that has just begun, and then its repair. `by_hand` is the part of the
    /// remedy that is no command.
    pub fn compare(&self, case: &str, allowance: Option<Allowance>, by_hand: impl FnOnce()) {
        let began = Instant::now();
        let flaps = allowance == Some(Allowance::Flaps);
        let idle_status = (self.load == Load::Idle).then(|| {
            wait_until("the time stands still", || began.elapsed() > LIMIT);
            self.sample_status(case, flaps)
        });
        // A full leader fails the first writes, and only then hands over.
        let began = if allowance == Some(Allowance::NeedsAWrite) { Instant::now() } else { began };
        // False alarms take time to appear too. A sample only looks for agreement.
        let until = if self.prometheus.is_some() { began + LIMIT } else { began };
        let witness = Witness::start(&self.endpoints);
        let Settled { status, served, delay } = self.settle(case, &witness, until, flaps);
        let mut notes = String::new();
        if let Some(idle) = idle_status.filter(|idle| !agrees(idle, served)) {
            notes += match allowance {
                Some(Allowance::NeedsAWrite) => "; only after a write",
                Some(Allowance::Passes) => "; has passed",
                _ => panic!("{case}: clients get {served:?}, but while idle: {idle:#}"),
            };
        }
        if flaps {
            notes += "; flaps";
        } else {
            self.compare_at_endpoints(case, &witness);
        }
        let pages = self
            .prometheus
            .as_ref()
            .map(|prometheus| self.compare_pages(case, prometheus, &status, served, flaps));
        drop(witness);
        by_hand();
        let recovery = self.repair(case);
        let health = status["health"].as_str().unwrap();
        let pages = Vec::from_iter(pages.into_iter().flatten()).join(" ").replace("Kvraft", "");
        let times = format!("{:.1} s, {:.1} s", delay.as_secs_f32(), recovery.as_secs_f32());
        self.report(case, &format!("{served:?} | {health} | {times}{notes} | {pages}"));
    }

    /// A node that flaps is healthy for a moment before each kill, so its status is that of its
    /// next outage.
    fn sample_status(&self, case: &str, flaps: bool) -> Value {
        let look = || {
            let status = self.cluster.status();
            if flaps && status["health"] == "ready" { Err(status) } else { Ok(status) }
        };
        wait_at_most(LIMIT, look).unwrap_or_else(|status| panic!("{case}: no outage: {status:#}"))
    }

    /// Waits until the client has had the same result twice, the health agrees with it, and `until`
    /// has passed. Fails if the health disagrees for too long.
    fn settle(&self, case: &str, witness: &Witness, until: Instant, flaps: bool) -> Settled {
        let mut last_wrong = None;
        wait_for(|| {
            let asked = Instant::now();
            let status = self.sample_status(case, flaps);
            let truth = witness.truth().ok_or(format!("{case}: the client has no result"))?;
            let served = truth.served;
            if !agrees(&status, served) {
                // A result that the next round overturns proves nothing.
                let is_current = truth.rounds > 1;
                last_wrong = Some((asked, truth.since));
                let is_late = is_current && asked > truth.since + LIMIT;
                assert!(!is_late, "{case}: clients get {truth:?}, but: {status:#}");
            }
            let of_this_truth = last_wrong.filter(|(_, since)| *since == truth.since);
            let delay = of_this_truth.map_or(Duration::ZERO, |(wrong, since)| wrong - since);
            match agrees(&status, served) && truth.rounds > 1 && asked > until {
                true => Ok(Settled { status, served, delay }),
                false => Err(format!("{case}: clients get {truth:?}, and: {status:#}")),
            }
        })
    }

    /// Checks the status that kvctl forms without the supervisor, if it can reach a node.
    fn compare_at_endpoints(&self, case: &str, witness: &Witness) {
        if self.cluster.kind == Kind::Byzantine {
            return;
        }
        let options = endpoints_option(&self.cluster);
        wait_for(|| {
            let asked = self.cluster.run(&format!("cluster status -o json {options}"));
            let served = witness.truth().unwrap().served;
            match serde_json::from_str::<Value>(&asked.out) {
                Ok(status) if agrees(&status, served) => Ok(()),
                Err(_) if served == Served::None => Ok(()),
                _ => Err(format!("{case}: clients get {served:?}, but: {}", asked.out)),
            }
        });
    }

    fn compare_pages(
        &self,
        case: &str,
        prometheus: &Prometheus,
        status: &Value,
        served: Served,
        flaps: bool,
    ) -> BTreeSet<String> {
        let wait_for_pages = |is_right: &dyn Fn(&BTreeSet<String>) -> bool| {
            let look = || {
                let pages = prometheus.pages();
                if is_right(&pages) { Ok(pages) } else { Err(pages) }
            };
            wait_at_most(PAGE_DELAY, look)
        };
        let fail = |pages| panic!("{case}: clients get {served:?}, and {pages:?} page: {status:#}");
        if served == Served::None {
            return wait_for_pages(&|pages| pages.contains(NOT_READY)).unwrap_or_else(fail);
        }
        // The client's own failures at a node may page, depending on their share.
        let is_right = |pages: &BTreeSet<String>| {
            pages.iter().all(|page| {
                page == AT_RISK || (page == ERRORS && (served == Served::Some || flaps))
            })
        };
        if status["health"] == "ready" && !flaps {
            return wait_for_pages(&BTreeSet::is_empty).unwrap_or_else(fail);
        }
        let (Ok(pages) | Err(pages)) =
            wait_for_pages(&|pages| pages.contains(AT_RISK) && is_right(pages));
        if !is_right(&pages) || (!flaps && pages.contains(AT_RISK) != self.is_at_risk()) {
            return fail(pages);
        }
        pages
    }

    /// Returns true if the pause of one more node stops all clients.
    fn is_at_risk(&self) -> bool {
        let status = self.cluster.status();
        let problems = status["problems"].as_array().unwrap();
        let has_problem = |node: &u64| {
            let mut named =
                problems.iter().flat_map(|problem| problem["nodes"].as_array().unwrap());
            named.any(|named| named == node)
        };
        let mut others = Vec::from_iter(1..=self.endpoints.len() as u64);
        others.retain(|node| !has_problem(node));
        others.sort_by_key(|node| status["leader"] == *node);
        others.into_iter().any(|victim| {
            let paused = self.cluster.run(&format!("chaos pause {victim} -o json"));
            // A slowed node may have no problem, but it takes no second fault of its process.
            if paused.code != 0 && (paused.out.clone() + &paused.err).contains("is slowed down") {
                return false;
            }
            let paused: Value = serde_json::from_str(&paused.out).expect(&paused.err);
            // The first round may fall into an election.
            let has_failed = (0..2).all(|_| block_on(try_all(&self.endpoints)) == Served::None);
            self.cluster.ok(&format!("chaos heal {}", paused["fault"]["id"]));
            has_failed
        })
    }

    /// Runs the printed remedy, which must end the failure. Returns the delay of the health.
    fn repair(&self, case: &str) -> Duration {
        let printed = status(&self.cluster, "");
        let commands = printed["remedy"].as_array().unwrap().iter();
        let commands = Vec::from_iter(commands.map(|command| command.as_str().unwrap()));
        runbook::follow(&self.cluster, &commands.join("\n"));
        let witness = Witness::start(&self.endpoints);
        let case = format!("after {commands:?} for {case}");
        let delay = wait_for(|| {
            let Settled { status, served, delay } =
                self.settle(&case, &witness, Instant::now(), false);
            let is_repaired = served == Served::All && status["health"] == "ready";
            is_repaired.then_some(delay).ok_or(format!("{case}: {served:?}: {status:#}"))
        });
        if let Some(prometheus) = &self.prometheus {
            wait_until(&format!("{case}: a page stays"), || prometheus.pages().is_empty());
        }
        delay
    }
}
