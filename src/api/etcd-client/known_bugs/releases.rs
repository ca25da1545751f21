//! The series of etcd, their support, and the fixes of their access control.
//!
//! These facts age, so everything that shows them also shows [`DATE`].

use super::{Version, v3};

/// Versions and date of the change logs from which this module and its parent take their facts.
pub const SCOPE: &str = "etcd 3.4 to 3.7";
pub const DATE: &str = "2026-12-28";

/// Releases with the same minor version.
#[derive(Debug, PartialEq, Eq)]
pub struct Series {
    pub newest: Version,
    /// Date after which the series gets no fixes.
    pub support_ended: Option<&'static str>,
    /// Oldest release of the previous series from which etcd supports an upgrade to this one.
    pub upgrades_from: Option<Version>,
}

/// In ascending order.
pub const SERIES: [Series; 4] = [
    Series { newest: v3(4, 45), support_ended: Some("2026-06-01"), upgrades_from: None },
    Series { newest: v3(5, 37), support_ended: None, upgrades_from: None },
    Series { newest: v3(6, 18), support_ended: None, upgrades_from: Some(v3(5, 32)) },
    Series { newest: v3(7, 5), support_ended: None, upgrades_from: Some(v3(6, 11)) },
];

impl Series {
    pub fn of(version: Version) -> Option<&'static Series> {
        SERIES.iter().find(|it| it.newest.series() == version.series())
    }

    /// Returns the series of `version` if it has support, or else the next one that has.
    pub fn supported_from(version: Version) -> Option<&'static Series> {
        let mut supported = SERIES.iter().filter(|it| it.support_ended.is_none());
        supported.find(|it| it.newest.series() >= version.series())
    }
}

/// Fix of a way around etcd's permissions or its checks of certificates.
#[derive(Debug, PartialEq, Eq)]
pub struct SecurityFix {
    pub advisory: &'static str,
    /// First fixed version of each series, in ascending order. Later series have the fix too.
    pub fixed_in: &'static [Version],
}

impl SecurityFix {
    pub fn is_missing_in(&self, version: Version) -> bool {
        !super::has_fix(version, self.fixed_in)
    }
}

pub const SECURITY_FIXES: [SecurityFix; 6] = [
    SecurityFix { advisory: "CVE-2026-33413", fixed_in: &[v3(4, 42), v3(5, 28), v3(6, 9)] },
    SecurityFix { advisory: "CVE-2026-33343", fixed_in: &[v3(4, 42), v3(5, 28), v3(6, 9)] },
    SecurityFix { advisory: "CVE-2026-44283", fixed_in: &[v3(4, 44), v3(5, 30), v3(6, 11)] },
    SecurityFix { advisory: "GHSA-3wh4-j44w-pg92", fixed_in: &[v3(5, 32), v3(6, 13)] },
    SecurityFix { advisory: "GHSA-xg4h-6gfc-h4m8", fixed_in: &[v3(5, 33), v3(6, 14), v3(7, 1)] },
    SecurityFix { advisory: "etcd-io/etcd#23024", fixed_in: &[v3(5, 37), v3(6, 18), v3(7, 5)] },
];
