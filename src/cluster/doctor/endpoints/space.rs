//! Alarms, the size of each database against its quota, and its unused part.

use super::examination::{Examination, Member, Obstacle};
use crate::finding::DoctorCheck;
use kvraft_etcd_client::condition::alarms_in;
use kvraft_health::Alarm;
use kvraft_protocol::etcd::unsigned;
use kvraft_text::units::short_size;

/// Share of the quota above which a database is reported, as in the alert.
const QUOTA_WARN_PERCENT: u64 = 80;
/// Unused space that is always worth a defragmentation, if it is most of the file.
const LARGE_UNUSED_BYTES: u64 = 100 << 20;

/// Sizes of a member's database, in bytes.
struct Sizes {
    /// Size of the file. etcd compares this one with the quota.
    total: u64,
    in_use: u64,
}

impl Sizes {
    fn of(member: &Member) -> Result<Sizes, Obstacle> {
        let of_metrics = || {
            let total = member.metric("etcd_mvcc_db_total_size_in_bytes")?;
            Some((total, member.metric("etcd_mvcc_db_total_size_in_use_in_bytes")?))
        };
        let of_status = member.status.as_ref().map(|it| (it.db_size, it.db_size_in_use));
        let (total, in_use) = of_status.or_else(of_metrics).ok_or_else(|| member.obstacle())?;
        Ok(Sizes { total: unsigned(total), in_use: unsigned(in_use) })
    }

    fn unused(&self) -> u64 {
        self.total.saturating_sub(self.in_use)
    }
}

/// Returns the member's quota, or `None` if it has none. The status has it only since etcd 3.6, and
/// rightly only since 3.6.6.
fn quota(member: &Member) -> Result<Option<u64>, Obstacle> {
    let of_status = member.status.as_ref().map(|it| it.db_size_quota).filter(|it| *it != 0);
    let bytes = member.metric("etcd_server_quota_backend_bytes").or(of_status);
    let bytes = bytes.ok_or_else(|| member.obstacle())?;
    Ok((bytes > 0).then_some(unsigned(bytes)))
}

pub fn check(examination: &Examination<'_>) -> Vec<DoctorCheck> {
    vec![check_alarms(examination), check_quota(examination), check_fragmentation(examination)]
}

fn check_alarms(examination: &Examination<'_>) -> DoctorCheck {
    const NAME: &str = "alarms";
    let survey = match &examination.survey {
        Ok(survey) => survey,
        Err(obstacle) => return obstacle.skip(NAME),
    };
    // A member that lags may not have seen an alarm raised or cleared.
    let newest = survey.contacts().max_by_key(|it| it.status.raft_applied_index);
    let alarms = alarms_in(&newest.map(|it| it.status.errors.concat()).unwrap_or_default());
    if alarms.is_empty() {
        return DoctorCheck::ok(NAME, "none");
    }
    let kvctl = examination.kvctl();
    let explain = |alarm| match alarm {
        Alarm::NoSpace => (
            "NOSPACE is raised, so every put is refused",
            format!("delete keys, and then run with {kvctl}: compact, defrag, alarm disarm"),
        ),
        Alarm::Corrupt => (
            "CORRUPT is raised, so every write is refused",
            format!("replace the member that `{kvctl} alarm list` names, and disarm the alarm"),
        ),
    };
    let (findings, remedies): (Vec<_>, Vec<_>) = alarms.into_iter().map(explain).unzip();
    DoctorCheck::fail(NAME, findings.join("; "), remedies.join("; "))
}

fn check_quota(examination: &Examination<'_>) -> DoctorCheck {
    const NAME: &str = "quota";
    let mut obstacle = None;
    let mut usages = Vec::new();
    for member in examination.visible_members() {
        match Sizes::of(member).and_then(|sizes| Ok((sizes.total, quota(member)?))) {
            Ok((total, Some(quota))) => {
                let percent = total.saturating_mul(100) / quota;
                let (total, quota) = (short_size(total), short_size(quota));
                usages.push((
                    percent,
                    format!("{} has {total} of {quota} ({percent}%)", member.name),
                ));
            }
            Ok((_, None)) => {}
            Err(found) => obstacle = Some(found),
        }
    }
    match (usages.into_iter().max_by_key(|(percent, _)| *percent), obstacle) {
        (Some((percent, finding)), _) if percent >= QUOTA_WARN_PERCENT => {
            let kvctl = examination.kvctl();
            let advice =
                format!("run with {kvctl}: compact, defrag; or delete keys, or raise the quota");
            DoctorCheck::warn(NAME, finding, advice)
        }
        (_, Some(obstacle)) => obstacle.skip(NAME),
        (Some((_, finding)), None) => DoctorCheck::ok(NAME, format!("the fullest: {finding}")),
        (None, None) => DoctorCheck::ok(NAME, "there is none"),
    }
}

fn check_fragmentation(examination: &Examination<'_>) -> DoctorCheck {
    const NAME: &str = "fragmentation";
    let mut obstacle = None;
    let mut fragmented = Vec::new();
    let mut most_unused = 0;
    for member in &examination.members {
        let Ok(sizes) = Sizes::of(member).map_err(|found| obstacle = Some(found)) else { continue };
        most_unused = most_unused.max(sizes.unused());
        if is_fragmented(&sizes, quota(member).ok().flatten()) {
            let (in_use, total) = (short_size(sizes.in_use), short_size(sizes.total));
            fragmented.push(format!("{} uses only {in_use} of its file of {total}", member.name));
        }
    }
    if !fragmented.is_empty() {
        let advice = format!(
            "run {} defrag; it blocks one member at a time, so choose a quiet moment",
            examination.kvctl()
        );
        return DoctorCheck::warn(NAME, fragmented.join("; "), advice);
    }
    match obstacle {
        Some(obstacle) => obstacle.skip(NAME),
        None => DoctorCheck::ok(NAME, format!("at most {} are unused", short_size(most_unused))),
    }
}

/// True if most of the file is unused, and that part is large or a tenth of the quota.
fn is_fragmented(sizes: &Sizes, quota: Option<u64>) -> bool {
    let significant = quota.map_or(LARGE_UNUSED_BYTES, |it| LARGE_UNUSED_BYTES.min(it / 10));
    sizes.unused() > sizes.in_use && sizes.unused() >= significant
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_and_mostly_unused_file_is_fragmented() {
        let is = |total: u64, in_use: u64, quota: u64| {
            is_fragmented(&Sizes { total: total << 20, in_use: in_use << 20 }, Some(quota << 20))
        };
        assert!(is(300, 100, 2048) && is(3, 1, 16));
        assert!(!is(90, 1, 2048) && !is(1000, 600, 2048));
    }
}
