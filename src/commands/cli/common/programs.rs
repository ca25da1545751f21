//! Checks of the programs that run a local cluster.

use std::sync::Once;

use crate::output;
use kvraft_host::process::cargo_run::BuildDirectory;
use kvraft_host::process::spawn::program;
use kvraft_supervisor::launch::LaunchError;

const PROGRAMS: [&str; 2] = ["kvsupd", "kvnode"];

/// Fails if a program is missing. A cluster that was created without them would stay behind, and
/// refuse other settings.
pub fn check_present() -> Result<(), LaunchError> {
    for name in PROGRAMS {
        program(name)?;
    }
    Ok(())
}

/// Warns if `cargo run` has built kvctl from newer sources than the other programs.
pub fn warn_if_outdated() {
    // An experiment may start hundreds of clusters.
    static CHECK: Once = Once::new();
    CHECK.call_once(|| {
        let Some(directory) = BuildDirectory::of_this_process() else { return };
        let outdated: Vec<_> =
            PROGRAMS.into_iter().filter(|name| directory.is_older_than_kvctl(name)).collect();
        if !outdated.is_empty() {
            output::warn(format!(
                "the sources of {} have changed, but `cargo run` builds only kvctl: run `{}`, and \
                 start the cluster again",
                outdated.join(" and "),
                directory.build_command()
            ));
        }
    });
}
