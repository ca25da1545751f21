//! The supervisor's process management. A shell script replaces `kvnode`, and fails on request in
//! ways that are rare in a real node.
//!
//! The script never answers on a control socket, so its nodes stay `starting`. The tests check
//! which processes run, which are restarted, and what is left behind.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_control::{
    Action, ClusterStatus, ControlError, Event, EventKind, MembershipIntent, NodeState, Retired,
    State, Stopped, SupervisorClient,
};
use kvraft_host::process::Identity;
use kvraft_supervisor::leak_check;
use kvraft_supervisor::state::{Retirement, StateFile};
use kvraft_types::NodeId;
use nix::sys::signal::{SIGINT, SIGKILL, SIGSTOP, SIGTERM, Signal, kill};
use nix::unistd::Pid;

use crate::support::programs::write_executable;
use crate::support::wait::wait_for_async;
use crate::support::{Background, Home, block_on, decode_output, wait_for, wait_until};

/// Fake node, controlled by files in its directory: `exit` (exit at once with this code),
/// `stubborn` (ignore SIGTERM), `no-init` (fail to initialise).
const FAKE_NODE: &str = r#"#!/bin/sh
directory=$(dirname "$3")
if [ "$1" = init ]; then
    [ -e "$directory/no-init" ] && { echo "the disk is full of eels" >&2; exit 78; }
    [ -e "$directory/initialised" ] && { echo "initialised twice" >&2; exit 78; }
    echo "$@" >"$directory/initialised"
    exit 0
fi
if [ -e "$directory/exit" ]; then
    echo "log/7.seg is corrupt" >&2
    exit "$(cat "$directory/exit")"
fi
trap 'exit 0' TERM
[ -e "$directory/stubborn" ] && trap '' TERM
touch "$directory/up"
while :; do sleep 0.02; done
"#;

/// A `kvsupd` with fake nodes. It is the test's own child, so that its exit code is known.
struct Supervisor {
    directory: ClusterDirectory,
    process: Option<Background>,
    home: Home,
}

impl Supervisor {
    /// Creates a cluster's directory and starts nothing.
    fn create(nodes: u32) -> Supervisor {
        let home = Home::new();
        write_executable(&home.path().join(".fake/kvnode"), FAKE_NODE);
        let directory = ClusterDirectory::at(home.path().join(".fake/cluster")).unwrap();
        directory.create().unwrap();
        let mut config = ClusterConfig::new("cluster".parse().unwrap(), nodes);
        config.supervisor.stop_grace_millis = 300;
        config.supervisor.backoff_min_millis = 10;
        fs::write(directory.cluster_toml(), config.to_commented_toml()).unwrap();
        Supervisor { directory, process: None, home }
    }

    fn command(&self, options: &str) -> Command {
        let mut command = self.home.tool(env!("CARGO_BIN_EXE_kvsupd"), options);
        command.arg("--directory").arg(self.directory.path());
        command.env("KVRAFT_BIN_DIR", self.home.file(".fake"));
        command
    }

    fn start(&mut self) {
        self.start_with("");
    }

    fn start_with(&mut self, options: &str) {
        assert!(self.process.is_none());
        self.process = Some(Background::start(self.command(options)));
        wait_until("the supervisor's socket", || self.directory.supervisor_socket().exists());
    }

    fn up(nodes: u32) -> Supervisor {
        let mut supervisor = Supervisor::create(nodes);
        supervisor.start();
        supervisor.wait("every node to run", |status| {
            status.nodes.iter().all(|node| supervisor.is_up(node))
        });
        supervisor
    }

    /// Returns true if the script has installed its signal handlers.
    fn is_up(&self, node: &NodeState) -> bool {
        node.pid.is_some() && self.directory.node(node.node).path().join("up").exists()
    }

    fn with_client<T, F: Future<Output = T>>(&self, ask: impl FnOnce(SupervisorClient) -> F) -> T {
        let address = self.directory.supervisor_address();
        block_on(async {
            // A killed supervisor's stale socket remains until the new one replaces it.
            ask(wait_for_async(async || SupervisorClient::connect(&address).await).await).await
        })
    }

    fn status(&self) -> ClusterStatus {
        self.with_client(|client| async move { client.status().await.unwrap() })
    }

    fn events(&self) -> Vec<Event> {
        let ask = |client: SupervisorClient| async move {
            client.events(0, 1000, Duration::ZERO).await.unwrap()
        };
        self.with_client(ask)
    }

    fn act(&self, node: u64, action: Action) -> Result<NodeId, String> {
        self.with_client(|client| async move { client.act(Some(NodeId(node)), action, true).await })
            .map_err(|error| error.to_string())
    }

    fn down(&mut self) -> Vec<Stopped> {
        let stopped = self.with_client(|client| async move { client.down(None).await.unwrap() });
        self.wait_for_success();
        assert!(leak_check::find_leaks(&self.directory).unwrap().is_clean());
        stopped
    }

    fn wait_for_success(&mut self) {
        assert_eq!(self.process.take().unwrap().wait_for_exit().code, 0);
    }

    fn kill(&mut self) {
        self.process = None;
    }

    fn assert_start_fails(&self, text: &str) {
        let ended = decode_output(self.command("").output().unwrap());
        assert!(ended.code != 0 && ended.err.contains(text), "{ended:?}");
    }

    fn wait(&self, what: &str, test: impl Fn(&ClusterStatus) -> bool) -> ClusterStatus {
        wait_for(|| match self.status() {
            status if test(&status) => Ok(status),
            status => Err(format!("{what}: {status:#?}")),
        })
    }

    fn node(&self, id: u64) -> NodeState {
        self.status().node(NodeId(id)).unwrap().clone()
    }

    fn file(&self, node: u64, name: &str) -> PathBuf {
        self.directory.node(NodeId(node)).path().join(name)
    }
}

pub(super) fn processes(directory: &ClusterDirectory) -> Vec<Identity> {
    let mut found = kvraft_host::process::running("kvsupd", directory.path()).unwrap();
    for node in 1..=9 {
        let toml = directory.node(NodeId(node)).node_toml();
        found.extend(kvraft_host::process::running("kvnode", &toml).unwrap());
    }
    found
}

fn send(pid: u32, signal: Signal) {
    let _ = kill(Pid::from_raw(pid as i32), signal);
}

fn pids(status: &ClusterStatus) -> Vec<u32> {
    status.nodes.iter().filter_map(|node| node.pid).collect()
}

#[test]
fn a_node_missing_from_the_state_file_is_found_and_adopted() {
    let mut supervisor = Supervisor::up(2);
    let before = pids(&supervisor.status());
    supervisor.kill();
    // Simulate a supervisor crash between starting a node and recording its process.
    let path = supervisor.directory.supervisor_json();
    let mut json: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    json["nodes"]["2"]["process"] = serde_json::Value::Null;
    fs::write(&path, json.to_string()).unwrap();
    supervisor.start();
    assert_eq!(pids(&supervisor.status()), before);
    supervisor.down();
}

#[test]
fn crashes_are_counted_and_requested_kills_are_not() {
    let mut supervisor = Supervisor::up(1);
    for _ in 0..6 {
        let before = supervisor.node(1).pid;
        assert_eq!(supervisor.act(1, Action::Kill), Ok(NodeId(1)));
        supervisor.wait("its successor", |status| {
            status.nodes[0].pid.is_some() && status.nodes[0].pid != before
        });
    }
    let node = supervisor.node(1);
    assert_eq!((node.restarts, node.state), (0, State::Starting));
    assert_eq!(node.last_exit.as_deref(), Some("signal 9 (SIGKILL)"));
    fs::write(supervisor.file(1, "exit"), "1").unwrap();
    send(node.pid.unwrap(), SIGKILL);
    let status =
        supervisor.wait("its being given up", |it| it.nodes[0].state == State::CrashLooping);
    let problem = status.nodes[0].problem.clone().unwrap();
    assert!(problem.starts_with("5 crashes within 30s"), "{problem}");
    assert!(problem.ends_with("log/7.seg is corrupt"), "{problem}");
    // The node stays down until an operator acts, even under a new supervisor.
    let state = || fs::read_to_string(supervisor.directory.supervisor_json()).unwrap();
    wait_until("its being given up to be written down", || state().contains("5 crashes within"));
    supervisor.kill();
    supervisor.start();
    assert_eq!(supervisor.node(1).state, State::CrashLooping);
    assert!(supervisor.node(1).problem.is_some_and(|again| again == problem));
    supervisor.down();
}

#[test]
fn a_refusal_to_run_is_final_and_says_why() {
    let mut supervisor = Supervisor::up(1);
    fs::write(supervisor.file(1, "exit"), "78").unwrap();
    fs::create_dir_all(supervisor.file(1, "log")).unwrap();
    fs::write(supervisor.file(1, "log/7.seg"), "").unwrap();
    send(supervisor.node(1).pid.unwrap(), SIGKILL);
    let status =
        supervisor.wait("its being given up", |it| it.nodes[0].state == State::CrashLooping);
    assert_eq!(
        status.nodes[0].problem.as_deref(),
        Some("it refuses to run: its data is missing: log/7.seg is corrupt")
    );
    let error = supervisor.act(1, Action::Start).unwrap_err();
    assert!(error.contains("is crash-looping: it refuses to run"), "{error}");
    supervisor.down();
}

#[test]
fn a_node_that_cannot_be_initialised_says_why_and_is_initialised_once() {
    let mut supervisor = Supervisor::create(1);
    supervisor.directory.node(NodeId(1)).create().unwrap();
    fs::write(supervisor.file(1, "no-init"), "").unwrap();
    // `nodes/` without `supervisor.json` is not a new cluster, so nothing is started.
    supervisor.assert_start_fails("is missing although");

    let config = ClusterConfig::read(&supervisor.directory.cluster_toml()).unwrap();
    let state = StateFile::new(&config, &supervisor.directory).unwrap();
    state.write(&supervisor.directory.supervisor_json()).unwrap();
    supervisor.start();
    let status =
        supervisor.wait("its being given up", |it| it.nodes[0].state == State::CrashLooping);
    let problem = status.nodes[0].problem.clone().unwrap();
    assert!(problem.ends_with("the disk is full of eels"), "{problem}");
    supervisor.down();

    fs::remove_file(supervisor.file(1, "no-init")).unwrap();
    for _ in 0..2 {
        // The second start must not initialise the node again: the script would refuse.
        supervisor.start();
        supervisor.wait("the node", |status| supervisor.is_up(&status.nodes[0]));
        supervisor.down();
    }
}

#[test]
fn a_stopped_node_stays_down_until_started_or_the_next_up() {
    let mut supervisor = Supervisor::up(2);
    assert_eq!(supervisor.act(2, Action::Stop), Ok(NodeId(2)));
    assert_eq!(supervisor.node(2).state, State::Stopped);
    assert!(supervisor.act(2, Action::Kill).unwrap_err().contains("it is stopped"));
    assert!(supervisor.act(3, Action::Kill).unwrap_err().contains("the nodes are 1 to 2"));
    supervisor.kill();
    supervisor.start();
    assert_eq!(supervisor.node(2).state, State::Stopped);
    let stopped = supervisor.down();
    assert_eq!(stopped[1].how, "was not running");
    supervisor.start();
    supervisor.wait("node 2", |status| status.nodes[1].pid.is_some());
    supervisor.down();
}

#[test]
fn a_paused_node_is_reported_and_stops_with_the_others() {
    let mut supervisor = Supervisor::up(2);
    assert_eq!(supervisor.act(1, Action::Pause), Ok(NodeId(1)));
    assert_eq!(supervisor.node(1).state, State::Paused);
    supervisor.kill();
    supervisor.start();
    assert_eq!(supervisor.node(1).state, State::Paused);
    assert_eq!(supervisor.act(1, Action::Resume), Ok(NodeId(1)));
    assert_eq!(supervisor.node(1).state, State::Running);
    assert_eq!(supervisor.act(1, Action::Pause), Ok(NodeId(1)));
    assert_eq!(supervisor.down()[0].how, "stopped");
}

#[test]
fn an_unresponsive_node_is_reported_and_not_killed() {
    let mut supervisor = Supervisor::create(1);
    let mut config = ClusterConfig::read(&supervisor.directory.cluster_toml()).unwrap();
    config.supervisor.unresponsive_after_millis = 100;
    fs::write(supervisor.directory.cluster_toml(), config.to_commented_toml()).unwrap();
    supervisor.start();
    let before = supervisor.wait("the node", |status| supervisor.is_up(&status.nodes[0]));
    // An adopted node is assumed to be healthy until it fails to answer.
    supervisor.kill();
    supervisor.start();
    let silent =
        supervisor.wait("the report", |status| status.nodes[0].state == State::Unresponsive);
    assert_eq!(pids(&silent), pids(&before));
    assert_eq!(
        silent.nodes[0].problem.as_deref(),
        Some("alive, but has not answered for over 100ms")
    );
    // After a SIGSTOP from another process, the node is reported as paused, not unresponsive.
    send(supervisor.node(1).pid.unwrap(), SIGSTOP);
    supervisor.wait("the pause", |status| status.nodes[0].state == State::Paused);
    supervisor.down();
}

#[test]
fn a_node_that_ignores_sigterm_is_killed_after_the_grace_period() {
    let mut supervisor = Supervisor::create(2);
    supervisor.start();
    // The first incarnation may start before the file exists.
    wait_until("node 2's directory", || supervisor.directory.node(NodeId(2)).path().exists());
    fs::write(supervisor.file(2, "stubborn"), "").unwrap();
    supervisor.wait("nodes", |status| status.nodes.iter().all(|node| supervisor.is_up(node)));
    fs::remove_file(supervisor.file(2, "up")).unwrap();
    supervisor.act(2, Action::Kill).unwrap();
    supervisor.wait("node 2", |status| supervisor.is_up(&status.nodes[1]));
    let stopped = supervisor.down();
    let how: Vec<&str> = stopped.iter().map(|stopped| stopped.how.as_str()).collect();
    assert_eq!(how, ["stopped", "killed after 300ms"]);
}

#[test]
fn a_second_supervisor_is_refused_and_harms_nothing() {
    let mut supervisor = Supervisor::up(1);
    let before = pids(&supervisor.status());
    supervisor.assert_start_fails("another supervisor is running");
    assert_eq!(pids(&supervisor.status()), before);
    supervisor.down();
}

#[test]
fn stale_state_after_a_power_cut_harms_no_other_process() {
    let mut supervisor = Supervisor::up(2);
    supervisor.down();
    // Simulate a power cut: the file lists processes of an earlier boot whose pids have been
    // reused, and stale sockets remain.
    let path = supervisor.directory.supervisor_json();
    let mut json: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let mut bystander = Background::start(Command::new("cat"));
    let pid = bystander.pid().as_raw().cast_unsigned();
    let mut stale = Identity::of(pid).unwrap().unwrap();
    stale.boot = "00000000-0000-0000-0000-000000000000".into();
    json["mode"] = "up".into();
    json["supervisor"] = serde_json::to_value(&stale).unwrap();
    json["nodes"]["1"]["process"] = serde_json::to_value(&stale).unwrap();
    fs::write(&path, json.to_string()).unwrap();
    let socket = supervisor.directory.node(NodeId(1)).socket("peer");
    drop(crate::support::at_socket(&socket, std::os::unix::net::UnixListener::bind).unwrap());
    supervisor.start();
    let status = supervisor.wait("nodes", |status| pids(status).len() == 2);
    assert!(!pids(&status).contains(&pid));
    assert!(!socket.exists(), "the stale socket is gone");
    assert!(supervisor.events().iter().any(|event| event.kind == EventKind::StaleState));
    supervisor.down();
    assert!(!bystander.has_exited(), "the unrelated process still runs");
}

#[test]
fn a_signal_stops_the_nodes_only_in_the_foreground() {
    let mut supervisor = Supervisor::up(2);
    let before = pids(&supervisor.status());
    supervisor.process.as_ref().unwrap().signal(SIGTERM);
    supervisor.wait_for_success();
    // The process list may be briefly out of date.
    wait_until("the two nodes alone", || processes(&supervisor.directory).len() == 2);
    supervisor.start_with("--foreground");
    assert_eq!(pids(&supervisor.status()), before);
    supervisor.process.as_ref().unwrap().signal(SIGINT);
    supervisor.wait_for_success();
    assert!(leak_check::find_leaks(&supervisor.directory).unwrap().is_clean());
}

#[test]
fn a_temporary_cluster_stops_when_its_owner_exits() {
    let mut supervisor = Supervisor::create(2);
    let owner = Background::start(Command::new("cat"));
    supervisor.start_with(&format!("--until-exit-of {} --throw-away", owner.pid()));
    supervisor.wait("nodes", |status| pids(status).len() == 2);
    drop(owner);
    supervisor.wait_for_success();
    assert!(!supervisor.directory.path().exists());
    assert!(processes(&supervisor.directory).is_empty());
}

#[test]
fn events_are_recorded_and_can_be_awaited() {
    let mut supervisor = Supervisor::up(1);
    let last = supervisor.events().last().unwrap().sequence;
    let (news, killed) = supervisor.with_client(|client| async move {
        let news = client.events(last, 1, Duration::from_secs(20));
        tokio::join!(news, client.act(Some(NodeId(1)), Action::Kill, true))
    });
    killed.unwrap();
    let news = news.unwrap();
    assert_eq!((news[0].sequence, &news[0].kind), (last + 1, &EventKind::NodeKilled));
    supervisor.down();
    supervisor.start();
    supervisor.wait("the node", |status| supervisor.is_up(&status.nodes[0]));
    let events = supervisor.events();
    let kinds: Vec<String> = events.iter().map(|event| event.kind.to_string()).collect();
    let expected = [
        "supervisor-started",
        "node-started",
        "node-killed",
        "node-exited",
        "node-started",
        "cluster-going-down",
        "node-stopped",
        "cluster-down",
        "supervisor-started",
        "node-started",
    ];
    assert_eq!(kinds, expected);
    assert!(events.windows(2).all(|pair| pair[0].sequence + 1 == pair[1].sequence));
    supervisor.down();
}

#[test]
fn adding_a_member_without_a_leader_creates_nothing() {
    let mut supervisor = Supervisor::up(2);
    let timeout = Duration::from_millis(200);
    let added = supervisor
        .with_client(|client| async move { client.member_add(None, false, timeout).await });
    assert!(matches!(&added, Err(ControlError::Unfinished(why)) if why == "there is no leader"));
    assert_eq!(supervisor.status().nodes.len(), 2);
    assert!(!supervisor.directory.node(NodeId(3)).path().exists());
    let finish = |client: SupervisorClient| async move {
        client.member_add(Some(NodeId(2)), true, timeout).await
    };
    let why = supervisor.with_client(finish).unwrap_err().to_string();
    assert_eq!(why, "node 2 has already been added");
    supervisor.down();
}

#[test]
fn joining_nodes_are_restarted_and_removed_nodes_are_not() {
    let mut supervisor = Supervisor::up(2);
    supervisor.down();
    // Simulate a supervisor that removed node 3, and then crashed while it was adding node 4.
    let mut state = StateFile::read(&supervisor.directory).unwrap().unwrap();
    assert_eq!(state.reserve(&supervisor.directory, NodeId(0)).unwrap(), NodeId(3));
    state.nodes.get_mut(&NodeId(3)).unwrap().retired =
        Some(Retirement { since_millis: 7, purged: true });
    assert_eq!(state.reserve(&supervisor.directory, NodeId(0)).unwrap(), NodeId(4));
    state.write(&supervisor.directory.supervisor_json()).unwrap();
    supervisor.start();
    let status = supervisor.wait("all but node 3", |status| {
        status.nodes.len() == 3 && status.nodes.iter().all(|node| supervisor.is_up(node))
    });
    let joining: Vec<_> = status.nodes.iter().map(|node| node.intent).collect();
    assert_eq!(
        joining,
        [MembershipIntent::Member, MembershipIntent::Member, MembershipIntent::Joining]
    );
    assert_eq!(status.retired, [Retired { node: NodeId(3), since_millis: 7, purged: true }]);
    let arguments = fs::read_to_string(supervisor.file(4, "initialised")).unwrap();
    assert!(arguments.ends_with("--join\n"), "{arguments}");
    let toml = fs::read_to_string(supervisor.file(4, "node.toml")).unwrap();
    assert!(toml.contains("[join]") && !toml.contains("nodes/3/"), "{toml}");
    let why = supervisor.act(3, Action::Start).unwrap_err();
    assert!(why.contains("node 3 was removed") && why.ends_with("are 1, 2, 4"), "{why}");
    assert_eq!(supervisor.down().len(), 3);
}
