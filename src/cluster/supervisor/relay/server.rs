//! Main function of the relay, which applies the supervisor's configurations.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::task::{JoinHandle, spawn_local, yield_now};
use tokio::time::timeout;

use crate::relay::client::{Client, Shared};
use crate::relay::{leases, port, tokens};
use kvraft_chaos::client::{Target, describe};
use kvraft_config::{Address, ClusterDirectory};
use kvraft_control::relay::{RelayConfig, RelayReport, receive, send};

/// Interval between checks that the cluster's directory still exists.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Time limit for a configuration to arrive, and for the writes that a healed fault releases.
const TIMEOUT: Duration = Duration::from_secs(3);

struct Relay {
    shared: Rc<Shared>,
    clients: BTreeMap<String, Rc<Client>>,
    ports: BTreeMap<SocketAddr, JoinHandle<()>>,
}

/// Runs until `socket`, which is in the cluster's directory, is removed. Needs a `LocalSet`.
pub async fn run(socket: &Path) -> io::Result<()> {
    // Each connection takes three descriptors.
    if let Ok((_, maximum)) = getrlimit(Resource::RLIMIT_NOFILE) {
        let _ = setrlimit(Resource::RLIMIT_NOFILE, maximum, maximum);
    }
    let directory = ClusterDirectory::at(socket.parent().unwrap_or(socket));
    let shared = Rc::new(Shared::new(&directory.map_err(io::Error::other)?));
    let mut relay = Relay { shared, clients: BTreeMap::new(), ports: BTreeMap::new() };
    let listener = kvraft_rpc::listen(&Address::Unix(socket.into())).map_err(io::Error::other)?;
    while socket.exists() {
        let Ok(stream) = timeout(CHECK_INTERVAL, listener.accept()).await else { continue };
        let exchange = async {
            let mut stream = stream?;
            let report = relay.apply(timeout(TIMEOUT, receive(&mut stream)).await??).await;
            timeout(TIMEOUT, send(&mut stream, &report)).await?
        };
        if let Err(error) = exchange.await {
            tracing::warn!(%error, "cannot answer the supervisor");
            tokio::time::sleep(port::RETRY_DELAY).await;
        }
    }
    Ok(())
}

impl Relay {
    async fn apply(&mut self, mut config: RelayConfig) -> RelayReport {
        let mut report = RelayReport::default();
        let mut faults = Vec::new();
        let used: BTreeSet<_> = config.clients.values().flat_map(|ports| ports.values()).collect();
        self.ports.extract_if(.., |at, _| !used.contains(at)).for_each(|(_, task)| task.abort());
        for (name, ports) in &config.clients {
            let client = self.clients.entry(name.clone());
            let client = client.or_insert_with(|| {
                let client = Client::new(name, &self.shared);
                spawn_local(tokens::end_at_faults(client.clone()));
                client
            });
            for (node, address) in ports {
                if let Entry::Vacant(entry) = self.ports.entry(*address) {
                    match port::open(client.clone(), *node, *address) {
                        Ok(task) => drop(entry.insert(task)),
                        Err(_) => report.taken.push(*address),
                    }
                }
            }
            faults.extend(client.faults.all());
            let own = config.faults.iter().filter(|fault| fault.spec.client == *name).collect();
            for fault in client.faults.replace(own) {
                if describe(fault.kind()).target == Target::Leases {
                    spawn_local(leases::end(client.leases.clone(), fault.clone()));
                }
                faults.push(fault);
            }
            let old = self.shared.config.borrow();
            if config.paused != old.paused || config.links.get(name) != old.links.get(name) {
                client.faults.changes.notify();
            }
        }
        self.shared.tls.configure(config.tls);
        self.shared.recorder.configure(config.recording);
        config.token = config.token.or(self.shared.config.take().token);
        self.shared.config.replace(config);

        // The ports and connections must react before the supervisor reports the change as made.
        yield_now().await;
        let removed =
            faults.iter().filter(|fault| fault.is_removed()).map(|fault| fault.until_idle());
        let _ = timeout(TIMEOUT, futures::future::join_all(removed)).await;
        self.shared.recorder.flush();
        report.faults = faults.iter().map(|fault| fault.report()).collect();
        let traffic = self
            .clients
            .iter()
            .map(|(name, client)| (name.clone(), client.traffic.borrow().clone()));
        report.clients = traffic.collect();
        report
    }
}
