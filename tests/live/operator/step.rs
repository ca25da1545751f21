//! The steps of an operator. Each is one line of shell, so a failure's script is exactly what ran.

use std::collections::BTreeSet;
use std::fmt;

use super::features::Feature;
use crate::support::Kind;

pub type Node = u64;
pub type Nodes = BTreeSet<Node>;

/// Delay that each [`LinkFault::Delay`] adds to every link.
pub const DELAY_MILLIS: u64 = 10;

/// Password of every user.
pub const PASSWORD: &str = "secret";

/// Shell functions that the steps use. `$PROGRAMS` is the directory of the programs under test.
const FUNCTIONS: &str = r#"cluster=$KVRAFT_HOME/default
install_programs() {
    mkdir -p "$KVRAFT_HOME/bin"
    for it in kvctl kvnode kvsupd; do
        rm -f "$KVRAFT_HOME/bin/$it"
        ln "$PROGRAMS/$it" "$KVRAFT_HOME/bin" 2>/dev/null || cp "$PROGRAMS/$it" "$KVRAFT_HOME/bin"
    done
}
protect() {
    grep -q '^protected = true' "$cluster/cluster.toml" && return
    kvctl down && sed -i 's/^protected = false/protected = true/' "$cluster/cluster.toml"
    kvctl up
}
add_users() {
    echo "$password" | kvctl user add root && echo "$password" | kvctl user add alice &&
        kvctl role add app && kvctl role grant-permission app readwrite check/ --prefix &&
        kvctl user grant-role alice app
}
at_endpoints() (
    eval "$(kvctl env)"
    [ -z "$ETCDCTL_CERT" ] ||
        set -- "$@" --cacert "$ETCDCTL_CACERT" --cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY"
    kvctl "$@" --endpoints "$ETCDCTL_ENDPOINTS"
)
# faults: prints the IDs of the active faults, except those of named clients.
faults() { kvctl chaos status | awk '$1 + 0 && $2 != "client" { print $1 }'; }
replace_by_copy() {
    for it; do cp -p "$it" "$KVRAFT_HOME/copy" && mv "$KVRAFT_HOME/copy" "$it" || return; done
}
# crash ARGUMENT: kills the process of this cluster that has the argument, and waits for its end.
crash() {
    for it in $(printf '%s\n' "$1" | grep -lszxFf - /proc/[0-9]*/cmdline | cut -d/ -f3); do
        kill -KILL "$it"
        while grep -qs '^State:.[^Z]' "/proc/$it/status"; do sleep 0.01; done
    done
}
"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Unix,
    Tcp,
}

/// The cluster with which a run begins.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub kind: Kind,
    pub transport: Transport,
    pub nodes: u64,
    pub is_protected: bool,
    /// True if every command names the user root, who may not exist yet.
    pub logs_in: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkFault {
    /// Every node is on one of the sides. The command may leave the last side unnamed.
    Partition {
        sides: Vec<Nodes>,
        names_last: bool,
    },
    Isolate(Node),
    OneWay {
        from: Node,
        to: Node,
    },
    Cut(Node, Node),
    Bridge(Node),
    Rings,
    Delay,
    Loss,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeFault {
    Pause,
    Kill,
    Terminate,
    Corrupt,
    CrashLoop,
    SlowCpu { percent: u64 },
    Memory { gibibytes: u64 },
    SlowDisk,
    FastClock,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    Links(LinkFault),
    Nodes(NodeFault, Nodes),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Span {
    UntilHealed,
    /// The fault has an end, which the run never reaches.
    Long,
    /// The fault ends within its step.
    Short,
    /// The supervisor dies during a short fault, and a client's command follows the fault's end.
    ShortWithoutSupervisor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Start,
    Stop,
    Restart,
    Kill,
    Pause,
    Resume,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeFile {
    Directory,
    Log,
    Segments,
    Sockets,
    Settings,
    Lock,
    TextLog,
    /// The key with which a Byzantine node signs.
    Key,
}

impl NodeFile {
    /// True if a node puts the file back without a restart.
    pub fn is_small(self) -> bool {
        !matches!(self, NodeFile::Directory | NodeFile::Log | NodeFile::Segments)
    }

    fn pattern(self, kind: Kind) -> &'static str {
        match (self, kind) {
            (NodeFile::Directory, _) => "",
            (NodeFile::Log, Kind::Etcd) => "etcd/member/wal",
            (NodeFile::Log, _) => "log",
            (NodeFile::Segments, Kind::Etcd) => "etcd/member/wal/*.wal",
            (NodeFile::Segments, _) => "log/*.seg",
            (NodeFile::Sockets, _) => "*.sock",
            (NodeFile::Settings, _) => "node.toml",
            (NodeFile::Lock, _) => "lock",
            (NodeFile::TextLog, _) => "node.log",
            (NodeFile::Key, _) => "node.key",
        }
    }
}

/// Change that a tool for backups or synchronization may make in a node's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accident {
    Touch,
    CopySettings,
    /// The node restarts if it writes an entry that the copy lacks.
    CopySegments,
    StrayFile,
    StraySegment,
}

impl Accident {
    fn command(self, kind: Kind) -> String {
        let log = NodeFile::Log.pattern(kind);
        match self {
            Accident::Touch => format!("touch -c . * {log}/*"),
            Accident::CopySettings => "replace_by_copy node.toml".to_owned(),
            Accident::CopySegments => {
                format!("replace_by_copy {}", NodeFile::Segments.pattern(kind))
            }
            Accident::StrayFile => format!("echo stray | tee .DS_Store {log}/.DS_Store"),
            Accident::StraySegment => "set -- log/*.seg && cp \"$1\" log/stray.seg".to_owned(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Inject(Fault, Span),
    /// Heals the active fault at this position, counted from 0.
    Heal(usize),
    HealAll,
    Act(Action, Node),
    AddMember,
    AddLearner,
    Promote(Node),
    RemoveMember(Node),
    /// Adds a member and removes this one.
    ReplaceMember(Node),
    Transfer(Node),
    RestartAll,
    Snapshot(Node),
    Down,
    Up,
    KillSupervisor,
    /// Kills a node without asking the supervisor.
    Crash(Node),
    InstallPrograms,
    /// Restarts a node while a build has removed its program.
    RestartDuringBuild(Node),
    /// Deletes a file of each of these nodes.
    DeleteNodeFiles(NodeFile, Nodes),
    DeleteClusterFile(&'static str),
    /// Deletes the cluster's directory.
    DeleteCluster,
    DisturbFiles(Accident, Nodes),
    Use(Feature),
}

/// Returns the name of a variant as a word of a command.
pub fn word(variant: impl fmt::Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

fn list(nodes: &Nodes) -> String {
    nodes.iter().map(Node::to_string).collect::<Vec<_>>().join(",")
}

impl Setup {
    /// Returns the shell code that precedes the steps.
    pub fn prelude(&self) -> String {
        let login = if self.logs_in { "export KVRAFT_USER=root:$password\n" } else { "" };
        format!("password={PASSWORD}\n{login}{FUNCTIONS}")
    }

    fn up_command(&self) -> String {
        let options = match self.kind {
            // `--tls` would contradict a cluster that has switched to another mode.
            Kind::Tls => " --transport tcp $(test -d \"$cluster\" || echo --tls)",
            Kind::Byzantine => " --consensus bft",
            Kind::Etcd => " --engine etcd --binary \"$ETCD\"",
            _ if self.transport == Transport::Tcp => " --transport tcp",
            _ => "",
        };
        let protect = if self.is_protected { " && protect" } else { "" };
        format!("kvctl up -n {}{options}{protect}", self.nodes)
    }
}

impl fmt::Display for LinkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LinkFault::Partition { sides, names_last } => {
                let named = &sides[..sides.len() - usize::from(!names_last)];
                write!(f, "partition {}", named.iter().map(list).collect::<Vec<_>>().join("/"))
            }
            LinkFault::Isolate(node) => write!(f, "isolate {node}"),
            LinkFault::OneWay { from, to } => write!(f, "one-way {from} {to}"),
            LinkFault::Cut(one, other) => write!(f, "cut {one}-{other}"),
            LinkFault::Bridge(node) => write!(f, "bridge {node}"),
            LinkFault::Rings => write!(f, "rings"),
            LinkFault::Delay => write!(f, "delay {DELAY_MILLIS}ms"),
            LinkFault::Loss => write!(f, "loss 2%"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (fault, nodes) = match self {
            Fault::Links(fault) => return fault.fmt(f),
            Fault::Nodes(fault, nodes) => (fault, list(nodes)),
        };
        match fault {
            NodeFault::Pause => write!(f, "pause {nodes}"),
            NodeFault::Kill => write!(f, "kill {nodes}"),
            NodeFault::Terminate => write!(f, "terminate {nodes}"),
            NodeFault::Corrupt => write!(f, "corrupt {nodes}"),
            NodeFault::CrashLoop => write!(f, "crash-loop {nodes} --every 1s"),
            NodeFault::SlowCpu { percent } => write!(f, "slow-cpu {nodes} --to {percent}%"),
            NodeFault::Memory { gibibytes } => write!(f, "memory {nodes} --limit {gibibytes}GiB"),
            NodeFault::SlowDisk => write!(f, "disk slow {nodes} 3ms"),
            NodeFault::FastClock => write!(f, "clock drift {nodes} 1.1"),
        }
    }
}

impl Step {
    /// Returns the line of shell that performs the step.
    pub fn command(&self, setup: &Setup) -> String {
        match self {
            Step::Inject(fault, Span::UntilHealed) => format!("kvctl chaos {fault}"),
            Step::Inject(fault, Span::Long) => format!("kvctl chaos {fault} --for 1h"),
            Step::Inject(fault, Span::Short) => {
                format!("kvctl chaos {fault} --for 400ms && sleep 0.5")
            }
            Step::Inject(fault, Span::ShortWithoutSupervisor) => format!(
                "kvctl chaos {fault} --for 400ms && crash \"$cluster\" && sleep 0.5 && \
                 {{ kvctl put k v --timeout 300ms || true; }}"
            ),
            Step::Heal(position) => {
                let line = position + 1;
                format!("kvctl heal \"$(faults | sed -n {line}p)\"")
            }
            Step::HealAll => "kvctl heal".to_owned(),
            Step::Act(action, node) => {
                format!("kvctl node {} {node}", word(action))
            }
            Step::AddMember => "kvctl member add".to_owned(),
            Step::AddLearner => "kvctl member add --learner".to_owned(),
            Step::Promote(node) => format!("kvctl member promote {node}"),
            Step::RemoveMember(node) => format!("kvctl member remove {node}"),
            Step::ReplaceMember(node) => format!("kvctl member add && kvctl member remove {node}"),
            Step::Transfer(node) => format!("kvctl leader transfer {node} --timeout 30s"),
            Step::RestartAll => "kvctl cluster restart".to_owned(),
            Step::Snapshot(_) if setup.kind == Kind::Etcd => "kvctl defrag".to_owned(),
            Step::Snapshot(node) => format!("kvctl snapshot now --node {node}"),
            Step::Down => "kvctl down".to_owned(),
            Step::Up => setup.up_command(),
            Step::KillSupervisor => "crash \"$cluster\"".to_owned(),
            Step::Crash(node) => format!("crash \"$cluster/nodes/{node}/node.toml\""),
            Step::InstallPrograms => "install_programs".to_owned(),
            Step::RestartDuringBuild(node) => format!(
                "rm \"$KVRAFT_HOME/bin/kvnode\" && kvctl node restart {node} && install_programs"
            ),
            Step::DeleteNodeFiles(..) | Step::DeleteClusterFile(_) => {
                // `rm` fails if it is so slow that a node writes a file again meanwhile.
                format!(
                    "cd \"$cluster\" && {{ rm -r {} || true; }}",
                    self.deleted_files(setup).join(" ")
                )
            }
            // The second attempt removes what a process has written meanwhile.
            Step::DeleteCluster => "rm -rf \"$cluster\" || rm -rf \"$cluster\"".to_owned(),
            // A node looks at its files twice a second, and shows no sign if it finds them intact.
            Step::DisturbFiles(accident, nodes) => format!(
                "(for n in {}; do cd \"$cluster/nodes/$n\" && {} || exit; done) && sleep 0.6",
                list(nodes).replace(',', " "),
                accident.command(setup.kind)
            ),
            Step::Use(feature) => feature.command(),
        }
    }

    /// True if every node that runs must keep its process.
    pub fn is_harmless(&self) -> bool {
        match self {
            Step::DeleteNodeFiles(file, _) => file.is_small(),
            Step::DisturbFiles(accident, _) => *accident != Accident::CopySegments,
            Step::Use(feature) => !matches!(feature, Feature::SwitchTls(_)),
            Step::DeleteClusterFile(_) => true,
            _ => false,
        }
    }

    /// Returns the patterns of the files that the step deletes, relative to the cluster.
    pub fn deleted_files(&self, setup: &Setup) -> Vec<String> {
        match self {
            Step::DeleteNodeFiles(file, nodes) => {
                let pattern = file.pattern(setup.kind);
                nodes.iter().map(|node| format!("nodes/{node}/{pattern}")).collect()
            }
            Step::DeleteClusterFile(name) => vec![name.to_string()],
            _ => Vec::new(),
        }
    }
}
