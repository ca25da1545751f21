//! The pages of the documentation, by audience.
//!
//! The index in the README has the same groups and the same order. A test compares the two.

use super::Page;

/// Pages for one audience.
#[derive(Debug, PartialEq, Eq)]
pub struct Group {
    pub title: &'static str,
    /// Names of the pages, in reading order.
    pub(crate) names: &'static [&'static str],
}

pub static GROUPS: &[Group] = &[
    Group { title: "Start", names: &["install", "tour", "glossary"] },
    Group { title: "Learn", names: &["learn", "verification", "model-checking", "byzantine"] },
    Group {
        title: "Test your program",
        names: &["testing-your-application", "chaos-test", "controllers", "library"],
    },
    Group {
        title: "Rehearse with etcd",
        names: &["real-etcd", "game-days", "drills", "doctor", "etcd-versions"],
    },
    Group {
        title: "Run kvraft",
        names: &[
            "operations",
            "data",
            "health",
            "deploy",
            "kubernetes",
            "security",
            "tls",
            "users",
            "compatibility",
        ],
    },
    Group {
        title: "Reference",
        names: &[
            "commands",
            "json",
            "settings",
            "faults",
            "scenarios",
            "etcd-api",
            "metrics",
            "benchmarks",
        ],
    },
    Group { title: "Contribute", names: &["architecture", "developing"] },
];

impl Group {
    /// Returns the group that has this page. A runbook is in none.
    pub fn of(page: &Page) -> Option<&'static Group> {
        GROUPS.iter().find(|group| group.names.contains(&page.name))
    }

    pub fn pages(&self) -> impl Iterator<Item = &'static Page> {
        self.names.iter().filter_map(|name| Page::find(name))
    }
}
