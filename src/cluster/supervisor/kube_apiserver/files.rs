//! Files of a server and of its clients, in a directory that only its owner can read.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use crate::kube_apiserver::token::Token;
use kvraft_config::{ClusterDirectory, create_file, replace_file};
use kvraft_host::ca::{Subject, TemporaryCertificate};
use kvraft_net::tls::TlsFiles;
use kvraft_types::ClusterId;

const VALIDITY: Duration = Duration::from_secs(365 * 24 * 3600);

/// User of kvctl itself, and of each client that is added after the server's start.
const DEFAULT_USER: &str = "admin";

pub struct Files {
    pub(crate) directory: PathBuf,
}

impl Files {
    pub fn of(cluster: &ClusterDirectory) -> Files {
        Files { directory: cluster.path().join("kubernetes") }
    }

    /// Returns true if a server has been started on the cluster.
    pub fn exist(&self) -> bool {
        self.tokens().exists()
    }

    /// Creates the directory, with a new certificate, and a new token for each of the `users`.
    pub fn create(&self, users: &[String]) -> io::Result<()> {
        DirBuilder::new().mode(0o700).create(&self.directory)?;
        let hosts = vec![Ipv4Addr::LOCALHOST.to_string(), "localhost".to_owned()];
        let subject = Subject { hosts, ..Subject::client(crate::kube_apiserver::CLIENT) };
        let issued = TemporaryCertificate::issue(ClusterId(rand::random()), subject, VALIDITY);
        let TemporaryCertificate { authority, certificate, key } =
            issued.map_err(io::Error::other)?;
        fs::write(self.path(TlsFiles::CA), authority)?;
        fs::write(self.path(TlsFiles::CERTIFICATE), certificate)?;
        fs::write(self.path(TlsFiles::KEY), key)?;
        let users = BTreeSet::from_iter(users.iter().map(String::as_str).chain([DEFAULT_USER]));
        // The columns are the token, the user, its id and its group.
        let line = |user| format!("{},{user},{user},system:masters\n", Token::generate());
        fs::write(self.tokens(), String::from_iter(users.into_iter().map(line)))
    }

    /// Returns the files with which the server presents itself.
    pub fn server_tls(&self) -> TlsFiles {
        TlsFiles::in_directory(&self.directory)
    }

    pub fn client_tls(&self) -> TlsFiles {
        TlsFiles { identity: None, ..self.server_tls() }
    }

    /// Writes the kubeconfig of a client that reaches the server at `address`, unless it has one.
    pub fn add_client(&self, client: &str, address: SocketAddr) -> io::Result<()> {
        let token = self.token_of(client)?;
        let authority = fs::read(self.path(TlsFiles::CA))?;
        let cluster = json!({
            "server": format!("https://{address}"),
            "certificate-authority-data": BASE64_STANDARD.encode(authority),
        });
        let user =
            json!({ "token": token, "tokenFile": self.token_file(client).to_string_lossy() });
        let context = json!({ "cluster": "kvraft", "user": client, "namespace": "default" });
        // JSON is also valid YAML.
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{ "name": "kvraft", "cluster": cluster }],
            "users": [{ "name": client, "user": user }],
            "contexts": [{ "name": "kvraft", "context": context }],
            "current-context": "kvraft",
        });
        let files =
            [(self.token_file(client), token), (self.kubeconfig(client), format!("{config:#}\n"))];
        for (path, text) in files {
            match create_file(&path, text.as_bytes()) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Puts a new token into the client's files, and returns the old one.
    pub fn rotate_token(&self, client: &str) -> io::Result<Token> {
        let old = Token::parse(&fs::read_to_string(self.token_file(client))?);
        let new = old.rotated().to_string();
        // kubectl may have rewritten the kubeconfig as YAML, and with other settings.
        let config = fs::read_to_string(self.kubeconfig(client))?.replace(&old.to_string(), &new);
        replace_file(&self.kubeconfig(client), config.as_bytes())?;
        replace_file(&self.token_file(client), new.as_bytes())?;
        Ok(old)
    }

    pub fn kubeconfig(&self, client: &str) -> PathBuf {
        self.path(&format!("{client}.kubeconfig"))
    }

    /// Returns the environment in which a program reaches this server as `client`, and no other.
    pub fn variables(&self, client: &str) -> Vec<(&'static str, OsString)> {
        vec![
            ("KUBECONFIG", self.kubeconfig(client).into()),
            // kubectl would write below the user's home directory.
            ("KUBECACHEDIR", self.path("cache").into()),
            // envtest would start a server of its own.
            ("USE_EXISTING_CLUSTER", "true".into()),
            // Inside a pod, clients would prefer the cluster that runs the pod.
            ("KUBERNETES_SERVICE_HOST", OsString::new()),
            ("KUBERNETES_MASTER", OsString::new()),
        ]
    }

    pub(crate) fn server_token(&self) -> io::Result<String> {
        self.token_of(DEFAULT_USER)
    }

    /// Returns the token of the user with this name, or else that of the default user.
    fn token_of(&self, name: &str) -> io::Result<String> {
        let list = fs::read_to_string(self.tokens())?;
        let find = |user: &str| {
            let mut lines = list.lines().filter_map(|line| line.split_once(','));
            lines.find(|(_, rest)| rest.split(',').next() == Some(user))
        };
        let (token, _) = find(name).or_else(|| find(DEFAULT_USER)).unwrap_or_default();
        Ok(token.to_owned())
    }

    pub(crate) fn tokens(&self) -> PathBuf {
        self.path("tokens.csv")
    }

    pub(crate) fn log(&self) -> PathBuf {
        self.path("kube-apiserver.log")
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn token_file(&self, client: &str) -> PathBuf {
        self.path(&format!("{client}.token"))
    }
}
