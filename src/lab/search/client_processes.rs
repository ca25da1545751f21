//! Processes that the command has started for its named clients.
//!
//! A test often starts the program's members itself, and not as services. Their worst bugs need a
//! pause of the process, which no fault of the network can imitate. A process belongs to a client if
//! it is connected to that client's ports, and to no other client's.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use tokio::time::timeout_at;

use crate::program::RunningProgram;
use kvraft_control::{SupervisorClient, named_clients};
use kvraft_process::{Identity, Process, Signal};
use kvraft_trial::program_link::ProgramLink;

/// Returns the processes of each client that has any to itself.
pub async fn find(
    command: &RunningProgram,
    supervisor: &SupervisorClient,
) -> io::Result<BTreeMap<String, Vec<Identity>>> {
    let mut owners = BTreeMap::new();
    let status = named_clients::status(supervisor).await.map_err(io::Error::other)?;
    for name in status.clients.into_keys() {
        let addresses = named_clients::add(supervisor, &name).await.map_err(io::Error::other)?;
        owners.extend(addresses.iter().map(|address| (address.port(), name.clone())));
    }
    let mut processes = BTreeMap::<_, Vec<_>>::new();
    for (identity, ports) in command.remote_ports()? {
        let clients = BTreeSet::from_iter(ports.iter().filter_map(|port| owners.get(port)));
        if let [client] = Vec::from_iter(clients)[..] {
            processes.entry(client.clone()).or_default().push(identity);
        }
    }
    Ok(processes)
}

/// Waits for the next pause of `client`, and keeps its processes paused until that ends. Calls
/// `on_miss` if the client has no process of its own.
pub async fn pause_next(
    command: &RunningProgram,
    supervisor: &SupervisorClient,
    link: &ProgramLink,
    client: &str,
    on_miss: impl FnOnce(),
) -> io::Result<()> {
    link.changes.wait_for(|| link.fault_of(client).is_some()).await;
    let Some((_, until)) = link.fault_of(client) else { return Ok(()) };
    // The program may have stopped the supervisor.
    let mut found = find(command, supervisor).await.unwrap_or_default();
    let mut processes = Vec::new();
    for identity in found.remove(client).unwrap_or_default() {
        processes.extend(Process::of_identity(&identity)?);
    }
    if processes.is_empty() {
        on_miss();
    }
    processes.iter().try_for_each(|process| process.send(Signal::Pause))?;
    let _ = timeout_at(until, link.changes.wait_for(|| link.fault_of(client).is_none())).await;
    processes.iter().try_for_each(|process| process.send(Signal::Continue))
}
