//! Versions of etcd's members, and their support, known bugs and security fixes.

use std::collections::BTreeSet;

use super::examination::{Examination, Member};
use crate::doctor::finding::DoctorCheck;
use kvraft_etcd_client::known_bugs::releases::{DATE, SCOPE, SECURITY_FIXES, Series};
use kvraft_etcd_client::known_bugs::{self, KnownBug, Version};
use kvraft_text::advice::{Advice, Command};
use kvraft_text::units::parse_date;
use kvraft_text::unix_millis;

const VERSIONS: &str = "versions";
const KNOWN_BUGS: &str = "known-bugs";

/// etcd releases patches about once a month, so an older list probably lacks one.
const FRESH_DAYS: u64 = 30;
const MILLIS_PER_DAY: u64 = 86_400_000;

fn version(member: &Member) -> Option<&str> {
    let of_metrics =
        || member.metrics.as_ref().ok()?.label("etcd_server_version", "server_version");
    member.status.as_ref().map(|it| it.version.as_str()).or_else(of_metrics)
}

pub fn check(examination: &Examination<'_>) -> Vec<DoctorCheck> {
    let members = &examination.members;
    let versions: BTreeSet<&str> = members.iter().filter_map(version).collect();
    let unknown = members.iter().find(|member| version(member).is_none());
    let statuses = members.iter().flat_map(|it| &it.status);
    let downgrade = statuses.flat_map(|it| &it.downgrade_info).find(|it| it.enabled);
    let mixed = match unknown {
        _ if let Some(downgrade) = downgrade => DoctorCheck::warn(
            VERSIONS,
            format!(
                "a downgrade to {} is enabled, and keeps the cluster at that version; the members \
                 run {}",
                downgrade.target_version,
                Vec::from_iter(versions.iter().copied()).join(" and ")
            ),
            "restart each member with the older program, or run `etcdctl downgrade cancel`",
        ),
        _ if versions.len() > 1 => {
            let each =
                members.iter().filter_map(|it| Some(format!("{}: {}", it.name, version(it)?)));
            let advice = "finish the upgrade, one member at a time, or take it back";
            DoctorCheck::warn(VERSIONS, Vec::from_iter(each).join(", "), advice)
        }
        Some(member) => member.obstacle().skip(VERSIONS),
        None => DoctorCheck::ok(VERSIONS, format!("etcd {}", versions.first().unwrap_or(&"?"))),
    };
    let mut checks = vec![mixed];
    let age = (unix_millis() / MILLIS_PER_DAY).saturating_sub(parse_date(DATE).unwrap_or(0));
    checks.extend(versions.iter().map(|version| check_bugs(version, age)));
    checks.extend(unknown.filter(|_| versions.is_empty()).map(|it| it.obstacle().skip(KNOWN_BUGS)));
    checks
}

/// Warns unless the version is the newest patch of a supported series. The bugs that remain there
/// need a new minor version, so every healthy cluster of this series has them.
fn check_bugs(text: &str, list_age_days: u64) -> DoctorCheck {
    let Some(version) = Version::parse(text) else {
        let finding = format!("not checked: `{text}` is no version of etcd");
        return DoctorCheck::warn(KNOWN_BUGS, finding, see_list("compare it with the list"));
    };
    let scope = format!("kvctl's list covers {SCOPE} as of {DATE}");
    let Some(supported) = Series::supported_from(version).filter(|it| version <= it.newest) else {
        return DoctorCheck::ok(KNOWN_BUGS, format!("not checked: etcd {text} is newer; {scope}"));
    };
    let bugs = known_bugs::ALL.into_iter().filter(|it| it.issue.is_some() && it.affects(version));
    let bugs: Vec<&KnownBug> = bugs.collect();
    if version == supported.newest {
        let all = bugs.iter().map(|bug| format!("{} ({})", bug.name, bug.reference()));
        let all = Vec::from_iter(all).join(", ");
        if list_age_days > FRESH_DAYS {
            let finding = format!("etcd {text} has {all}, and may lack newer fixes; {scope}");
            let advice = "look for a later patch at https://github.com/etcd-io/etcd/releases";
            return DoctorCheck::warn(KNOWN_BUGS, finding, advice);
        }
        let finding = format!("etcd {text} is the newest patch, and still has {all}; {scope}");
        return DoctorCheck::ok(KNOWN_BUGS, finding);
    }
    let has_support = version.series() == supported.newest.series();
    let mut facts = Vec::new();
    if !has_support {
        let end = Series::of(version).and_then(|series| series.support_ended);
        facts.push(format!(
            "has no support{}",
            end.map_or(String::new(), |it| format!(" since {it}"))
        ));
    }
    let missing = SECURITY_FIXES.iter().filter(|fix| fix.is_missing_in(version));
    let advisories = Vec::from_iter(missing.map(|fix| fix.advisory));
    if !advisories.is_empty() {
        facts.push(format!("lacks the security fixes for {}", advisories.join(", ")));
    }
    let names = bugs.iter().map(|bug| format!("{} (#{})", bug.name, bug.issue.unwrap_or_default()));
    facts.push(format!("has {}", Vec::from_iter(names).join(", ")));
    let path = if has_support { "" } else { ", one minor version at a time" };
    DoctorCheck::warn(
        KNOWN_BUGS,
        format!("etcd {text} {}; {scope}", facts.join("; it ")),
        see_list(format!(
            "upgrade to {} or a later patch{path}; for the details",
            supported.newest
        )),
    )
}

fn see_list(purpose: impl Into<String>) -> Advice {
    Advice::run(purpose, Command::manual("etcd-versions"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::CheckStatus;

    #[test]
    fn only_the_newest_patch_of_a_supported_series_passes() {
        for (version, part, newest) in [
            ("3.3.27", "has no support;", "3.5.37"),
            ("3.4.45", "has no support since 2026-06-01", "3.5.37"),
            ("3.5.2", "crash-under-load (#13766)", "3.5.37"),
            ("3.5.30", "fixes for GHSA-3wh4-j44w-pg92, GHSA-xg4h-6gfc-h4m8,", "3.5.37"),
            ("3.6.1", "future-watch (#20221)", "3.6.18"),
            ("3.6.9", "fixes for CVE-2026-44283", "3.6.18"),
            ("3.7.0", "fixes for GHSA-xg4h-6gfc-h4m8,", "3.7.5"),
            ("3.7.4", "etcd-io/etcd#23024; it has double-snapshot (#18055)", "3.7.5"),
        ] {
            let check = check_bugs(version, 0);
            assert_eq!(check.verdict, CheckStatus::Warn, "{check:?}");
            assert!(check.finding.contains(part) && check.finding.contains(SCOPE), "{check:?}");
            assert!(format!("{:?}", check.advice).contains(&format!("to {newest} ")), "{check:?}");
            assert_eq!(check_bugs(newest, FRESH_DAYS).verdict, CheckStatus::Ok);
            let outdated = check_bugs(newest, FRESH_DAYS + 1);
            assert!(outdated.verdict == CheckStatus::Warn && !outdated.finding.contains("newest"));
        }
    }

    #[test]
    fn a_finding_says_what_the_list_cannot_know() {
        for (version, verdict, part) in [
            ("3.6.18", CheckStatus::Ok, "#18667, fixed in 3.7.0"),
            ("3.7.5", CheckStatus::Ok, "#18055, no fix known"),
            ("3.5.99", CheckStatus::Ok, "not checked"),
            ("3.8.0", CheckStatus::Ok, "not checked"),
            ("next", CheckStatus::Warn, "not checked"),
        ] {
            let check = check_bugs(version, 0);
            assert!(check.verdict == verdict && check.finding.contains(part), "{check:?}");
        }
    }
}
