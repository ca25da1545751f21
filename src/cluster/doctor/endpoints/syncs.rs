//! Slow disks, by the histogram of each member's syncs of its log.
//!
//! The histogram begins with the process, so weeks of fast syncs hide a disk that is slow now. The
//! check therefore also judges the syncs between two scrapes.

use std::time::Duration;

use tokio::time::sleep;

use super::examination::{Examination, Obstacle};
use crate::finding::DoctorCheck;
use kvraft_etcd_client::scrape::Metrics;

const NAME: &str = "syncs";
const HISTOGRAM: &str = "etcd_disk_wal_fsync_duration_seconds";

/// Duration above which a sync is slow, as in the alert.
const SLOW: Duration = Duration::from_millis(100);
/// Number of slow syncs that may be chance.
const MAX_OUTLIERS: u64 = 2;
/// Time between the two scrapes.
const WINDOW: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
struct Syncs {
    all: u64,
    slow: u64,
}

impl Syncs {
    fn of(metrics: &Metrics) -> Option<Syncs> {
        let all = metrics.value(&format!("{HISTOGRAM}_count"))? as u64;
        Some(Syncs { all, slow: metrics.count_above(HISTOGRAM, SLOW.as_secs_f64())? })
    }

    /// True if the 99th percentile is slow.
    fn are_slow(self) -> bool {
        self.slow > MAX_OUTLIERS && self.slow.saturating_mul(100) > self.all
    }

    /// Describes the slow syncs since the scrape `earlier`, or else since the process began.
    fn describe_if_slow(self, earlier: Option<Syncs>) -> Option<String> {
        let recent = earlier.map(|earlier| Syncs {
            all: self.all.saturating_sub(earlier.all),
            slow: self.slow.saturating_sub(earlier.slow),
        });
        let (Syncs { all, slow }, when) = match recent {
            Some(recent) if recent.are_slow() => (recent, "during this check"),
            _ if self.are_slow() => (self, "since its start"),
            _ => return None,
        };
        Some(format!("{slow} of {all} syncs {when} took more than {} ms", SLOW.as_millis()))
    }
}

pub async fn check(examination: &Examination<'_>) -> DoctorCheck {
    sleep(WINDOW).await;
    let mut obstacle = None;
    let mut findings = Vec::new();
    for (member, page) in examination.members.iter().zip(examination.scrape().await) {
        if !examination.visible_members().any(|it| it.name == member.name) {
            continue;
        }
        let Some(syncs) = page.as_ref().ok().and_then(Syncs::of) else {
            obstacle = Some(Obstacle::of_metrics(member, &page));
            continue;
        };
        let earlier = member.metrics.as_ref().ok().and_then(Syncs::of);
        findings.extend(syncs.describe_if_slow(earlier).map(|it| format!("{}: {it}", member.name)));
    }
    if !findings.is_empty() {
        let advice =
            "give that member a faster disk, or one of its own: ops/runbooks/slow-fsync.md";
        return DoctorCheck::warn(NAME, findings.join("; "), advice);
    }
    match obstacle {
        Some(obstacle) => obstacle.skip(NAME),
        None => {
            DoctorCheck::ok(NAME, format!("hardly any takes more than {} ms", SLOW.as_millis()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_fast_past_does_not_hide_a_disk_that_is_slow_now() {
        let earlier = Syncs { all: 1_000_000, slow: 50 };
        let later = |all, slow| Syncs { all, slow }.describe_if_slow(Some(earlier));
        assert!(later(1_000_006, 56).unwrap().starts_with("6 of 6 syncs during this check"));
        assert_eq!(later(1_000_006, 52), None);
        assert_eq!(later(1_002_000, 56), None);
    }
}
