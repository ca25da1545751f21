//! The program `etcd` of this machine, and its version.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use kvraft_config::etcd::{self, EtcdSettings};
use kvraft_host::process::path_search::first_program;
use kvraft_supervisor::failure::Failure;

const VERSION_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the absolute path of the `given` etcd, or of the one on `PATH`.
pub fn find_program(given: Option<&Path>) -> Result<PathBuf, Failure> {
    let name = given.unwrap_or(Path::new("etcd"));
    // If the given file is not executable, the attempt to run it says so.
    let given_file = given.filter(|it| it.is_file()).and_then(|it| std::path::absolute(it).ok());
    let found = first_program([name]).or(given_file);
    found.ok_or_else(|| lacks_etcd(format!("cannot find the program {}", name.display())))
}

/// Checks and returns etcd's version. etcd parses its other flags first, so this checks them too.
pub async fn check_program(settings: &EtcdSettings) -> Result<String, Failure> {
    let program = settings.binary.display();
    let mut command = tokio::process::Command::new(&settings.binary);
    command.arg("--version").args(&settings.flags).stdin(Stdio::null()).kill_on_drop(true);
    command.envs(etcd::architecture_variable(env::consts::ARCH));
    let output = tokio::time::timeout(VERSION_TIMEOUT, command.output()).await;
    let output = output.unwrap_or_else(|late| Err(late.into()));
    let output = output.map_err(|error| lacks_etcd(format!("{program} does not run: {error}")))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let first_line = text.lines().next().unwrap_or_default();
    match text.lines().find_map(|line| line.strip_prefix("etcd Version: ")) {
        Some(version) if etcd::minor_version(version) >= Some(4) => Ok(version.to_owned()),
        Some(version) => {
            Err(lacks_etcd(format!("{program} is etcd {version}, which is not supported")))
        }
        None if text.contains("etcd [flags]") => {
            Err(Failure::usage(format!("{program} refuses its flags: {first_line}")))
        }
        None => Err(lacks_etcd(format!("{program} is not etcd: --version printed `{first_line}`"))),
    }
}

fn lacks_etcd(why: String) -> Failure {
    Failure::failed(why).next(
        "install etcd 3.4 or later (apt install etcd-server, or \
         https://etcd.io/docs/latest/install/), or name one with --binary",
    )
}
