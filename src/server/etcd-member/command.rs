//! Command line and environment of etcd.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result};

use crate::joining::members_that_expect;
use crate::peers::{Peers, peer_url, tcp};
use kvraft_config::etcd::{
    CLIENT_SOCKET, EtcdSettings, FORCE_NEW_CLUSTER_FLAG, LAST_FIXED_FLAG, NAME_PREFIX, PEER_SOCKET,
    PROCESS_NAME, architecture_variable, command_file, data_directory, force_new_cluster_file,
    has_log, shell_line,
};
use kvraft_config::{Members, NodeConfig};

pub fn etcd(config: &NodeConfig, proxy: SocketAddr) -> Result<Command> {
    let peers = Peers::new(config)?;
    let settings = EtcdSettings::read(peers.directory.path())?.of_member(config.node);
    let (state, members) = initial_cluster(config, &peers)?;
    let client = config.grpc.context("the node has no port for clients")?;
    let mut command = Command::new(&settings.binary);
    command.arg0(PROCESS_NAME).arg("--data-dir").arg(data_directory(&config.directory)).args([
        format!("--name={NAME_PREFIX}{}", config.node),
        format!("--listen-client-urls=http://{client}"),
        format!("--advertise-client-urls=http://{client}"),
        format!("--listen-peer-urls=http://{}", tcp(&config.peer)?),
        format!("--initial-advertise-peer-urls={}", peer_url(&config.peer)?),
        format!("--initial-cluster={}", members.join(",")),
        format!("--initial-cluster-state={state}"),
        format!("--initial-cluster-token={}", config.cluster),
        format!("--election-timeout={}", config.election_timeout_min_millis),
        format!("--heartbeat-interval={}", config.heartbeat_millis),
    ]);
    command.args(["--logger=zap", "--log-outputs=stderr", LAST_FIXED_FLAG]);
    command.args(&settings.flags);
    if force_new_cluster_file(&config.directory).exists() {
        command.arg(FORCE_NEW_CLUSTER_FLAG);
    }
    // etcd must start on a full disk too.
    let _ = fs::write(command_file(&config.directory), shell_line(&command) + "\n");
    // The sidecar serves the ports. A repeated flag replaces the earlier one.
    command.current_dir(&config.directory).args([
        format!("--listen-client-urls=unix://{CLIENT_SOCKET}"),
        format!("--listen-peer-urls=unix://{PEER_SOCKET}"),
    ]);
    // etcd refuses a variable that repeats a flag, and NO_PROXY could exempt a link from faults.
    for (name, _) in env::vars_os() {
        let upper = name.to_string_lossy().to_uppercase();
        let is_flag = upper.starts_with("ETCD_") && upper != "ETCD_UNSUPPORTED_ARCH";
        if is_flag || upper.ends_with("_PROXY") {
            command.env_remove(name);
        }
    }
    command.envs(architecture_variable(env::consts::ARCH));
    command.env("HTTP_PROXY", format!("socks5://{proxy}"));
    Ok(command)
}

/// Returns `--initial-cluster-state` and the entries of `--initial-cluster`. etcd ignores both once
/// it has a log.
fn initial_cluster(config: &NodeConfig, peers: &Peers) -> Result<(&'static str, Vec<String>)> {
    let founders = Members::read(&peers.directory.members_toml())?.member;
    let is_founder = founders.iter().any(|it| it.id == config.node);
    // At the founding, no member answers before the others have started.
    let is_founding = is_founder && !command_file(&config.directory).exists();
    if !is_founding
        && !has_log(&config.directory)
        && let Some(members) = members_that_expect(config, peers)?
    {
        return Ok(("existing", members));
    }
    let (state, members) = match is_founder {
        true => ("new", founders.into_iter().map(|it| (it.id.to_string(), it.address)).collect()),
        false => {
            let mut members = config.join.clone();
            members.insert(config.node.to_string(), config.peer.clone());
            ("existing", members)
        }
    };
    let members = members.iter().map(|(id, at)| Ok(format!("{NAME_PREFIX}{id}={}", peer_url(at)?)));
    Ok((state, members.collect::<Result<_>>()?))
}
