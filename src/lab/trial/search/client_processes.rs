//! Processes that the command has started for its named clients.
//!
//! A test often starts the program's members itself, and not as services. Their worst bugs need a
//! pause of the process, which no fault of the network can imitate. A process belongs to a client
//! if it is connected to that client's ports, and to no other client's.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use tokio::time::timeout_at;

use crate::program_link::ProgramLink;
use crate::search::program::RunningProgram;
use kvraft_control::{SupervisorClient, named_clients};
use kvraft_host::process::{Identity, Process, Signal};

/// Processes of a command, each with all clients that it has been seen to act as.
#[derive(Default)]
pub struct ClientProcesses(Vec<(Identity, BTreeSet<String>)>);

impl ClientProcesses {
    /// Adds the connections that exist now.
    pub async fn update(
        &mut self,
        command: &RunningProgram,
        supervisor: &SupervisorClient,
    ) -> io::Result<()> {
        let status = named_clients::status(supervisor).await.map_err(io::Error::other)?;
        let mut owners = BTreeMap::new();
        for name in status.clients.into_keys() {
            let addresses =
                named_clients::add(supervisor, &name).await.map_err(io::Error::other)?;
            owners.extend(addresses.iter().map(|address| (address.port(), name.clone())));
        }
        for (identity, ports) in command.remote_ports()? {
            let clients = ports.iter().filter_map(|port| owners.get(port).cloned());
            match self.0.iter_mut().find(|(known, _)| *known == identity) {
                Some((_, known)) => known.extend(clients),
                None => self.0.push((identity, clients.collect())),
            }
        }
        Ok(())
    }

    /// Returns the processes that have acted as a single client, each with that client.
    pub fn exclusive(&self) -> impl Iterator<Item = (&Identity, &String)> {
        let exclusive = self.0.iter().filter(|(_, clients)| clients.len() == 1);
        exclusive.filter_map(|(identity, clients)| Some((identity, clients.first()?)))
    }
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
    let mut found = ClientProcesses::default();
    // The program may have stopped the supervisor. The pause then misses.
    let _ = found.update(command, supervisor).await;
    let mut processes = Vec::new();
    for (identity, _) in found.exclusive().filter(|(_, name)| *name == client) {
        processes.extend(Process::of_identity(identity)?);
    }
    if processes.is_empty() {
        on_miss();
    }
    processes.iter().try_for_each(|process| process.send(Signal::Pause))?;
    let _ = timeout_at(until, link.changes.wait_for(|| link.fault_of(client).is_none())).await;
    processes.iter().try_for_each(|process| process.send(Signal::Continue))
}
