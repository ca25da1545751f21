//! Checks of the disk that holds a directory.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::statvfs::statvfs;

use super::finding::DoctorCheck;
use kvraft_text::units::{short_duration, short_size};

/// Free space for the first segments of five nodes, twice. With less, a new cluster may fill the
/// disk at once.
const FREE_WARN: u64 = 1 << 30;
const FREE_FAIL: u64 = 350 << 20;
/// Number of synced writes to measure.
const SYNC_SAMPLES: usize = 20;
/// Median sync time above which every write of the cluster is slow.
const SYNC_WARN: Duration = Duration::from_millis(20);
/// Magic numbers of `tmpfs` and `ramfs` in statfs. Their type there differs between C libraries.
const MEMORY_FILE_SYSTEMS: [u32; 2] = [0x0102_1994, 0x8584_58f6];

/// Checks the disk of `dir`. `how_to_move` is the advice for using another one.
pub fn check(dir: &Path, how_to_move: &str) -> [DoctorCheck; 2] {
    [check_free_space(dir, how_to_move), check_fsync(dir, how_to_move)]
}

fn check_free_space(dir: &Path, how_to_move: &str) -> DoctorCheck {
    const NAME: &str = "disk";
    let free = match statvfs(dir) {
        Ok(disk) => disk.blocks_available() * disk.fragment_size(),
        Err(error) => {
            let advice = format!("make it readable, or {how_to_move}");
            return DoctorCheck::fail(NAME, format!("{}: {error}", dir.display()), advice);
        }
    };
    let finding = format!("{} free at {}", short_size(free), dir.display());
    let advice = format!("free up space, or {how_to_move}: each node preallocates 64 MiB");
    match free {
        FREE_WARN.. => DoctorCheck::ok(NAME, finding),
        FREE_FAIL..FREE_WARN => DoctorCheck::warn(NAME, finding, advice),
        _ => DoctorCheck::fail(NAME, finding, advice),
    }
}

fn check_fsync(dir: &Path, how_to_move: &str) -> DoctorCheck {
    const NAME: &str = "fsync";
    let in_memory = nix::sys::statfs::statfs(dir)
        .is_ok_and(|disk| MEMORY_FILE_SYSTEMS.contains(&(disk.filesystem_type().0 as u32)));
    match time_syncs(dir) {
        Err(error) => DoctorCheck::fail(
            NAME,
            format!("cannot write in {}: {error}", dir.display()),
            format!("make it writable, or {how_to_move}"),
        ),
        Ok(times) if in_memory => DoctorCheck::warn(
            NAME,
            format!("{}, but {} is in memory", describe(&times), dir.display()),
            format!("a power cut loses everything there: {how_to_move}"),
        ),
        Ok(times) if times[times.len() / 2] > SYNC_WARN => DoctorCheck::warn(
            NAME,
            describe(&times),
            "every write waits for this: a faster disk makes a faster cluster",
        ),
        Ok(times) => DoctorCheck::ok(NAME, describe(&times)),
    }
}

fn describe(times: &[Duration]) -> String {
    let (median, worst) = (times[times.len() / 2], times[times.len() - 1]);
    format!("syncing 4 KiB takes {} (worst {})", short_duration(median), short_duration(worst))
}

/// Measures synced writes, and returns their times in ascending order.
fn time_syncs(dir: &Path) -> io::Result<Vec<Duration>> {
    let path = dir.join(format!(".kvraft-doctor-{}", std::process::id()));
    let file = OpenOptions::new().write(true).create_new(true).open(&path)?;
    let times = time_syncs_of(&file);
    fs::remove_file(&path)?;
    times
}

fn time_syncs_of(mut file: &File) -> io::Result<Vec<Duration>> {
    let mut times = Vec::with_capacity(SYNC_SAMPLES);
    for _ in 0..SYNC_SAMPLES {
        let began = Instant::now();
        file.write_all(&[0x5a; 4096])?;
        file.sync_data()?;
        times.push(began.elapsed());
    }
    times.sort_unstable();
    Ok(times)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::CheckStatus;

    #[test]
    fn a_directory_that_can_be_written_passes_and_is_left_clean() {
        let dir = tempfile::tempdir().unwrap();
        assert_ne!(check_fsync(dir.path(), "").verdict, CheckStatus::Fail);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        assert_eq!(check_fsync(&dir.path().join("missing"), "").verdict, CheckStatus::Fail);
    }
}
