//! `kvctl`: starts and uses clusters, and injects faults into them. See [`kvraft_kvctl`].

use std::process::ExitCode;

use kvraft_host::observe::build_info;

/// Memory allocator. With the system's, the simulator spends an eighth of its time allocating.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    kvraft_host::process::inherited::take_over_signals();
    let commit = option_env!("KVRAFT_PROGRAM_COMMIT").or(option_env!("KVRAFT_COMMIT"));
    build_info::init(env!("KVRAFT_PROFILE"), commit.unwrap_or("unknown"));
    if cfg!(target_feature = "crt-static") {
        kvraft_net::resolver::avoid_nss_modules();
    }
    kvraft_kvctl::main()
}
