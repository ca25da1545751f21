//! Versions of etcd's members, and their known bugs.

use std::collections::BTreeSet;

use super::examination::{Examination, Member};
use crate::finding::DoctorCheck;
use kvraft_etcd_client::known_bugs::{self, KnownBug, Version};

const VERSIONS: &str = "versions";
const KNOWN_BUGS: &str = "known-bugs";

fn version(member: &Member) -> Option<&str> {
    let of_metrics =
        || member.metrics.as_ref().ok()?.label("etcd_server_version", "server_version");
    member.status.as_ref().map(|it| it.version.as_str()).or_else(of_metrics)
}

pub fn check(examination: &Examination<'_>) -> Vec<DoctorCheck> {
    let members = &examination.members;
    let versions: BTreeSet<&str> = members.iter().filter_map(version).collect();
    let unknown = members.iter().find(|member| version(member).is_none());
    let mixed = match unknown {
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
    checks.extend(versions.iter().map(|version| check_bugs(version)));
    checks.extend(unknown.filter(|_| versions.is_empty()).map(|it| it.obstacle().skip(KNOWN_BUGS)));
    checks
}

/// Warns only about bugs that a patch release fixes. The others need a new minor version, so every
/// healthy cluster of this series has them.
fn check_bugs(text: &str) -> DoctorCheck {
    let Some(version) = Version::parse(text) else {
        let finding = format!("not checked: `{text}` is no version of etcd");
        return DoctorCheck::warn(KNOWN_BUGS, finding, "compare with docs/etcd-versions.md");
    };
    let bugs = known_bugs::ALL.into_iter().filter(|it| it.issue.is_some() && it.affects(version));
    let bugs: Vec<&KnownBug> = bugs.collect();
    let names = |describe: fn(&KnownBug) -> String| {
        Vec::from_iter(bugs.iter().map(|bug| describe(bug))).join(", ")
    };
    match bugs.iter().filter_map(|bug| bug.fix_in_series_of(version)).max() {
        Some(fixed) => {
            let short =
                |bug: &KnownBug| format!("{} (#{})", bug.name, bug.issue.unwrap_or_default());
            DoctorCheck::warn(
                KNOWN_BUGS,
                format!("etcd {text} has {}", names(short)),
                format!("upgrade to {fixed} or later; docs/etcd-versions.md describes each bug"),
            )
        }
        None if bugs.is_empty() => {
            DoctorCheck::ok(KNOWN_BUGS, format!("etcd {text} has none in docs/etcd-versions.md"))
        }
        None => {
            let all = names(|bug| format!("{} ({})", bug.name, bug.reference()));
            DoctorCheck::ok(
                KNOWN_BUGS,
                format!("no patch release fixes what etcd {text} has: {all}"),
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckStatus;

    #[test]
    fn a_version_warns_if_a_patch_release_fixes_one_of_its_bugs() {
        for (version, verdict, part) in [
            ("3.5.2", CheckStatus::Warn, "crash-under-load (#13766)"),
            ("3.6.1", CheckStatus::Warn, "future-watch (#20221)"),
            ("3.6.9", CheckStatus::Ok, "#18667, fixed in 3.7.0"),
            ("3.7.0", CheckStatus::Ok, "has none"),
            ("next", CheckStatus::Warn, "not checked"),
        ] {
            let check = check_bugs(version);
            assert!(check.verdict == verdict && check.finding.contains(part), "{check:?}");
        }
    }
}
