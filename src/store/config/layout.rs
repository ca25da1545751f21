//! Layout of a cluster's directory.
//!
//! ```text
//! $KVRAFT_HOME, else $XDG_STATE_HOME/kvraft, else ~/.local/state/kvraft
//! └── <name>/                    locked by the supervisor
//!     ├── cluster.toml           settings of the cluster
//!     ├── applied.json           those settings as the supervisor has read them
//!     ├── applied-nodes.json     the settings with which each node was started
//!     ├── in-use                 present until the cluster is taken down
//!     ├── clock-origin           origin of the clock by which faults end
//!     ├── members.toml           initial members
//!     ├── public-keys.toml       with `bft`: the nodes' public keys
//!     ├── evidence/              with `bft`: proof against each node that has lied
//!     ├── ports.toml             ports that the user chose, if any
//!     ├── former-places          former paths of this directory, if it was moved
//!     ├── supervisor.json        state of the supervisor: what runs
//!     ├── supervisor.sock        control socket of the cluster
//!     ├── supervisor.log
//!     ├── events.jsonl           history of events (older ones: events.1.jsonl)
//!     ├── reserve                space for the small files above when the disk is full
//!     ├── rescue/<id>/           empty, unless a running node has lost its directory
//!     ├── tls/                   certificates, if TLS is used
//!     └── nodes/<id>/
//!         ├── node.toml          settings of the node
//!         ├── node.key           with `bft`: its secret key, beside a copy of the public keys
//!         ├── log/ snapshots/    its data
//!         ├── record/            recorded inputs of its core, if recording is on
//!         ├── peer.sock client.sock control.sock
//!         ├── node.log           log of the process, which rotates it itself
//!         └── node.stderr        messages from before the log is open, and panics
//! ```
//!
//! A client of a control socket may do everything. So directories have mode 0700 and must belong to
//! the current user. A directory of another user is refused even if permissions (or being root)
//! allow access: files created there would lock out their owner.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::{fmt, fs, io};

use serde::{Deserialize, Serialize};

use super::Address;
use kvraft_types::NodeId;

pub(crate) mod private;

/// Unix sockets in a node's directory on which a real etcd listens. etcd 3.4 accepts only names
/// that look like a host with a port.
pub const CLIENT_SOCKET: &str = "client.sock:0";
pub const PEER_SOCKET: &str = "peer.sock:0";

/// Name of a cluster. It is used as a directory name, as a metric label and on the command line.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ClusterName(String);

impl ClusterName {
    /// Name of the cluster that commands use if none is given.
    pub const DEFAULT: &'static str = "default";

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for ClusterName {
    fn default() -> ClusterName {
        ClusterName(ClusterName::DEFAULT.to_owned())
    }
}

impl FromStr for ClusterName {
    type Err = LayoutError;

    fn from_str(text: &str) -> Result<ClusterName, LayoutError> {
        let first = text.starts_with(|c: char| c.is_ascii_alphanumeric());
        let rest = text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        match first && rest && text.len() <= 64 {
            true => Ok(ClusterName(text.to_owned())),
            false => Err(LayoutError::BadName { name: text.to_owned() }),
        }
    }
}

impl TryFrom<String> for ClusterName {
    type Error = LayoutError;
    fn try_from(text: String) -> Result<ClusterName, LayoutError> {
        text.parse()
    }
}

impl From<ClusterName> for String {
    fn from(name: ClusterName) -> String {
        name.0
    }
}

impl fmt::Display for ClusterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Error for a path or cluster name that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    #[error(
        "`{name}` is not a valid cluster name: use up to 64 characters from a-z A-Z 0-9 . _ - and \
         begin with a letter or digit"
    )]
    BadName { name: String },
    #[error("cannot determine where to store clusters: set KVRAFT_HOME, XDG_STATE_HOME or HOME")]
    NoHome,
    #[error("{variable} is `{}`: it must be an absolute path", path.display())]
    Relative { variable: &'static str, path: PathBuf },
    /// The path must be text, because the addresses of the nodes' sockets contain it.
    #[error("{variable} is `{}`: its name must be UTF-8", path.display())]
    NotText { variable: &'static str, path: PathBuf },
    #[error(
        "{} belongs to user {owner}, and you are user {user}: run as that user, or set KVRAFT_HOME \
         to a directory of your own", path.display()
    )]
    ForeignOwner { path: PathBuf, owner: u32, user: u32 },
    #[error("{} is not a directory: move it away, or set KVRAFT_HOME elsewhere", path.display())]
    NotADirectory { path: PathBuf },
    #[error("cannot {what} {}: {source}", path.display())]
    Io { what: &'static str, path: PathBuf, source: io::Error },
}

impl LayoutError {
    fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> LayoutError {
        let path = path.to_owned();
        move |source| LayoutError::Io { what, path, source }
    }
}

/// Directory that contains all clusters of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Home(PathBuf);

impl Home {
    /// Returns the directory that the environment variables specify. Fails if another user could
    /// replace the clusters in it.
    pub fn from_environment() -> Result<Home, LayoutError> {
        let home = Home::resolve(|variable| std::env::var_os(variable))?;
        private::check_home(&home.0, std::env::var_os("HOME").as_deref().map(Path::new))?;
        Ok(home)
    }

    fn resolve(variable: impl Fn(&str) -> Option<OsString>) -> Result<Home, LayoutError> {
        const CANDIDATES: [(&str, &str); 3] =
            [("KVRAFT_HOME", ""), ("XDG_STATE_HOME", "kvraft"), ("HOME", ".local/state/kvraft")];
        for (name, below) in CANDIDATES {
            let Some(value) = variable(name).filter(|value| !value.is_empty()) else { continue };
            let path = PathBuf::from(value);
            if !path.is_absolute() {
                return Err(LayoutError::Relative { variable: name, path });
            }
            if path.to_str().is_none() {
                return Err(LayoutError::NotText { variable: name, path });
            }
            // Joining an empty path would add a trailing slash.
            return Ok(Home(if below.is_empty() { path } else { path.join(below) }));
        }
        Err(LayoutError::NoHome)
    }

    /// Returns the home at `path`, which must be absolute.
    pub fn at(path: impl Into<PathBuf>) -> Result<Home, LayoutError> {
        let (path, variable) = (path.into(), "the directory");
        match (path.is_absolute(), path.to_str()) {
            (true, Some(_)) => Ok(Home(path)),
            (true, None) => Err(LayoutError::NotText { variable, path }),
            (false, _) => Err(LayoutError::Relative { variable, path }),
        }
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the directory of the cluster `name`, which need not exist.
    pub fn cluster(&self, name: &ClusterName) -> ClusterDirectory {
        ClusterDirectory { path: self.0.join(name.as_str()) }
    }

    /// Returns the existing clusters, sorted by name.
    pub fn list(&self) -> Result<Vec<(ClusterName, ClusterDirectory)>, LayoutError> {
        let entries = match fs::read_dir(&self.0) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(LayoutError::io("list", &self.0)(error)),
        };
        let mut clusters = Vec::new();
        for entry in entries {
            let entry = entry.map_err(LayoutError::io("list", &self.0))?;
            let name: Option<ClusterName> =
                entry.file_name().to_str().and_then(|name| name.parse().ok());
            let directory = ClusterDirectory { path: entry.path() };
            match name {
                Some(name) if directory.cluster_toml().exists() => clusters.push((name, directory)),
                _ => {}
            }
        }
        clusters.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(clusters)
    }
}

/// Directory of one cluster. The type only builds paths; methods that access the disk say so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDirectory {
    path: PathBuf,
}

impl ClusterDirectory {
    /// Returns the cluster directory at `path`, which must be absolute.
    pub fn at(path: impl Into<PathBuf>) -> Result<ClusterDirectory, LayoutError> {
        Ok(ClusterDirectory { path: Home::at(path)?.0 })
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the same directory with symbolic links resolved. Processes that reach it through
    /// different links then use the same names for its files.
    pub fn resolved(&self) -> ClusterDirectory {
        let path = fs::canonicalize(&self.path).ok().filter(|path| path.to_str().is_some());
        ClusterDirectory { path: path.unwrap_or_else(|| self.path.clone()) }
    }

    /// Settings of the cluster.
    pub fn cluster_toml(&self) -> PathBuf {
        self.path.join("cluster.toml")
    }

    /// Initial members.
    pub fn members_toml(&self) -> PathBuf {
        self.path.join("members.toml")
    }

    /// State of the supervisor.
    pub fn supervisor_json(&self) -> PathBuf {
        self.path.join("supervisor.json")
    }

    /// Control socket of the cluster.
    pub fn supervisor_socket(&self) -> PathBuf {
        self.path.join("supervisor.sock")
    }

    /// Address of the control socket.
    pub fn supervisor_address(&self) -> Address {
        Address::Unix(self.supervisor_socket())
    }

    /// Log of the supervisor.
    pub fn supervisor_log(&self) -> PathBuf {
        self.path.join("supervisor.log")
    }

    /// Token that users of the console must present.
    pub fn console_token(&self) -> PathBuf {
        self.path.join("console.token")
    }

    /// Parent of the directories with certificates.
    pub fn tls(&self) -> PathBuf {
        self.path.join("tls")
    }

    /// History of events.
    pub fn events(&self) -> PathBuf {
        self.path.join("events.jsonl")
    }

    /// Events from before the beginning of [`events`](Self::events).
    pub fn older_events(&self) -> PathBuf {
        self.path.join("events.1.jsonl")
    }

    /// Parent directory of all nodes' directories.
    pub fn nodes(&self) -> PathBuf {
        self.path.join("nodes")
    }

    /// Returns the directory of `node`.
    pub fn node(&self, node: NodeId) -> NodeDirectory {
        NodeDirectory { path: self.nodes().join(node.to_string()) }
    }

    /// Creates the directory and its missing parents on disk. Only its owner may enter it.
    pub fn create(&self) -> Result<(), LayoutError> {
        private::create(&self.path)?;
        self.check_owner()
    }

    /// Checks on disk that the directory belongs to the current user. Succeeds if it does not
    /// exist.
    pub fn check_owner(&self) -> Result<(), LayoutError> {
        private::check_owner(&self.path)
    }
}

/// Directory of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeDirectory {
    path: PathBuf,
}

impl NodeDirectory {
    /// Path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Settings of the node.
    pub fn node_toml(&self) -> PathBuf {
        self.path.join("node.toml")
    }

    /// Directory of the log's segments.
    pub fn log_directory(&self) -> PathBuf {
        self.path.join("log")
    }

    /// Directory for the recorded inputs of the node's core.
    pub fn record_directory(&self) -> PathBuf {
        self.path.join("record")
    }

    /// Active faults that the node itself applies.
    pub fn faults_file(&self) -> PathBuf {
        self.path.join("faults.json")
    }

    /// Log of the node's process, for people.
    pub fn log_file(&self) -> PathBuf {
        self.path.join("node.log")
    }

    /// Standard error of the process: messages from before the log is open, and panics.
    pub fn stderr(&self) -> PathBuf {
        self.path.join("node.stderr")
    }

    /// Path of a Unix socket: `what` is `peer`, `client` or `control`.
    pub fn socket(&self, what: &str) -> PathBuf {
        self.path.join(format!("{what}.sock"))
    }

    /// Paths of all sockets that the node may have.
    pub fn sockets(&self) -> Vec<PathBuf> {
        let own = ["peer", "client", "control"].map(|what| self.socket(what));
        let of_etcd = [CLIENT_SOCKET, PEER_SOCKET].map(|name| self.path.join(name));
        own.into_iter().chain(of_etcd).collect()
    }

    /// Creates the directory on disk. Only its owner may enter it.
    pub fn create(&self) -> Result<(), LayoutError> {
        private::create(&self.path)?;
        private::check_owner(&self.path)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt;
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use super::*;

    fn home(variables: &[(&str, &str)]) -> Result<Home, LayoutError> {
        Home::resolve(|wanted| {
            variables.iter().find(|(name, _)| *name == wanted).map(|(_, value)| value.into())
        })
    }

    #[test]
    fn the_first_variable_that_is_set_determines_the_home() {
        let all = [("KVRAFT_HOME", "/k"), ("XDG_STATE_HOME", "/x"), ("HOME", "/h")];
        assert_eq!(home(&all).unwrap().path(), Path::new("/k"));
        assert_eq!(home(&all[1..]).unwrap().path(), Path::new("/x/kvraft"));
        assert_eq!(home(&all[2..]).unwrap().path(), Path::new("/h/.local/state/kvraft"));
        assert_eq!(home(&[("KVRAFT_HOME", ""), all[2]]).unwrap(), home(&all[2..]).unwrap());
        assert!(matches!(home(&[]), Err(LayoutError::NoHome)));
        let relative = home(&[("KVRAFT_HOME", "k")]).unwrap_err().to_string();
        assert_eq!(relative, "KVRAFT_HOME is `k`: it must be an absolute path");
        let no_text = OsString::from_vec(b"/k\xff".to_vec());
        let error = Home::resolve(|_| Some(no_text.clone())).unwrap_err();
        assert!(matches!(error, LayoutError::NotText { .. }), "{error}");
    }

    #[test]
    fn cluster_names_cannot_escape_the_home_directory() {
        for good in ["default", "a", "9", "a.b_c-d"] {
            assert_eq!(good.parse::<ClusterName>().unwrap().as_str(), good);
        }
        for bad in ["", ".", "..", "-n", "a/b", "a b", "ä", &"x".repeat(65)] {
            assert!(bad.parse::<ClusterName>().is_err(), "{bad}");
        }
    }

    #[test]
    fn new_and_existing_directories_are_made_private() {
        let temporary = tempfile::tempdir().unwrap();
        let home = Home::at(temporary.path()).unwrap();
        let directory = home.cluster(&"a".parse().unwrap());
        let mode = || fs::metadata(directory.path()).unwrap().mode() & 0o777;
        directory.create().unwrap();
        assert_eq!(mode(), 0o700);
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
        directory.create().unwrap();
        assert_eq!(mode(), 0o700);
        assert!(home.list().unwrap().is_empty(), "no cluster.toml, no cluster");
        fs::write(directory.cluster_toml(), "").unwrap();
        assert_eq!(home.list().unwrap()[0].0.as_str(), "a");
    }

    #[test]
    fn a_directory_of_another_user_and_a_file_are_refused() {
        // `/` belongs to root. If the test itself runs as root, it uses a directory of user 65534.
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("theirs");
        fs::create_dir(&path).unwrap();
        let root = nix::unistd::geteuid().is_root();
        let foreign = match root {
            true => {
                std::os::unix::fs::chown(&path, Some(65534), None).unwrap();
                path.clone()
            }
            false => PathBuf::from("/"),
        };
        // In a user namespace, even `/` may belong to the user.
        let owner = std::os::unix::fs::MetadataExt::uid(&foreign.metadata().unwrap());
        let result = ClusterDirectory::at(foreign).unwrap().check_owner();
        let is_refused = matches!(result, Err(LayoutError::ForeignOwner { .. }));
        assert_eq!(is_refused, owner != nix::unistd::geteuid().as_raw(), "{result:?}");
        let file = temporary.path().join("file");
        fs::write(&file, "").unwrap();
        let error = ClusterDirectory::at(file).unwrap().check_owner().unwrap_err();
        assert!(matches!(error, LayoutError::NotADirectory { .. }), "{error}");
    }
}
