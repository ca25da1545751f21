//! Slow disks, by the histograms of each member's syncs.
//!
//! A histogram begins with the process, so weeks of fast syncs hide a disk that is slow now. The
//! check therefore also judges the syncs between two scrapes. A short look suffices if the cluster
//! is idle, or if all members sync quickly.

use std::time::Duration;

use tokio::time::sleep;

use super::examination::{Examination, Obstacle};
use crate::doctor::finding::DoctorCheck;
use kvraft_etcd_client::scrape::Metrics;
use kvraft_text::advice::Advice;
use kvraft_text::units::short_duration;

const NAME: &str = "syncs";

/// File that a member syncs.
struct File {
    name: &'static str,
    histogram: &'static str,
    /// Highest 99th percentile that etcd's FAQ recommends.
    limit: Duration,
}

const LOG: File = File {
    name: "log",
    histogram: "etcd_disk_wal_fsync_duration_seconds",
    limit: Duration::from_millis(10),
};

const DATABASE: File = File {
    name: "database",
    histogram: "etcd_disk_backend_commit_duration_seconds",
    limit: Duration::from_millis(25),
};

/// Number of slow syncs that may be chance.
const MAX_OUTLIERS: u64 = 2;
/// Time until the second scrape, and until a third one if the second leaves doubts.
const SHORT_WINDOW: Duration = Duration::from_millis(250);
const LONG_WINDOW: Duration = Duration::from_secs(2);

/// Upper bounds in seconds, in ascending order, each with the number of syncs up to it.
struct Histogram(Vec<(f64, u64)>);

impl Histogram {
    fn of(metrics: &Metrics, file: &File) -> Option<Histogram> {
        Some(Histogram(metrics.buckets(file.histogram))).filter(|it| !it.0.is_empty())
    }

    fn count(&self) -> u64 {
        self.0.last().map_or(0, |(_, count)| *count)
    }

    fn since(&self, earlier: &Histogram) -> Histogram {
        let pairs = self.0.iter().zip(&earlier.0);
        Histogram(pairs.map(|(now, then)| (now.0, now.1.saturating_sub(then.1))).collect())
    }

    /// True if any sync has certainly taken longer than `limit`.
    fn has_slower_than(&self, limit: Duration) -> bool {
        self.0.iter().any(|(bound, within)| *bound >= limit.as_secs_f64() && *within < self.count())
    }

    /// Returns the highest bound that the 99th percentile certainly exceeds.
    fn exceeded_bound(&self) -> Duration {
        let is_exceeded = |(_, within): &&(f64, u64)| {
            let slower = self.count().saturating_sub(*within);
            slower > MAX_OUTLIERS && slower.saturating_mul(100) > self.count()
        };
        let bound = self.0.iter().rfind(is_exceeded).map(|(bound, _)| *bound);
        bound.and_then(|it| Duration::try_from_secs_f64(it).ok()).unwrap_or_default()
    }

    /// Returns the lowest bound that the 99th percentile does not exceed, apart from outliers.
    fn percentile(&self) -> Option<Duration> {
        let mut bounds = self.0.iter().filter_map(|it| Duration::try_from_secs_f64(it.0).ok());
        bounds.find(|bound| *bound > self.exceeded_bound())
    }

    /// Describes slow syncs since the scrape `earlier`, or else since the process began.
    fn describe_if_slow(&self, earlier: Option<&Histogram>, file: &File) -> Option<String> {
        let recent = earlier.map(|earlier| self.since(earlier));
        let (slow, when) = match &recent {
            Some(recent) if recent.exceeded_bound() >= file.limit => (recent, "during this check"),
            _ if self.exceeded_bound() >= file.limit => (self, "since its start"),
            _ => return None,
        };
        Some(format!(
            "the 99th percentile of {} syncs of its {} {when} is above {}, and should be below {}",
            slow.count(),
            file.name,
            short_duration(slow.exceeded_bound()),
            short_duration(file.limit),
        ))
    }
}

/// True if a longer look may find a slow disk. Each member has an earlier and a later page.
fn leaves_doubts(members: &[(&Metrics, &Metrics)]) -> bool {
    let recent = |(earlier, later): &(&Metrics, &Metrics), file: &File| {
        Some(Histogram::of(later, file)?.since(&Histogram::of(earlier, file)?))
    };
    let is_slow = |pages, file: &File| {
        recent(pages, file).is_some_and(|syncs| syncs.has_slower_than(file.limit))
    };
    let has_synced = |pages| recent(pages, &LOG).is_some_and(|syncs| syncs.count() > 0);
    let has_work = members.iter().any(|pages @ (_, later)| {
        has_synced(pages) || later.value("etcd_server_proposals_pending") > Some(0.0)
    });
    // A sync that takes longer than the window is not in its histogram yet.
    members.iter().any(|pages| {
        is_slow(pages, &LOG) || is_slow(pages, &DATABASE) || (has_work && !has_synced(pages))
    })
}

pub async fn check(examination: &Examination<'_>) -> DoctorCheck {
    sleep(SHORT_WINDOW).await;
    let mut pages = examination.scrape().await;
    let pairs = examination.members.iter().zip(&pages);
    let pairs =
        pairs.filter_map(|(member, page)| member.metrics.as_ref().ok().zip(page.as_ref().ok()));
    if leaves_doubts(&Vec::from_iter(pairs)) {
        sleep(LONG_WINDOW - SHORT_WINDOW).await;
        pages = examination.scrape().await;
    }
    let mut obstacle = None;
    let mut findings = Vec::new();
    let mut slowest = Duration::ZERO;
    for (member, page) in examination.members.iter().zip(pages) {
        if !examination.visible_members().any(|it| it.name == member.name) {
            continue;
        }
        let Some(log) = page.as_ref().ok().and_then(|it| Histogram::of(it, &LOG)) else {
            obstacle = Some(Obstacle::of_metrics(member, &page));
            continue;
        };
        slowest = slowest.max(log.percentile().unwrap_or_default());
        let describe = |file: &File| {
            let earlier = member.metrics.as_ref().ok().and_then(|it| Histogram::of(it, file));
            Histogram::of(page.as_ref().ok()?, file)?.describe_if_slow(earlier.as_ref(), file)
        };
        // kvraft has only its log.
        let of_database = || describe(&DATABASE).filter(|_| examination.cluster.is_etcd);
        let finding = describe(&LOG).or_else(of_database);
        findings.extend(finding.map(|it| format!("{}: {it}", member.name)));
    }
    if !findings.is_empty() {
        let advice = Advice::by_hand("give that member a faster disk, or one of its own");
        return DoctorCheck::warn(NAME, findings.join("; "), advice.with_runbook("slow-fsync"));
    }
    match obstacle {
        Some(obstacle) => obstacle.skip(NAME),
        None => DoctorCheck::ok(
            NAME,
            format!("the 99th percentile of each log is at most {}", short_duration(slowest)),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a histogram with these numbers of syncs of 1 ms, 12 ms and 50 ms.
    fn histogram([fast, medium, slow]: [u64; 3]) -> Histogram {
        let all = fast + medium + slow;
        let within_32 = fast + medium;
        let buckets = [(0.008, fast), (0.016, within_32), (0.032, within_32), (0.064, all)];
        Histogram([&buckets[..], &[(f64::INFINITY, all)]].concat())
    }

    #[test]
    fn a_long_fast_past_does_not_hide_a_disk_that_is_slow_now() {
        let earlier = histogram([1_000_000, 0, 50]);
        let later = |syncs| histogram(syncs).describe_if_slow(Some(&earlier), &LOG);
        let finding = later([1_000_000, 0, 56]).unwrap();
        assert!(finding.contains("6 syncs of its log during this check is above 32"), "{finding}");
        assert_eq!(later([1_000_004, 0, 52]), None);
        assert_eq!(later([1_002_000, 0, 56]), None);
    }

    #[test]
    fn only_a_slow_or_a_missing_sync_prolongs_the_check() {
        let page = |[fast, slow, pending]: [u64; 3]| {
            let name = LOG.histogram;
            let all = fast + slow;
            Metrics::new(format!(
                "{name}_bucket{{le=\"0.016\"}} {fast}\n{name}_bucket{{le=\"+Inf\"}} {all}\n\
                 etcd_server_proposals_pending {pending}\n"
            ))
        };
        let earlier = page([1000, 5, 0]);
        let doubts =
            |one, other| leaves_doubts(&[(&earlier, &page(one)), (&earlier, &page(other))]);
        assert!(!doubts([1000, 5, 0], [1000, 5, 0]), "idle");
        assert!(!doubts([1050, 5, 9], [1040, 5, 0]), "busy and fast");
        assert!(doubts([1050, 5, 0], [1000, 6, 0]), "one slow sync");
        assert!(doubts([1050, 5, 0], [1000, 5, 0]), "one disk hangs");
        assert!(doubts([1000, 5, 1], [1000, 5, 0]), "all disks hang");
    }

    #[test]
    fn a_percentile_in_the_bucket_of_the_limit_proves_nothing() {
        let syncs = histogram([0, 100, 0]);
        assert_eq!(syncs.describe_if_slow(None, &LOG), None);
        assert_eq!(syncs.percentile(), Some(Duration::from_millis(16)));
    }
}
