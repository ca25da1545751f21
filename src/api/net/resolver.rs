//! Lookup of host names that also works in a program which links glibc statically.
//!
//! # The problem
//! glibc loads a shared module for each source that `/etc/nsswitch.conf` lists. In a static
//! program, a module with thread-local variables crashes, and so may one that was built for another
//! glibc. Fedora and Arch list systemd's modules for hosts, users and groups.
//!
//! # The rule
//! A static program uses only the sources that are part of glibc since 2.34: files and DNS. The
//! names that systemd's `myhostname` would add are answered here, because a system that has this
//! module may leave them out of `/etc/hosts`. Other programs use the system's lookup unchanged.

#![allow(unsafe_code, reason = "calls glibc")]

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::sync::atomic::{AtomicBool, Ordering};

/// True after [`avoid_nss_modules`].
static AVOIDS_MODULES: AtomicBool = AtomicBool::new(false);

/// Makes glibc ignore `/etc/nsswitch.conf` in this process. A static program must call this before
/// it starts a thread.
pub fn avoid_nss_modules() {
    #[cfg(target_env = "gnu")]
    {
        use std::ffi::{CStr, c_char, c_int};

        /// Only hosts are looked up today. The other databases are those that the standard library
        /// and `nix` can ask, so that no new call or dependency loads a module.
        const SOURCES: [(&CStr, &CStr); 5] = [
            (c"hosts", c"files dns"),
            (c"services", c"files"),
            (c"passwd", c"files"),
            (c"group", c"files"),
            (c"initgroups", c"files"),
        ];
        unsafe extern "C" {
            /// Declared in glibc's `<nss.h>`. No crate wraps it.
            fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
        }
        for (database, sources) in SOURCES {
            // SAFETY: both arguments are static C strings, which glibc only reads.
            let result = unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
            assert_eq!(result, 0, "glibc has no database {database:?}");
        }
    }
    AVOIDS_MODULES.store(true, Ordering::Relaxed);
}

/// Returns the addresses of a host name or an IP address. Blocks until the system has answered.
pub fn resolve_blocking(name: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let ask_system = || (name, port).to_socket_addrs().map(Vec::from_iter);
    if !AVOIDS_MODULES.load(Ordering::Relaxed) {
        return ask_system();
    }
    let loopback = [IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST)];
    let loopback = || loopback.map(|ip| SocketAddr::new(ip, port)).to_vec();
    // These names must not reach a DNS server (RFC 6761, 6.3).
    if is_localhost(name) {
        let hosts = std::fs::read("/etc/hosts").unwrap_or_default();
        if !is_listed(name, &String::from_utf8_lossy(&hosts)) {
            return Ok(loopback());
        }
    }
    ask_system().or_else(|error| if is_own_name(name) { Ok(loopback()) } else { Err(error) })
}

/// Same as [`resolve_blocking`], but waits on another thread.
pub async fn resolve(name: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = name.parse() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let name = name.to_owned();
    tokio::task::spawn_blocking(move || resolve_blocking(&name, port)).await?
}

fn without_final_dot(name: &str) -> &str {
    name.strip_suffix('.').unwrap_or(name)
}

fn is_localhost(name: &str) -> bool {
    let name = without_final_dot(name).to_ascii_lowercase();
    let name = name.strip_suffix(".localdomain").unwrap_or(&name);
    name == "localhost" || name.ends_with(".localhost")
}

fn is_own_name(name: &str) -> bool {
    let system = rustix::system::uname();
    system.nodename().to_bytes().eq_ignore_ascii_case(without_final_dot(name).as_bytes())
}

/// True if `hosts`, in the format of `/etc/hosts`, has an address for `name`.
fn is_listed(name: &str, hosts: &str) -> bool {
    let entries = hosts.lines().filter_map(|line| line.split('#').next());
    let mut names = entries.flat_map(|entry| entry.split_whitespace().skip(1));
    names.any(|listed| listed.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_and_the_names_below_it_are_recognised() {
        for name in ["localhost", "LocalHost.", "a.localhost", "a.localhost.localdomain"] {
            assert!(is_localhost(name), "{name}");
        }
        for name in ["", "notlocalhost", "localhost.example", "a.localdomain"] {
            assert!(!is_localhost(name), "{name}");
        }
    }

    #[test]
    fn names_and_aliases_are_listed_but_comments_are_not() {
        let hosts = "# 127.0.0.1 localhost\n127.0.0.2\ta.localhost B.localhost # c.localhost\n";
        let names = ["localhost", "a.localhost", "b.localhost", "c.localhost"];
        assert_eq!(names.map(|name| is_listed(name, hosts)), [false, true, true, false]);
    }
}
