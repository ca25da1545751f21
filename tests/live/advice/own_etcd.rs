//! Members of a real etcd that a test starts by hand, as an operator would.

use std::fs::File;
use std::process::{Child, Command, Stdio};

use kvraft_process::port_reservation::choose_port;

use crate::etcd::reference::in_memory;
use crate::support::Home;
use crate::support::node_limit;
use crate::support::wait::wait_until;

/// Returns the etcd that a variable of `make test-system` names.
pub fn program(variable: &str) -> String {
    std::env::var(variable).unwrap_or("etcd".into())
}

/// Process of etcd that is killed when dropped.
pub struct Process(Child);

impl Process {
    pub fn start(home: &Home, variable: &str, arguments: &str) -> Process {
        let log = File::options().create(true).append(true).open(home.path().join("etcd.log"));
        let mut command = Command::new(program(variable));
        command.args(arguments.split_whitespace()).current_dir(home.path());
        command.env_clear().env("ETCD_UNSUPPORTED_ARCH", "arm64");
        Process(command.stdout(Stdio::null()).stderr(log.unwrap()).spawn().unwrap())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub fn free_addresses<const N: usize>() -> [String; N] {
    [(); N].map(|()| choose_port().unwrap().to_string())
}

/// Returns the options of a member. `client` and `peer` are URLs.
pub fn member_options(name: &str, client: &str, peer: &str, everyone: &str) -> String {
    format!(
        "--name {name} --listen-client-urls {client} --advertise-client-urls {client} \
         --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} \
         --initial-cluster {everyone}"
    )
}

/// Cluster whose members are called m1, m2 and so on.
pub struct OwnEtcd {
    processes: Vec<Option<Process>>,
    /// Options of each member.
    options: Vec<String>,
    /// Variable that names the program for the next start of a member.
    pub variable: &'static str,
    /// Addresses at which the members listen for clients.
    pub clients: Vec<String>,
    pub home: Home,
}

impl OwnEtcd {
    /// Prepares `count` members with further `flags`, and starts none.
    pub fn new(variable: &'static str, count: usize, flags: &str) -> OwnEtcd {
        node_limit::reserve(count);
        let addresses = Vec::from_iter((0..count).map(|_| free_addresses::<2>()));
        let members = || (1..).zip(&addresses);
        let everyone = members().map(|(number, [_, peer])| format!("m{number}=http://{peer}"));
        let everyone = Vec::from_iter(everyone).join(",");
        let scheme = if flags.contains("--cert-file") { "https" } else { "http" };
        let options = members().map(|(number, [client, peer])| {
            let client = format!("{scheme}://{client}");
            let own = member_options(
                &format!("m{number}"),
                &client,
                &format!("http://{peer}"),
                &everyone,
            );
            format!("{own} --election-timeout 2000 --bcrypt-cost 4 {flags}")
        });
        OwnEtcd {
            processes: (0..count).map(|_| None).collect(),
            options: options.collect(),
            variable,
            clients: addresses.iter().map(|[client, _]| client.clone()).collect(),
            home: Home::within(in_memory("advice-")),
        }
    }

    /// Starts a cluster without TLS, and waits until it is ready.
    pub fn ready(variable: &'static str, count: usize, flags: &str) -> OwnEtcd {
        let mut etcd = OwnEtcd::new(variable, count, flags);
        etcd.start_all();
        etcd.wait_for_reads();
        etcd
    }

    /// Makes every member advertise the address of the first one, which alone can then be found.
    pub fn advertise_first_only(&mut self) {
        for options in &mut self.options {
            *options += &format!(" --advertise-client-urls http://{}", self.clients[0]);
        }
    }

    pub fn start_all(&mut self) {
        (1..=self.options.len()).for_each(|number| self.start(number, ""));
    }

    /// Starts a member with further `flags`, after it has stopped its old process.
    pub fn start(&mut self, number: usize, flags: &str) {
        self.stop(number);
        let options = format!("{} {flags}", self.options[number - 1]);
        self.processes[number - 1] = Some(Process::start(&self.home, self.variable, &options));
    }

    pub fn stop(&mut self, number: usize) {
        self.processes[number - 1] = None;
    }

    pub fn wait_for_reads(&self) {
        for client in &self.clients {
            let read = ["scan", "--count-only", "--endpoints", client];
            wait_until("a member does not start", || self.home.run(&read).code == 0);
        }
    }

    /// Returns the option that names only one member.
    pub fn option(&self, number: usize) -> String {
        format!("--endpoints {}", self.clients[number - 1])
    }

    /// Adds and starts the learner `extra`. Returns its process and its address for clients.
    pub fn add_learner(&self, flags: &str) -> (Process, String) {
        let [client, peer] = free_addresses();
        let peer = format!("http://{peer}");
        let add =
            ["member", "add", "--learner", "--peer-url", &peer, "--endpoints", &self.clients[0]];
        wait_until("the learner is not added", || self.home.run(&add).code == 0);
        let founders = self.options[0].split_whitespace().find(|word| word.starts_with("m1="));
        let everyone = format!("{},extra={peer}", founders.unwrap());
        let options = member_options("extra", &format!("http://{client}"), &peer, &everyone);
        let options = format!("{options} --initial-cluster-state existing {flags}");
        let process = Process::start(&self.home, self.variable, &options);
        self.home.ok(&["cluster", "wait", "--timeout", "60s", "--endpoints", &self.clients[0]]);
        (process, client)
    }

    /// Starts a gRPC proxy in front of all members. Returns its process and its address.
    pub fn start_proxy(&self) -> (Process, String) {
        let [address] = free_addresses();
        let arguments = format!(
            "grpc-proxy start --endpoints {} --listen-addr {address} \
             --advertise-client-url {address}",
            self.clients.join(",")
        );
        (Process::start(&self.home, self.variable, &arguments), address)
    }
}
