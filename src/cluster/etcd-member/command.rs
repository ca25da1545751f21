//! Command line and environment of etcd.

use std::env;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result};

use crate::peers::{Peers, peer_url, tcp};
use kvraft_config::etcd::{EtcdSettings, NAME_PREFIX, PROCESS_NAME, data_directory};
use kvraft_config::{Members, NodeConfig};

pub fn etcd(config: &NodeConfig, proxy: SocketAddr) -> Result<Command> {
    let directory = Peers::new(config)?.directory;
    let settings = EtcdSettings::read(directory.path())?;
    let founders = Members::read(&directory.members_toml())?.member;
    let (state, members) = match founders.iter().any(|it| it.id == config.node) {
        true => ("new", founders.into_iter().map(|it| (it.id.to_string(), it.address)).collect()),
        false => {
            let mut members = config.join.clone();
            members.insert(config.node.to_string(), config.peer.clone());
            ("existing", members)
        }
    };
    let members = members.iter().map(|(id, at)| Ok(format!("{NAME_PREFIX}{id}={}", peer_url(at)?)));
    let client = config.grpc.context("the node has no port for clients")?;
    let mut command = Command::new(&settings.binary);
    command.arg0(PROCESS_NAME).arg("--data-dir").arg(data_directory(&config.directory)).args([
        format!("--name={NAME_PREFIX}{}", config.node),
        format!("--listen-client-urls=http://{client}"),
        format!("--advertise-client-urls=http://{client}"),
        format!("--listen-peer-urls=http://{}", tcp(&config.peer)?),
        format!("--initial-advertise-peer-urls={}", peer_url(&config.peer)?),
        format!("--initial-cluster={}", members.collect::<Result<Vec<_>>>()?.join(",")),
        format!("--initial-cluster-state={state}"),
        format!("--initial-cluster-token={}", config.cluster),
        format!("--election-timeout={}", config.election_timeout_min_millis),
        format!("--heartbeat-interval={}", config.heartbeat_millis),
    ]);
    command.args(["--logger=zap", "--log-outputs=stderr", "--metrics=extensive"]);
    command.args(&settings.flags);
    // etcd refuses a variable that repeats a flag, and NO_PROXY could exempt a link from faults.
    for (name, _) in env::vars_os() {
        let upper = name.to_string_lossy().to_uppercase();
        let is_flag = upper.starts_with("ETCD_") && upper != "ETCD_UNSUPPORTED_ARCH";
        if is_flag || upper.ends_with("_PROXY") {
            command.env_remove(name);
        }
    }
    command.env("HTTP_PROXY", format!("socks5://{proxy}"));
    Ok(command)
}
