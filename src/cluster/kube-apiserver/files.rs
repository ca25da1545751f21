//! Files of a server, in a directory that only its owner can read.

use std::fs::{self, DirBuilder};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use kvraft_ca::{Subject, TemporaryCertificate};
use kvraft_net::tls::TlsFiles;
use kvraft_types::ClusterId;

const VALIDITY: Duration = Duration::from_secs(365 * 24 * 3600);

/// Group of the users whose requests the audit log records.
const AUDITED_GROUP: &str = "kvraft:tested";

pub const TOKENS: &str = "tokens.csv";
pub const AUDIT_POLICY: &str = "audit-policy.json";

pub struct Files {
    pub directory: PathBuf,
    /// Token with which kvctl itself asks whether the server is ready.
    pub own_token: String,
}

impl Files {
    pub fn create(directory: PathBuf, address: SocketAddr, users: &[&str]) -> io::Result<Files> {
        DirBuilder::new().mode(0o700).create(&directory)?;
        let files = Files { directory, own_token: new_token() };
        let hosts = vec![address.ip().to_string(), "localhost".to_owned()];
        let subject = Subject { hosts, ..Subject::client(crate::CLIENT) };
        let issued = TemporaryCertificate::issue(ClusterId(rand::random()), subject, VALIDITY);
        let TemporaryCertificate { authority, certificate, key } =
            issued.map_err(io::Error::other)?;
        fs::write(files.path(TlsFiles::CA), &authority)?;
        fs::write(files.path(TlsFiles::CERTIFICATE), certificate)?;
        fs::write(files.path(TlsFiles::KEY), key)?;

        let mut tokens = format!("{},kvraft:kvctl,kvraft:kvctl,system:masters\n", files.own_token);
        for user in users {
            let token = new_token();
            tokens += &format!("{token},{user},{user},\"system:masters,{AUDITED_GROUP}\"\n");
            fs::write(files.kubeconfig(user), kubeconfig(address, &authority, user, &token))?;
        }
        fs::write(files.path(TOKENS), tokens)?;
        fs::write(files.path(AUDIT_POLICY), audit_policy())?;
        Ok(files)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub fn kubeconfig(&self, user: &str) -> PathBuf {
        self.path(&format!("{user}.kubeconfig"))
    }

    pub fn log(&self) -> PathBuf {
        self.path("kube-apiserver.log")
    }

    pub fn audit_log(&self) -> PathBuf {
        self.path("audit.log")
    }
}

fn new_token() -> String {
    hex::encode(rand::random::<[u8; 24]>())
}

/// Returns a kubeconfig as JSON, which is also valid YAML.
fn kubeconfig(address: SocketAddr, authority: &str, user: &str, token: &str) -> String {
    let cluster = json!({
        "server": format!("https://{address}"),
        "certificate-authority-data": BASE64_STANDARD.encode(authority),
    });
    let context = json!({ "cluster": "kvraft", "user": user, "namespace": "default" });
    let config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{ "name": "kvraft", "cluster": cluster }],
        "users": [{ "name": user, "user": { "token": token } }],
        "contexts": [{ "name": "kvraft", "context": context }],
        "current-context": "kvraft",
    });
    format!("{config:#}\n")
}

/// Returns a policy that records requests without the objects in them.
fn audit_policy() -> String {
    let policy = json!({
        "apiVersion": "audit.k8s.io/v1",
        "kind": "Policy",
        "omitStages": ["RequestReceived"],
        "rules": [{ "level": "Metadata", "userGroups": [AUDITED_GROUP] }],
    });
    policy.to_string()
}
