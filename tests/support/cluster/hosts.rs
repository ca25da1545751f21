//! Nodes that run without a supervisor: standalone nodes, and the members of an external etcd.

use std::fs;
use std::path::PathBuf;

use kvraft_host::process::port_reservation::choose_port;

use crate::support::background::Background;
use crate::support::caller::{Caller, Words};
use crate::support::home::Home;
use crate::support::programs::{KVNODE, in_own_session};

/// Ports of every standalone node. An etcd on this machine may hold the default ones on all
/// addresses.
const CLIENT_PORT: u16 = 23879;
const PEER_PORT: u16 = CLIENT_PORT + 1;
const HTTP_PORT: u16 = CLIENT_PORT + 2;

/// Stands in for ssh, and passes its arguments through a shell as ssh does. The file `HOST.dead`
/// makes a host unreachable.
pub(super) const SSH: &str = r#"while [ "${1#-}" != "$1" ]; do [ "$1" = -o ] && shift; shift; done
export HOST=$1 KVRAFT_DATA=$KVRAFT_HOME/$1; shift
[ ! -e "$KVRAFT_DATA.dead" ] || { echo "no route to $HOST" >&2; exit 255; }
exec sh -c "exec $(echo "$*" | sed "s|/var/lib/kvraft/data|$KVRAFT_DATA|")""#;

/// One node. A change of a field takes effect at its next start.
pub struct Host {
    /// A standalone node's IP address, or `m1`, `m2` and so on in an etcd.
    pub name: String,
    /// Addresses, as `host:port`.
    pub client: String,
    pub peer: String,
    pub http: String,
    pub data: PathBuf,
    pub program: String,
    /// Value of `--peers`, or of etcd's `--initial-cluster`.
    pub peers: String,
    /// Further options. For etcd, they override the usual ones.
    pub options: String,
    /// Text of a standalone node's file of settings.
    pub settings: String,
    pub process: Option<Background>,
    is_etcd: bool,
    home: PathBuf,
}

/// Returns a loopback address with a port that no other test uses.
pub fn free_address() -> String {
    choose_port().unwrap().to_string()
}

impl Host {
    /// Returns hosts in the order of their nodes' IDs.
    pub fn standalone(home: &Home, count: u32, options: &str, settings: &str) -> Vec<Host> {
        let new_name = |_| {
            let [a, b, c] = [(); 3].map(|()| rand::random_range(2..250));
            format!("127.{a}.{b}.{c}")
        };
        let mut names = Vec::from_iter((0..count).map(new_name));
        names.sort();
        let peers = Vec::from_iter(names.iter().map(|name| format!("{name}:{PEER_PORT}")));
        let host = |name: String| Host {
            client: format!("{name}:{CLIENT_PORT}"),
            peer: format!("{name}:{PEER_PORT}"),
            http: format!("{name}:{HTTP_PORT}"),
            data: home.path().join(&name),
            name,
            program: KVNODE.to_owned(),
            peers: peers.join(","),
            options: options.to_owned(),
            settings: settings.to_owned(),
            process: None,
            is_etcd: false,
            home: home.path().to_owned(),
        };
        names.into_iter().map(host).collect()
    }

    pub fn of_etcd(home: &Home, count: u32, program: &str, flags: &str) -> Vec<Host> {
        let member = |number| Host::etcd_member(home, &format!("m{number}"), program, flags);
        let mut hosts = Vec::from_iter((1..=count).map(member));
        let peers = Vec::from_iter(hosts.iter().map(|host| host.peers.as_str())).join(",");
        hosts.iter_mut().for_each(|host| host.peers = peers.clone());
        hosts
    }

    /// Returns a member that lists only itself.
    pub fn etcd_member(home: &Home, name: &str, program: &str, flags: &str) -> Host {
        let client = free_address();
        let peer = free_address();
        Host {
            name: name.to_owned(),
            peers: format!("{name}=http://{peer}"),
            http: client.clone(),
            client,
            peer,
            data: home.path().join(format!("{name}.etcd")),
            program: program.to_owned(),
            options: flags.to_owned(),
            settings: String::new(),
            process: None,
            is_etcd: true,
            home: home.path().to_owned(),
        }
    }

    /// Kills the node if it runs, and starts it. It does not wait for the node.
    pub fn start(&mut self) {
        self.kill();
        let mut command = Caller::default().prepare(in_own_session(&self.program));
        // Without this variable, older etcd versions refuse to run on CPUs other than x86.
        command.env("ETCD_UNSUPPORTED_ARCH", "arm64").current_dir(&self.home);
        let usual = if self.is_etcd { self.etcd_options() } else { self.kvnode_options() };
        command.args(usual.words()).args(self.options.words());
        self.process = Some(Background::start_logging(command, &self.log()));
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    pub fn log(&self) -> PathBuf {
        self.home.join(format!("{}.stderr", self.name))
    }

    fn kvnode_options(&self) -> String {
        let Host { name, peers, .. } = self;
        let data = self.data.display();
        let settings = format!("{data}.toml");
        fs::write(&settings, &self.settings).unwrap();
        format!("run --insecure --host {name} --peers {peers} --data {data} --settings {settings}")
    }

    fn etcd_options(&self) -> String {
        let Host { name, peer, peers, .. } = self;
        let data = self.data.display();
        let scheme = if self.options.contains("--cert-file") { "https" } else { "http" };
        let client = format!("{scheme}://{}", self.client);
        format!(
            "--name {name} --data-dir {data} --initial-cluster {peers} \
             --listen-client-urls {client} --advertise-client-urls {client} \
             --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer} \
             --logger zap --bcrypt-cost 4"
        )
    }
}
