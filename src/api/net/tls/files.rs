//! Files with certificates, keys and revocation lists.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};

use super::CertificateInfo;

/// Maximum size of each file.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// Error for a file that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {why}", path.display())]
#[non_exhaustive]
pub struct TlsError {
    /// The file.
    pub path: PathBuf,
    /// Description of the problem.
    pub why: String,
}

impl TlsError {
    #[doc(hidden)]
    pub fn new(path: &Path, why: impl ToString) -> TlsError {
        TlsError { path: path.to_owned(), why: why.to_string() }
    }
}

/// Paths of one program's files. Each may be PEM or DER.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// Certificates of the trusted authorities.
    pub ca: PathBuf,
    /// Certificate chain and private key. A client may have none.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// Inode, size and time of the last change of each file that exists.
pub(super) type FileStamps = Vec<Option<(u64, u64, i64, i64)>>;

impl TlsFiles {
    /// Names of the files in a directory, the same as in a Kubernetes secret.
    #[doc(hidden)]
    pub const CA: &str = "ca.crt";
    #[doc(hidden)]
    pub const CERTIFICATE: &str = "tls.crt";
    #[doc(hidden)]
    pub const KEY: &str = "tls.key";

    /// Returns the paths of `ca.crt`, `tls.crt` and `tls.key` in `directory`.
    pub fn in_directory(directory: &Path) -> TlsFiles {
        let identity = (directory.join(TlsFiles::CERTIFICATE), directory.join(TlsFiles::KEY));
        TlsFiles { ca: directory.join(TlsFiles::CA), identity: Some(identity) }
    }

    /// Path of the optional revocation lists, beside the authorities' certificates.
    pub fn revocation_lists(&self) -> PathBuf {
        self.ca.with_extension("crl")
    }

    pub(super) fn stamps(&self) -> FileStamps {
        let lists = self.revocation_lists();
        let identity = self.identity.iter().flat_map(|(certificate, key)| [certificate, key]);
        let stamp = |path| {
            let file = fs::metadata(path).ok()?;
            Some((file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
        };
        [&self.ca, &lists].into_iter().chain(identity).map(stamp).collect()
    }
}

/// Reads at least one certificate, each with its description.
pub fn read_certificates(
    path: &Path,
) -> Result<Vec<(CertificateDer<'static>, CertificateInfo)>, TlsError> {
    let describe = |der: CertificateDer<'static>| {
        let info = CertificateInfo::parse(&der).map_err(|why| TlsError::new(path, why))?;
        Ok((der, info))
    };
    read_items(path, "certificate", |der| Some(der.into()))?.into_iter().map(describe).collect()
}

/// Reads at least one private key.
pub fn read_keys(path: &Path) -> Result<Vec<PrivateKeyDer<'static>>, TlsError> {
    read_items(path, "private key", |der| der.try_into().ok())
}

pub(super) fn read_revocation_lists(
    path: &Path,
) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        // A systemd credential cannot be optional, but it can have a default.
        _ if read(path).is_ok_and(|bytes| bytes == b"none") => Ok(Vec::new()),
        _ => read_items(path, "revocation list", |der| Some(der.into())),
    }
}

fn read_items<T: PemObject>(
    path: &Path,
    what: &str,
    from_der: impl Fn(Vec<u8>) -> Option<T>,
) -> Result<Vec<T>, TlsError> {
    let wrong = |why: String| TlsError::new(path, why);
    let bytes = read(path).map_err(|error| wrong(format!("cannot read the {what}: {error}")))?;
    // DER begins with a sequence whose length takes extra bytes, unless it is a short key.
    if matches!(bytes[..], [0x30, 0x81..=0x83, ..] | [0x30, _, 0x02, ..]) {
        return Ok(vec![from_der(bytes).ok_or_else(|| wrong(format!("it is not a {what}")))?]);
    }
    let text = kvraft_text::decode(&bytes).map_err(|why| wrong(why.to_string()))?;
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    if what == "private key" && lines.iter().any(is_encryption_header) {
        let why = "the key is encrypted: remove its passphrase with `openssl pkey`";
        return Err(wrong(why.to_owned()));
    }
    let items: Result<Vec<T>, _> = T::pem_slice_iter(lines.join("\n").as_bytes()).collect();
    match items {
        Ok(items) if items.is_empty() => Err(wrong(format!("it contains no {what}"))),
        Ok(items) => Ok(items),
        Err(_) => Err(wrong("its PEM text is damaged or incomplete".to_owned())),
    }
}

/// Reads a small text file that contains a `what`.
pub fn read_text(path: &Path, what: &str) -> Result<String, TlsError> {
    let unreadable = |error| TlsError::new(path, format!("cannot read the {what}: {error}"));
    kvraft_text::decode(&read(path).map_err(unreadable)?).map_err(|why| TlsError::new(path, why))
}

fn is_encryption_header(line: &&str) -> bool {
    matches!(*line, "-----BEGIN ENCRYPTED PRIVATE KEY-----" | "Proc-Type: 4,ENCRYPTED")
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    kvraft_text::limited::read_file(path, MAX_FILE_BYTES)
}
