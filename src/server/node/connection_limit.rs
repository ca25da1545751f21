//! Limit for the connections of etcd clients, which depends on the available file descriptors.
//!
//! A process starts with a soft limit that is low for historical reasons: `select` supports no
//! descriptors from 1024 on. It may raise this limit up to the hard limit, as servers do.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Number of descriptors reserved for other purposes, but at most a quarter of all: clients of the
/// native API, peers, operators, readers of the metrics, the log and the snapshots.
const RESERVED_DESCRIPTORS: u64 = 1536;

/// Maximum number of connections unless the configuration sets a higher one. An idle connection
/// takes about 20 KiB of memory.
const DEFAULT_MAX_CONNECTIONS: u64 = 32_768;

/// Returns the number of connections that are `configured`, or fewer if there are not enough
/// descriptors. Raises the limit on open files as far as possible.
pub fn max_connections(configured: Option<u32>) -> usize {
    let room = raise_open_file_limit().map_or(DEFAULT_MAX_CONNECTIONS, room);
    let wanted = configured.map_or(DEFAULT_MAX_CONNECTIONS, u64::from);
    if configured.is_some() && wanted > room {
        tracing::warn!(
            "`max_connections` is {wanted}, but there are file descriptors for only {room} \
             connections: raise the hard limit on open files (`ulimit -Hn`)"
        );
    }
    wanted.min(room) as usize
}

/// Raises the limit on open files of this process, and returns it.
fn raise_open_file_limit() -> Option<u64> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    match setrlimit(Resource::RLIMIT_NOFILE, hard, hard) {
        Ok(()) => Some(hard),
        Err(error) => {
            tracing::warn!(%error, "cannot raise the limit on open files from {soft} to {hard}");
            Some(soft)
        }
    }
}

fn room(descriptors: u64) -> u64 {
    descriptors - RESERVED_DESCRIPTORS.min(descriptors / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_connection_limit_follows_the_raised_descriptor_limit() {
        assert_eq!([0, 100, 1024, 8192, u64::MAX].map(room), [0, 75, 768, 6656, u64::MAX - 1536]);
        let most = max_connections(None);
        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
        assert_eq!((soft, most as u64), (hard, room(hard).min(DEFAULT_MAX_CONNECTIONS)));
        assert_eq!(max_connections(Some(10)), 10);
        assert_eq!(max_connections(Some(u32::MAX)) as u64, room(hard).min(u32::MAX.into()));
    }
}
