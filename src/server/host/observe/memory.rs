//! Memory that this process may use.

use std::path::Path;

use procfs::process::{LimitValue, Process};
use procfs::{Current, Meminfo};

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// Returns the bytes of memory that the machine has free, or the limit of this process or its
/// cgroup if that is lower.
pub fn available_memory() -> u64 {
    let machine = Meminfo::current().ok().and_then(|it| Some(it.mem_available? + it.swap_free));
    machine.unwrap_or(u64::MAX).min(resource_limit()).min(own_cgroup_limit())
}

/// Returns the bytes that this process can fill: its share of the machine or the cgroup in which
/// `processes` like it run, or its own limit if that is lower.
pub fn memory_limit(processes: u64) -> u64 {
    let machine = Meminfo::current().map_or(u64::MAX, |it| it.mem_total);
    // A resource limit also counts untouched pages, and the allocator rounds a size up by as much
    // as a quarter.
    (machine.min(own_cgroup_limit()) / processes).min(resource_limit() / 4 * 3)
}

fn resource_limit() -> u64 {
    let limits = Process::myself().and_then(|process| process.limits());
    let limits = limits.into_iter().flat_map(|it| [it.max_address_space, it.max_data_size]);
    let in_bytes = limits.filter_map(|limit| match limit.soft_limit {
        LimitValue::Value(bytes) => Some(bytes),
        LimitValue::Unlimited => None,
    });
    in_bytes.min().unwrap_or(u64::MAX)
}

fn own_cgroup_limit() -> u64 {
    let membership = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    cgroup_limit(Path::new(CGROUP_ROOT), &membership).unwrap_or(u64::MAX)
}

/// Returns the lowest limit of a process's cgroups and their parents. `membership` is its list of
/// cgroups, as cgroups(7) describes it. A container may see only the root, which is then its own.
fn cgroup_limit(root: &Path, membership: &str) -> Option<u64> {
    let limit_of = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (hierarchy, files) = match controllers {
            // The kernel throttles a process above the second.
            "" => (root.to_owned(), &["memory.max", "memory.high"][..]),
            "memory" => (root.join("memory"), &["memory.limit_in_bytes"][..]),
            _ => return None,
        };
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        let files = groups.flat_map(|group| files.iter().map(move |file| group.join(file)));
        let read = |file| std::fs::read_to_string(hierarchy.join(file)).ok()?.trim().parse().ok();
        files.filter_map(read).min()
    };
    membership.lines().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_a_cgroup_and_its_parents_applies() {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("system.slice/memory.max", "2000\n"),
            ("system.slice/kvraft.service/memory.max", "max\n"),
            ("system.slice/small.service/memory.max", "1000\n"),
            ("system.slice/high.service/memory.high", "1500\n"),
            ("memory/memory.limit_in_bytes", "3000\n"),
        ] {
            let file = root.path().join(file);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, limit).unwrap();
        }
        for (membership, limit) in [
            ("0::/system.slice/kvraft.service\n", Some(2000)),
            ("0::/system.slice/small.service\n", Some(1000)),
            ("0::/system.slice/high.service\n", Some(1500)),
            ("0::/user.slice\n", None),
            ("5:cpu,cpuacct:/docker/a\n4:memory:/docker/a\n", Some(3000)),
        ] {
            assert_eq!(cgroup_limit(root.path(), membership), limit, "{membership}");
        }
    }
}
