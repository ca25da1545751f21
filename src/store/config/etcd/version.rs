//! Versions of etcd.

use std::fmt;

/// Version of etcd. A release candidate counts as its release, unlike in semantic versioning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    major: u32,
    minor: u32,
    patch: u32,
}

impl Version {
    pub const fn new(major: u32, minor: u32, patch: u32) -> Version {
        Version { major, minor, patch }
    }

    /// Parses a version such as `3.5.30` or `3.6.0-rc.1`.
    pub fn parse(text: &str) -> Option<Version> {
        let mut numbers = text.split(['-', '+']).next()?.split('.').map(str::parse);
        let mut next = || numbers.next()?.ok();
        Some(Version { major: next()?, minor: next()?, patch: next()? })
    }

    /// Returns the major and the minor number.
    pub fn series(self) -> (u32, u32) {
        (self.major, self.minor)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

/// Returns the 5 of `3.5.30`, or `None` unless the text is a version of etcd 3.
pub fn minor_version(text: &str) -> Option<u32> {
    let version = Version::parse(text)?;
    (version.major == 3).then_some(version.minor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_has_three_numbers() {
        assert_eq!(Version::parse("3.6.0-rc.1"), Some(Version::new(3, 6, 0)));
        for wrong in ["", "3.5", "3.5.x", "etcd"] {
            assert_eq!(Version::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn only_etcd_3_has_a_minor_version() {
        assert_eq!(minor_version("3.5.30+git"), Some(5));
        assert_eq!(minor_version("2.3.8"), None);
    }
}
