//! Files that a repair has given up.
//!
//! # The problem
//!
//! A repair removes entries because the peers are thought to have them. If those are damaged too,
//! the removed entries may be the last copy of an acknowledged write.
//!
//! # The rule
//!
//! The files that such a repair replaces are renamed to `NAME.before-repair-N`, which needs no
//! space. N is the sequence of the healed segment. Only a [salvage](crate::salvage) reads them, and
//! the replica [deletes](crate::SegmentLog::delete_set_aside) them once it has caught up.
//!
//! A crash may come between the healed segment and the renames. So an empty file announces them
//! before that segment gets its name, and the next start finishes them.

use std::collections::BTreeSet;

use super::disk::{Disk, FileName, Operation};
use super::error::LogError;
use super::startup::{delete_durably, list};
use super::whole_segment::create_afresh;

/// Name of the file which says that the files before a healed log must be set aside.
pub(crate) const PENDING_FILE: &str = "set-aside.pending";

const INFIX: &str = ".before-repair-";

/// Maximum number of repairs whose files are kept.
pub(crate) const MAX_REPAIRS: usize = 8;

/// Returns the former name of a file that is set aside, and the number of its repair.
pub(crate) fn parse_name(name: &str) -> Option<(&str, u64)> {
    let (former, repair) = name.rsplit_once(INFIX)?;
    Some((former, repair.parse().ok()?))
}

/// Returns true if a repair has given up the file `name`.
pub fn is_set_aside(name: &str) -> bool {
    parse_name(name).is_some()
}

/// Makes the start after the next healing keep the files that it replaces.
pub(crate) fn announce(disk: &mut impl Disk) -> Result<(), LogError> {
    create_afresh(disk, PENDING_FILE)?;
    disk.execute(Operation::SyncDirectory)?;
    Ok(())
}

/// Sets aside the `files` that the healed segment `repair` has replaced.
pub(crate) fn finish(
    disk: &mut impl Disk,
    files: Vec<FileName>,
    repair: u64,
) -> Result<(), LogError> {
    for from in files {
        let to = format!("{from}{INFIX}{repair}");
        disk.execute(Operation::Rename { from, to })?;
    }
    disk.execute(Operation::SyncDirectory)?;
    // The first repair has what the node acknowledged. Later ones have what it has fetched since,
    // so the oldest of those go.
    let mut surplus = find(disk)?;
    let repair_of = |name: &FileName| parse_name(name).map(|(_, repair)| repair);
    let mut repairs: BTreeSet<_> = surplus.iter().map(repair_of).collect();
    repairs.pop_first();
    let dropped: Vec<_> = repairs.into_iter().rev().skip(MAX_REPAIRS - 1).collect();
    surplus.retain(|name| dropped.contains(&repair_of(name)));
    surplus.push(PENDING_FILE.to_owned());
    delete_durably(disk, surplus)
}

/// Returns the names of the files that are set aside.
pub(crate) fn find(disk: &mut impl Disk) -> Result<Vec<FileName>, LogError> {
    Ok(list(disk)?.into_iter().map(|(name, _)| name).filter(|name| is_set_aside(name)).collect())
}
