//! Restriction of a node's process with Landlock, to limit the damage of a bug that an attacker
//! exploits.
//!
//! The node may change only its own directories and sockets, and listen only on its own ports. It
//! may read its own certificate, but not the keys of the authority or of other nodes. It cannot run
//! programs or signal other processes. Outgoing connections stay open, because members come and go
//! while the node runs and a restriction can never be lifted.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use landlock::{
    ABI, Access, AccessFs, AccessNet, LandlockStatus, NetPort, Ruleset, RulesetAttr,
    RulesetCreatedAttr, RulesetError, RulesetStatus, Scope, path_beneath_rules,
};

use kvraft_config::{Address, NodeConfig, rescue_directory};

/// Environment variable that turns the restriction off with the value `off`.
pub const SANDBOX_VARIABLE: &str = "KVRAFT_SANDBOX";

/// Newest version of Landlock whose restrictions are used. Older kernels enforce a part of them.
const VERSION: ABI = ABI::V6;

/// Paths that the resolver, the process's metrics and backtraces read. All of `/etc` is needed,
/// because a rule for `hosts` alone would not cover the file that replaces it. A static
/// program reads its random numbers from the devices.
const SYSTEM_PATHS: [&str; 15] = [
    "/dev/random",
    "/dev/urandom",
    "/etc",
    "/etc/resolv.conf",
    "/lib",
    "/lib64",
    "/nix/store",
    "/proc",
    "/proc/self/exe",
    "/run/NetworkManager",
    "/run/resolvconf",
    "/run/systemd/resolve",
    "/sys/devices/system/cpu",
    "/sys/fs/cgroup",
    "/usr",
];

/// Extent to which the kernel restricts a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SandboxSupport {
    /// Files, ports and signals.
    Full,
    /// Files at least.
    Partial,
    Unavailable,
    TurnedOff,
}

/// Returns how far the nodes that this process starts will be restricted.
pub fn support() -> SandboxSupport {
    if is_turned_off() {
        return SandboxSupport::TurnedOff;
    }
    // A restriction applies only to the thread that asks for it.
    let probe = std::thread::spawn(|| apply(&[], &[], &[], &[]));
    probe.join().ok().and_then(Result::ok).unwrap_or(SandboxSupport::Unavailable)
}

fn is_turned_off() -> bool {
    std::env::var_os(SANDBOX_VARIABLE).is_some_and(|value| value == "off")
}

/// Restricts the calling thread, and the threads that it starts later, and logs the result. The
/// paths in `readable` stay readable too.
pub fn enter(config: &NodeConfig, readable: &[PathBuf]) {
    let result = match is_turned_off() {
        true => Ok(SandboxSupport::TurnedOff),
        false => restrict(config, readable),
    };
    let how = match result {
        Ok(SandboxSupport::Full) => "Landlock restricts files, ports and signals",
        Ok(SandboxSupport::Partial) => "Landlock restricts files; this kernel cannot do the rest",
        Ok(SandboxSupport::Unavailable) => "none, because this kernel has no Landlock",
        Ok(SandboxSupport::TurnedOff) => "turned off",
        Err(error) => return tracing::warn!("sandbox: none: {error}"),
    };
    tracing::info!("sandbox: {how}");
}

fn restrict(config: &NodeConfig, more: &[PathBuf]) -> Result<SandboxSupport, RulesetError> {
    // An operator may have moved the data to another volume and left a symbolic link.
    let mut writable = Vec::from(["", "log", "record"].map(|name| config.directory.join(name)));
    writable.extend(rescue_directory(&config.directory));
    writable.extend(config.outer_rescue_directory());
    let mut readable: Vec<PathBuf> = SYSTEM_PATHS.map(PathBuf::from).into();
    readable.extend_from_slice(more);
    readable.extend(config.tls.iter().flat_map(|tls| certificate_directories(&tls.directory)));
    readable.extend(config.tls.iter().flat_map(|tls| renewals(&tls.directory, &config.directory)));
    readable.extend(config.clients.tokens.jwt_key.clone());
    readable.extend(config.clients.metrics_token_file.clone());
    let mut sockets = Vec::new();
    let mut ports: Vec<SocketAddr> = config.grpc.into_iter().chain([config.http]).collect();
    for address in [&config.peer, &config.client, &config.control] {
        match address {
            Address::Unix(path) => sockets.extend(path.parent()),
            Address::Tcp(address) => ports.push(*address),
        }
    }
    apply(&writable, &readable, &sockets, &ports)
}

/// Returns `directory` and the directories to which links in it lead.
fn certificate_directories(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let files = entries.filter_map(|entry| entry.path().canonicalize().ok());
    let parents = files.filter_map(|file| Some(file.parent()?.to_owned()));
    parents.chain([directory.to_owned()]).collect()
}

/// Returns the directories in which new certificates appear if a link on the way to `directory` is
/// pointed at a sibling of its target. None of them may hold the node's `data`, or an authority.
fn renewals(directory: &Path, data: &Path) -> Vec<PathBuf> {
    let directory: PathBuf = directory.components().collect();
    let data = data.canonicalize().unwrap_or_else(|_| data.to_owned());
    let links = directory.ancestors().take(2).filter(|path| path.is_symlink());
    let parents = links.filter_map(|link| Some(link.canonicalize().ok()?.parent()?.to_owned()));
    let real = directory.canonicalize().unwrap_or_default();
    let is_beside_authority = real.with_file_name("authority.json").exists();
    parents.filter(|parent| !data.starts_with(parent) && !is_beside_authority).collect()
}

/// Paths that do not exist are ignored.
fn apply(
    writable: &[PathBuf],
    readable: &[PathBuf],
    sockets: &[&Path],
    ports: &[SocketAddr],
) -> Result<SandboxSupport, RulesetError> {
    let (all, read) = (AccessFs::from_all(VERSION), AccessFs::ReadFile | AccessFs::ReadDir);
    let never = AccessFs::Execute | AccessFs::MakeBlock | AccessFs::MakeChar | AccessFs::MakeSym;
    let bind = |at: &SocketAddr| Ok::<_, RulesetError>(NetPort::new(at.port(), AccessNet::BindTcp));
    let status = Ruleset::default()
        .handle_access(all)?
        .handle_access(AccessNet::BindTcp)?
        .scope(Scope::from_all(VERSION))?
        .create()?
        .add_rules(path_beneath_rules(writable, all & !never))?
        .add_rules(path_beneath_rules(readable, read))?
        .add_rules(path_beneath_rules(sockets, AccessFs::MakeSock | AccessFs::RemoveFile))?
        .add_rules(ports.iter().map(bind))?
        .restrict_self()?;
    Ok(match (status.ruleset, status.landlock) {
        (RulesetStatus::NotEnforced, _) => SandboxSupport::Unavailable,
        (_, LandlockStatus::Available { effective_abi, .. }) if effective_abi >= VERSION => {
            SandboxSupport::Full
        }
        _ => SandboxSupport::Partial,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::ErrorKind::PermissionDenied;
    use std::net::TcpListener;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_node_reaches_its_own_files_and_nothing_else() {
        let cluster = tempfile::tempdir().unwrap();
        let path = |name: &str| cluster.path().join(name);
        for directory in ["1", "2", "volume", "tls/1"] {
            fs::create_dir_all(path(directory)).unwrap();
        }
        symlink(path("volume"), path("1/log")).unwrap();
        for file in ["2/data", "tls/1/tls.key", "tls/authority.json"] {
            fs::write(path(file), "secret").unwrap();
        }
        let root = cluster.path().display();
        let config: NodeConfig = toml::from_str(&format!(
            "cluster_name = 'a'\ncluster = 1\nnode = 1\ndirectory = '{root}/1'\n\
             peer = 'unix:{root}/1/p'\nclient = 'unix:{root}/1/c'\ncontrol = 'unix:{root}/1/o'\n\
             http = '127.0.0.1:1'\ntls = {{ mode = 'require', directory = '{root}/tls/1' }}"
        ))
        .unwrap();
        let in_sandbox = || {
            let support = restrict(&config, &[]).unwrap();
            fs::write(path("1/log/segment"), "data").unwrap();
            fs::read(path("tls/1/tls.key")).unwrap();
            let attempts = [
                fs::read(path("2/data")).err(),
                fs::read(path("tls/authority.json")).err(),
                fs::write(path("tls/1/ca.crt"), "forged").err(),
                std::process::Command::new("true").status().err(),
            ];
            let denied = (support != SandboxSupport::Unavailable).then_some(PermissionDenied);
            assert_eq!(attempts.map(|error| error.map(|it| it.kind())), [denied; 4]);
            if support == SandboxSupport::Full {
                assert_eq!(TcpListener::bind("127.0.0.1:0").unwrap_err().kind(), PermissionDenied);
            }
        };
        std::thread::scope(|scope| scope.spawn(in_sandbox).join().unwrap());
    }
}
