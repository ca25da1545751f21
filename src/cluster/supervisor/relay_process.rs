//! Process of the relay for named clients.

use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use tokio::time::{sleep, timeout};

use kvraft_config::{Address, ClusterDirectory, ignore_not_found};
use kvraft_control::relay::{RelayConfig, RelayReport, receive, relay_socket, send};
use kvraft_host::process::program::own_program;
use kvraft_host::process::spawn::{detached, program};
use kvraft_host::process::{Identity, Process};

const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

pub fn running(directory: &ClusterDirectory) -> io::Result<Vec<Identity>> {
    kvraft_host::process::running("kvsupd", &relay_socket(directory))
}

/// Configures the relay, and starts it first if it does not run.
pub async fn configure(
    directory: &ClusterDirectory,
    config: &RelayConfig,
) -> Result<RelayReport, String> {
    let (socket, log) = (relay_socket(directory), directory.path().join("relay.log"));
    let (address, mut is_started) = (Address::Unix(socket.clone()), false);
    let exchange = async {
        loop {
            if let Ok(mut stream) = kvraft_rpc::connect(&address).await {
                send(&mut stream, config).await?;
                return receive(&mut stream).await;
            }
            if !is_started && running(directory)?.is_empty() {
                let mut command = program("kvsupd").map_or_else(|_| own_program(), Command::new);
                command.arg("--relay").arg(&socket).current_dir(directory.path());
                let process = Process::of_child(detached(command, &log)?)?;
                tokio::task::spawn_local(async move { process.ended().await });
                is_started = true;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let report = timeout(TIMEOUT, exchange).await.unwrap_or_else(|late| Err(late.into()));
    report.map_err(|why| format!("the relay does not answer ({why}): see {}", log.display()))
}

/// Stops a relay that runs another program than this process. A relay outlives its supervisor, so
/// it would otherwise keep the old version's rules after an upgrade.
pub async fn stop_if_outdated(directory: &ClusterDirectory) -> io::Result<()> {
    let program_of = |pid: u32| {
        let file = fs::metadata(format!("/proc/{pid}/exe"))?;
        io::Result::Ok((file.dev(), file.ino()))
    };
    for relay in running(directory)? {
        if program_of(relay.pid)? != program_of(std::process::id())? {
            return stop(directory).await;
        }
    }
    Ok(())
}

pub async fn stop(directory: &ClusterDirectory) -> io::Result<()> {
    kvraft_host::process::stop(&running(directory)?, Duration::ZERO).await?;
    ignore_not_found(fs::remove_file(relay_socket(directory)))
}
