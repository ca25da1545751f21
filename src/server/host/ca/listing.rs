//! List of a cluster's certificates, including those that the user supplied.

use std::fs;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::ledger::{Issued, Ledger};
use super::{CertificateError, install, unix_seconds};
use kvraft_config::ClusterDirectory;
use kvraft_net::tls::{CertificateInfo, Credentials, TlsFiles, read_certificates};

/// One certificate.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CertificateRow {
    pub name: String,
    /// `authority`, `valid`, `replaced` (by a newer one, but still valid), `revoked` or `invalid`.
    pub status: &'static str,
    /// Reason why the certificate is invalid.
    pub problem: Option<String>,
    pub serial: Option<String>,
    pub issuer: Option<String>,
    pub expires_millis: Option<u64>,
    /// URIs with the cluster and the peer address of a node.
    pub peer_names: Vec<String>,
    /// Directory in which the certificate is installed.
    pub directory: Option<PathBuf>,
}

impl CertificateRow {
    fn of(info: CertificateInfo, status: &'static str) -> CertificateRow {
        CertificateRow {
            name: info.name,
            status,
            serial: Some(info.serial),
            issuer: Some(info.issuer),
            expires_millis: Some(info.not_after * 1000),
            peer_names: info.peer_names.iter().map(ToString::to_string).collect(),
            ..CertificateRow::default()
        }
    }

    /// Describes the certificate in `directory`, verified with the files beside it.
    fn installed(directory: PathBuf) -> CertificateRow {
        let problem = match Credentials::load(TlsFiles::in_directory(&directory)) {
            Ok(credentials) => credentials.verify().err().map(|why| format!("it {why}")),
            Err(error) => Some(error.to_string()),
        };
        let status = if problem.is_some() { "invalid" } else { "valid" };
        let row = install::installed(&directory).map(|info| CertificateRow::of(info, status));
        let name = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let directory = Some(directory);
        CertificateRow { name, status, problem, directory, ..row.unwrap_or_default() }
    }

    fn recorded(record: &Issued, status: &'static str) -> CertificateRow {
        CertificateRow {
            name: record.subject.name.clone(),
            status,
            serial: Some(record.serial.clone()),
            issuer: Some(record.issuer.clone()),
            expires_millis: Some(record.expires * 1000),
            peer_names: record.subject.peer.iter().map(ToString::to_string).collect(),
            ..CertificateRow::default()
        }
    }
}

/// Returns the authorities, the installed certificates, and the others that have not expired.
pub fn list(cluster: &ClusterDirectory) -> Result<Vec<CertificateRow>, CertificateError> {
    let entries = fs::read_dir(cluster.tls()).into_iter().flatten().flatten();
    let mut directories: Vec<_> = entries.map(|it| it.path()).filter(|it| it.is_dir()).collect();
    directories.sort();
    let mut rows = authorities(&directories);
    let has_certificate = |it: &PathBuf| it.join(TlsFiles::CERTIFICATE).exists();
    rows.extend(directories.into_iter().filter(has_certificate).map(CertificateRow::installed));
    let Some(ledger) = Ledger::read(&cluster.tls())? else { return Ok(rows) };
    for record in &ledger.issued {
        let name = &record.subject.name;
        let is_it = |row: &&mut CertificateRow| row.serial.as_ref() == Some(&record.serial);
        let is_newest = ledger.newest_of(name).is_some_and(|it| it.serial == record.serial);
        let status = match (record.revoked, is_newest) {
            (Some(_), _) => "revoked",
            (None, true) => "valid",
            (None, false) => "replaced",
        };
        match rows.iter_mut().find(is_it) {
            Some(row) if record.revoked.is_some() => (row.status, row.problem) = (status, None),
            None if record.expires >= unix_seconds() => {
                rows.push(CertificateRow::recorded(record, status));
            }
            _ => {}
        }
    }
    Ok(rows)
}

/// Returns the authorities that any holder trusts.
fn authorities(directories: &[PathBuf]) -> Vec<CertificateRow> {
    let read = |directory: &Path| read_certificates(&directory.join(TlsFiles::CA));
    let mut found = Vec::new();
    for (_, info) in directories.iter().flat_map(|it| read(it).unwrap_or_default()) {
        if !found.contains(&info) {
            found.push(info);
        }
    }
    found.into_iter().map(|info| CertificateRow::of(info, "authority")).collect()
}
