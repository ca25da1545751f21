//! Fail-over under faults: the time from the loss of the leader to the next acknowledged put.
//!
//! Both engines run under the supervisor, so they get the same faults and the same clients. Every
//! round has a new cluster. Two further parts check that kvraft's timeouts suit the slowness while
//! it lasts, and shrink when it ends.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use serde_json::{Value, json};

use crate::Options;
use crate::faulty_cluster::{Engine, FaultyCluster, Loss, Slowness};
use crate::report::{Report, median};

/// Time for which a leader must keep its term under slowness.
const STABLE_TIME: Duration = Duration::from_secs(60);
/// Time after `heal` at which a fail-over must be as quick as before.
const RECOVERY_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Case {
    /// The leader is killed.
    Kill,
    /// The leader is paused.
    Pause,
    /// All links delay by 200 ms, and the leader is killed.
    #[value(name = "delay-200ms")]
    Delay200ms,
    /// All disks take 400 ms, and the leader is killed.
    #[value(name = "disk-400ms")]
    Disk400ms,
    /// All links delay by 1 s, and the leader is killed.
    #[value(name = "delay-1s")]
    Delay1s,
}

impl Case {
    fn name(self) -> String {
        self.to_possible_value().expect("no case is hidden").get_name().to_owned()
    }

    fn slowness(self) -> Option<Slowness> {
        match self {
            Case::Kill | Case::Pause => None,
            Case::Delay200ms => Some(Slowness::Links(Duration::from_millis(200))),
            Case::Disk400ms => Some(Slowness::Disks(Duration::from_millis(400))),
            Case::Delay1s => Some(Slowness::Links(Duration::from_secs(1))),
        }
    }

    fn loss(self) -> Loss {
        if let Case::Pause = self { Loss::Pause } else { Loss::Kill }
    }
}

/// Seconds to the next put in each round. A round without one counts as infinite, which JSON shows
/// as null.
#[derive(Default)]
struct FailOvers(Vec<f64>);

impl FailOvers {
    fn push(&mut self, time: Option<Duration>) {
        self.0.push(time.map_or(f64::INFINITY, |time| time.as_secs_f64()));
    }

    /// True if the median of `rounds` rounds is infinite, whatever the remaining ones show.
    fn is_hopeless(&self, rounds: usize) -> bool {
        2 * self.0.iter().filter(|seconds| seconds.is_infinite()).count() >= rounds
    }

    /// Prints the median and each round, and returns them as JSON.
    fn report(&self, case: &str, name: &str) -> Value {
        let text = |seconds: f64| {
            if seconds.is_finite() { format!("{seconds:.2}") } else { "none".to_owned() }
        };
        let middle = median(self.0.iter().copied());
        let each: Vec<String> = self.0.iter().copied().map(text).collect();
        println!("  {case:<20}{name:<8}{:>7}   {}", text(middle), each.join(" "));
        json!({ "median_seconds": middle, "seconds": self.0 })
    }
}

/// Runs the parts of this module.
pub struct Faults<'a> {
    pub options: &'a Options,
    pub directory: &'a Path,
}

impl Faults<'_> {
    /// Compares the fail-over of the two engines in each case.
    pub async fn compare_engines(&self, report: &mut Report) -> Result<()> {
        let rounds = self.options.rounds;
        self.print_heading("from the loss of the leader to the next acknowledged put");
        let mut results = Vec::new();
        for case in &self.options.cases {
            let mut ours = FailOvers::default();
            let mut etcd = FailOvers::default();
            for _ in 0..rounds {
                for (engine, times) in [(Engine::Kvraft, &mut ours), (Engine::Etcd, &mut etcd)] {
                    if !times.is_hopeless(rounds) {
                        let cluster = self.start(engine).await?;
                        times.push(self.fail_over(&cluster, case.slowness(), case.loss()).await?);
                    }
                }
            }
            let name = case.name();
            let our_json = ours.report(&name, "kvraft");
            let etcd_json = etcd.report("", "etcd");
            results.push(json!({ "case": name, "kvraft": our_json, "etcd": etcd_json }));
        }
        report.faults = json!({ "window_seconds": self.options.window, "cases": results });
        Ok(())
    }

    /// Counts the terms that begin while clients write to a leader that was elected under slowness.
    pub async fn check_stability(&self, report: &mut Report) -> Result<()> {
        println!("\nkvraft in the {STABLE_TIME:?} after its first put under slowness (one run)");
        let mut results = Vec::new();
        for case in self.slow_cases() {
            let name = case.name();
            let cluster = self.start(Engine::Kvraft).await?;
            let lost = cluster.lose_leader(case.slowness(), case.loss()).await?;
            let Some(first_put) = cluster.next_put(lost, self.window()).await else {
                println!("  {name:<20}no put in {} s", self.options.window);
                results.push(json!({ "case": name, "new_terms": null, "puts": 0 }));
                continue;
            };
            let term = cluster.term().await?;
            let mut puts = 0;
            while cluster.next_put(lost, first_put + STABLE_TIME).await.is_some() {
                puts += 1;
            }
            let new_terms = cluster.term().await?.saturating_sub(term);
            println!("  {name:<20}{new_terms} new terms, {puts} puts");
            results.push(json!({ "case": name, "new_terms": new_terms, "puts": puts }));
        }
        report.stability = results.into();
        Ok(())
    }

    /// Compares kvraft's fail-over in a new cluster with that in one whose slowness has ended.
    pub async fn check_recovery(&self, report: &mut Report) -> Result<()> {
        self.print_heading(&format!(
            "kvraft's fail-over before a fault, and {RECOVERY_TIME:?} after"
        ));
        let mut results = Vec::new();
        for case in self.slow_cases() {
            for loss in [Loss::Kill, Loss::Pause] {
                let mut before = FailOvers::default();
                let mut after = FailOvers::default();
                for _ in 0..self.options.rounds {
                    let new = self.start(Engine::Kvraft).await?;
                    before.push(self.fail_over(&new, None, loss).await?);
                    drop(new);
                    let healed = self.start_and_heal(case).await?;
                    after.push(self.fail_over(&healed, None, loss).await?);
                }
                let name = case.name();
                let before_json = before.report(&format!("{name}, {}", loss.as_str()), "before");
                let after_json = after.report("", "after");
                results.push(json!({
                    "case": name, "loss": loss.as_str(), "before": before_json, "after": after_json,
                }));
            }
        }
        report.recovery = results.into();
        Ok(())
    }

    /// Returns a cluster that has been through `case`, [`RECOVERY_TIME`] after its `heal`.
    async fn start_and_heal(&self, case: Case) -> Result<FaultyCluster> {
        let cluster = self.start(Engine::Kvraft).await?;
        // The election under slowness makes the timeouts grow.
        self.fail_over(&cluster, case.slowness(), case.loss()).await?;
        let healed = cluster.heal()?;
        tokio::time::sleep_until((healed + RECOVERY_TIME).into()).await;
        Ok(cluster)
    }

    async fn start(&self, engine: Engine) -> Result<FaultyCluster> {
        FaultyCluster::start(engine, self.options.fewest_members(), self.directory).await
    }

    async fn fail_over(
        &self,
        cluster: &FaultyCluster,
        slowness: Option<Slowness>,
        loss: Loss,
    ) -> Result<Option<Duration>> {
        let lost = cluster.lose_leader(slowness, loss).await?;
        Ok(cluster.next_put(lost, self.window()).await)
    }

    fn window(&self) -> Duration {
        Duration::from_secs(self.options.window)
    }

    fn slow_cases(&self) -> impl Iterator<Item = Case> {
        self.options.cases.iter().copied().filter(|case| case.slowness().is_some())
    }

    fn print_heading(&self, what: &str) {
        println!("\n{} members, {what}", self.options.fewest_members());
        println!("  seconds: median, and each round; none means none in {}", self.options.window);
    }
}
