//! `authority.json`: the authorities' keys and the certificates that they have issued.

use std::path::Path;
use std::str::FromStr;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use kvraft_config::replace_file;
use kvraft_net::tls::{PeerName, TlsError};

const FILE: &str = "authority.json";

/// Version of the file format.
const VERSION: u32 = 1;

/// Maximum length of a common name in X.509.
const MAX_NAME_BYTES: usize = 64;

/// Name that a user may give to a certificate. It is also the name of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateName(String);

impl CertificateName {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for CertificateName {
    type Err = String;

    fn from_str(text: &str) -> Result<CertificateName, String> {
        let is_valid = text.len() <= MAX_NAME_BYTES
            && text.starts_with(char::is_alphanumeric)
            && text.chars().all(|c| c.is_alphanumeric() || "._@-".contains(c));
        match is_valid && !text.starts_with(FILE) {
            true => Ok(CertificateName(text.to_owned())),
            false => Err(format!(
                "use up to {MAX_NAME_BYTES} bytes of letters, digits and . _ @ -, begin with a \
                 letter or digit, and avoid `{FILE}`"
            )),
        }
    }
}

/// Holder of a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    pub name: String,
    /// Names and IP addresses of a server. A client has none.
    pub hosts: Vec<String>,
    /// Set for a node that peers reach over TCP.
    pub peer: Option<PeerName>,
}

impl Subject {
    pub fn client(name: &str) -> Subject {
        Subject { name: name.to_owned(), hosts: Vec::new(), peer: None }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Ledger {
    version: u32,
    /// Trusted authorities, oldest first. The last one signs new certificates.
    pub authorities: Vec<Ca>,
    /// Certificates, oldest first.
    pub issued: Vec<Issued>,
}

/// One authority. Certificate, key and revocation list are PEM.
#[derive(Serialize, Deserialize)]
pub(super) struct Ca {
    pub name: String,
    pub serial: String,
    pub expires: u64,
    /// True if another authority has signed this one.
    pub is_intermediate: bool,
    pub certificate: String,
    pub key: String,
    pub revocation_list: Option<String>,
}

/// One certificate. Times are Unix seconds.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Issued {
    pub subject: Subject,
    pub serial: String,
    /// Name of the authority.
    pub issuer: String,
    pub issued: u64,
    pub expires: u64,
    pub revoked: Option<u64>,
}

impl Ledger {
    pub fn new(authority: Ca) -> Ledger {
        Ledger { version: VERSION, authorities: vec![authority], issued: Vec::new() }
    }

    /// Reads the file in `directory`. Returns `None` if it does not exist.
    pub fn read(directory: &Path) -> Result<Option<Ledger>, TlsError> {
        let path = directory.join(FILE);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other.map_err(|error| TlsError::new(&path, error))?,
        };
        #[derive(Deserialize)]
        struct Header {
            version: u32,
        }
        if serde_json::from_slice(&bytes).is_ok_and(|it: Header| it.version > VERSION) {
            return Err(TlsError::new(&path, "a newer kvraft wrote it: use that one"));
        }
        let damaged = |error| {
            let advice = "restore it, or move its directory away while the cluster is down";
            TlsError::new(&path, format!("it is damaged ({error}): {advice}"))
        };
        serde_json::from_slice(&bytes).map(Some).map_err(damaged)
    }

    pub fn write(&self, directory: &Path) -> Result<(), TlsError> {
        let path = directory.join(FILE);
        let bytes = serde_json::to_vec_pretty(self).map_err(io::Error::other);
        bytes.and_then(|it| replace_file(&path, &it)).map_err(|error| TlsError::new(&path, error))
    }

    /// Returns the newest certificate of each name, sorted by name.
    pub fn newest(&self) -> Vec<&Issued> {
        let by_name = self.issued.iter().map(|it| (&it.subject.name, it));
        std::collections::BTreeMap::from_iter(by_name).into_values().collect()
    }

    pub fn newest_of(&self, name: &str) -> Option<&Issued> {
        self.issued.iter().rfind(|it| it.subject.name == name)
    }

    /// Forgets expired certificates. The newest one of a name stays, so that it can be rotated.
    pub fn prune(&mut self, now: u64) {
        let newest: Vec<String> = self.newest().iter().map(|it| it.serial.clone()).collect();
        self.issued.retain(|it| it.expires >= now || newest.contains(&it.serial));
    }
}
