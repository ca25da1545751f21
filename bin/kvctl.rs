//! `kvctl`: starts and uses clusters, and injects faults into them. See [`kvraft::cli`].

use std::process::ExitCode;

/// Memory allocator. With the system's, the simulator spends an eighth of its time allocating.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    kvraft::cli::main()
}
