//! Selection of keys: one key, a range, a prefix, or all keys from one on.

use std::ffi::OsString;

use bytes::Bytes;

use crate::failure::Failure;
use crate::keys::key_encoding::Encoding;
use kvraft_client::prefix_end;
use kvraft_kv::{RangeRequest, SortOrder, SortTarget, after};
use kvraft_types::Revision;

/// Options that select one key or a range of keys.
#[derive(Clone, Debug, clap::Args)]
pub struct KeyRangeArgs {
    /// Key, or first key of a range
    pub key: OsString,
    /// End of the range (exclusive)
    pub end: Option<OsString>,
    #[command(flatten)]
    pub reach: RangeEnd,
}

/// Options for ranges without an explicit end.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct RangeEnd {
    /// Select all keys that begin with KEY (an empty KEY selects all)
    #[arg(long, conflicts_with_all = ["from_key", "end"])]
    pub prefix: bool,
    /// Select all keys from KEY on
    #[arg(long, conflicts_with = "end")]
    pub from_key: bool,
}

/// Half-open range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelectedKeys {
    pub start: Bytes,
    /// Exclusive end. If it is empty, the range extends to the last key.
    pub end: Bytes,
    /// True if the range is exactly one key.
    pub is_single_key: bool,
}

impl KeyRangeArgs {
    pub fn keys(&self, encoding: Encoding) -> Result<SelectedKeys, Failure> {
        self.reach.keys(encoding, &self.key, self.end.as_ref())
    }
}

impl RangeEnd {
    /// Returns the range that starts at `key`. `end` is its exclusive end, if one is given.
    pub fn keys(
        self,
        encoding: Encoding,
        key: &OsString,
        end: Option<&OsString>,
    ) -> Result<SelectedKeys, Failure> {
        let range = |start, end| Ok(SelectedKeys { start, end, is_single_key: false });
        let start = match self.prefix || self.from_key {
            true => encoding.parse("key", key)?,
            false => encoding.parse_key(key)?,
        };
        if self.prefix {
            let end = prefix_end(&start);
            return range(start, end);
        }
        if self.from_key {
            return range(start, Bytes::new());
        }
        let Some(end) = end else {
            let end = after(&start);
            return Ok(SelectedKeys { start, end, is_single_key: true });
        };
        let end = encoding.parse("end", end)?;
        if end.is_empty() {
            return Err(Failure::usage("the end must not be empty")
                .next("to select all following keys, use --from-key"));
        }
        if end <= start {
            return Err(Failure::usage("the range ends before it begins"));
        }
        range(start, end)
    }
}

impl SelectedKeys {
    /// Returns the key and the end of the range in etcd's notation.
    pub fn to_etcd(&self) -> (Bytes, Bytes) {
        let zero = || Bytes::from_static(&[0]);
        let key = if self.start.is_empty() { zero() } else { self.start.clone() };
        match (self.is_single_key, self.end.is_empty()) {
            (true, _) => (key, Bytes::new()),
            (false, true) => (key, zero()),
            (false, false) => (key, self.end.clone()),
        }
    }
}

/// Options for the revision, order and amount of data to read.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct RangeOptions {
    /// Revision to read [default: the newest]
    #[arg(long, value_name = "REV", value_parser = clap::value_parser!(u64).range(1..))]
    pub rev: Option<u64>,
    /// Sort criterion
    #[arg(long, value_enum, value_name = "WHAT")]
    pub sort_by: Option<SortBy>,
    /// Sort order
    #[arg(long, value_enum, value_name = "ORDER")]
    pub order: Option<SortDirection>,
    /// Maximum number of keys
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Omit the values
    #[arg(long)]
    pub keys_only: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with_all = ["keys_only", "limit"])]
    pub count_only: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum SortBy {
    Key,
    /// Number of writes since the key was created
    Version,
    /// Revision at which the key was created
    Create,
    /// Revision of the last change
    Modify,
    Value,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum SortDirection {
    Ascend,
    Descend,
}

impl RangeOptions {
    /// Returns true if any option applies only to lists. The output is then a list even for one
    /// key.
    pub fn implies_list(&self) -> bool {
        self.keys_only
            || self.count_only
            || self.limit.is_some()
            || self.sort_by.is_some()
            || self.order.is_some()
    }

    pub fn request(&self, keys: &SelectedKeys) -> RangeRequest {
        RangeRequest {
            start: keys.start.clone(),
            end: keys.end.clone(),
            limit: self.limit.unwrap_or(0),
            keys_only: self.keys_only,
            count_only: self.count_only,
            revision: Revision(self.rev.unwrap_or(0)),
            sort_order: match self.order {
                Some(SortDirection::Descend) => SortOrder::Descend,
                Some(SortDirection::Ascend) | None => SortOrder::Ascend,
            },
            sort_target: match self.sort_by {
                Some(SortBy::Key) | None => SortTarget::Key,
                Some(SortBy::Version) => SortTarget::Version,
                Some(SortBy::Create) => SortTarget::Create,
                Some(SortBy::Modify) => SortTarget::Mod,
                Some(SortBy::Value) => SortTarget::Value,
            },
            ..RangeRequest::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(
        prefix: bool,
        from_key: bool,
        key: &str,
        end: Option<&str>,
    ) -> Result<SelectedKeys, Failure> {
        let end = end.map(OsString::from);
        RangeEnd { prefix, from_key }.keys(Encoding::default(), &key.into(), end.as_ref())
    }

    #[test]
    fn every_selection_converts_to_a_range_and_to_etcd_notation() {
        for (prefix, from_key, key, end, range, of_etcd) in [
            (false, false, "a", None, ("a", "a\0"), ("a", "")),
            (false, false, "a", Some("c"), ("a", "c"), ("a", "c")),
            (true, false, "a/", None, ("a/", "a0"), ("a/", "a0")),
            (true, false, "", None, ("", ""), ("\0", "\0")),
            (false, true, "b", None, ("b", ""), ("b", "\0")),
        ] {
            let keys = keys(prefix, from_key, key, end).unwrap();
            assert_eq!((&keys.start[..], &keys.end[..]), (range.0.as_bytes(), range.1.as_bytes()));
            let (start, end) = keys.to_etcd();
            assert_eq!((&start[..], &end[..]), (of_etcd.0.as_bytes(), of_etcd.1.as_bytes()));
        }
    }

    #[test]
    fn invalid_ranges_are_usage_errors() {
        for (key, end) in [("", None), ("b", Some("a")), ("b", Some("b")), ("b", Some(""))] {
            let failure = keys(false, false, key, end).unwrap_err();
            assert_eq!(failure.exit, crate::failure::Exit::Usage, "{key} {end:?}");
        }
    }
}
