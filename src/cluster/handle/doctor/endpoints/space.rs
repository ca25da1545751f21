//! The size of each database against its quota, and its unused part.

use super::examination::{Examination, Member, Obstacle};
use crate::doctor::finding::DoctorCheck;
use kvraft_etcd_client::condition;
use kvraft_health::DatabaseSize;
use kvraft_kv::protocol::etcd::unsigned;
use kvraft_supervisor::diagnosis::remedy;
use kvraft_text::units::short_size;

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

/// Returns the member's quota, or `None` if it has none.
fn quota(member: &Member) -> Result<Option<u64>, Obstacle> {
    let bytes = condition::quota(member.status.as_ref(), member.metrics.as_ref().ok());
    Ok(Some(bytes.ok_or_else(|| member.obstacle())?).filter(|bytes| *bytes > 0))
}

pub fn check(examination: &Examination<'_>, has_alarm: bool) -> [DoctorCheck; 2] {
    [check_quota(examination, has_alarm), check_fragmentation(examination)]
}

fn check_quota(examination: &Examination<'_>, has_alarm: bool) -> DoctorCheck {
    const NAME: &str = "quota";
    let mut obstacle = None;
    let mut usages = Vec::new();
    for member in examination.visible_members() {
        match Sizes::of(member).and_then(|sizes| Ok((sizes.total, quota(member)?))) {
            Ok((bytes, Some(quota_bytes))) => {
                usages.push((member, DatabaseSize { bytes, quota_bytes }));
            }
            Ok((_, None)) => {}
            Err(found) => obstacle = Some(found),
        }
    }
    let fullest = usages.into_iter().max_by_key(|(_, size)| (size.is_full(), size.percent()));
    let Some((member, size)) = fullest else {
        return obstacle.map_or_else(|| DoctorCheck::ok(NAME, "there is none"), |it| it.skip(NAME));
    };
    let total = short_size(size.bytes);
    let quota = short_size(size.quota_bytes);
    let finding = format!("{} has {total} of {quota} ({}%)", member.name, size.percent());
    let kvctl = examination.cluster.kvctl;
    let store = examination.store();
    if has_alarm && size.is_nearly_full() {
        // The remedy below would clear any alarm, also CORRUPT.
        DoctorCheck::warn(NAME, finding, "follow the advice of the check `alarms` first")
    } else if size.is_full() && examination.cluster.is_etcd {
        let finding = format!("{finding}, so the next put is refused");
        DoctorCheck::fail(NAME, finding, remedy::free_space(kvctl, store))
    } else if size.is_nearly_full() {
        DoctorCheck::warn(NAME, finding, remedy::make_room(kvctl, store))
    } else if let Some(obstacle) = obstacle {
        obstacle.skip(NAME)
    } else {
        DoctorCheck::ok(NAME, format!("the fullest: {finding}"))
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
        let advice = remedy::defragment(examination.cluster.kvctl, examination.store());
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
