//! Files in the directory of a certificate's holder, which may read them at any moment.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use super::ledger::Ca;
use super::signing::Signed;
use kvraft_config::{ignore_not_found, replace_file};
use kvraft_net::tls::{CertificateInfo, TlsError, TlsFiles, read_certificates};

pub(super) fn create_directory(path: &Path) -> Result<(), TlsError> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.map_err(|error| TlsError::new(path, error))
}

/// Describes the certificate in `directory`, if there is a readable one.
pub(super) fn installed(directory: &Path) -> Option<CertificateInfo> {
    Some(read_certificates(&directory.join(TlsFiles::CERTIFICATE)).ok()?.swap_remove(0).1)
}

/// Replaces certificate and key. Two files cannot change at once, so the key file holds both keys
/// in between. A reader, or a start after a power cut, always finds the one that matches.
pub(super) fn identity(directory: &Path, signed: &Signed) -> Result<(), TlsError> {
    let key = directory.join(TlsFiles::KEY);
    let old = fs::read_to_string(&key).unwrap_or_default();
    write(&key, &format!("{old}{}", signed.key))?;
    write(&directory.join(TlsFiles::CERTIFICATE), &signed.chain)?;
    write(&key, &signed.key)
}

/// Writes the authorities' certificates and revocation lists.
pub(super) fn trust(directory: &Path, authorities: &[Ca]) -> Result<(), TlsError> {
    let files = TlsFiles::in_directory(directory);
    write(&files.ca, &authorities.iter().map(|ca| ca.certificate.as_str()).collect::<String>())?;
    let lists: String = authorities.iter().filter_map(|ca| ca.revocation_list.as_deref()).collect();
    let path = files.revocation_lists();
    match lists.is_empty() {
        true => ignore_not_found(fs::remove_file(&path)).map_err(|error| failed(&path, &error)),
        false => write(&path, &lists),
    }
}

/// Leaves a file alone if it has these contents, so that its readers do not load it again.
fn write(path: &Path, contents: &str) -> Result<(), TlsError> {
    match fs::read(path) {
        Ok(old) if old == contents.as_bytes() => Ok(()),
        _ => replace_file(path, contents.as_bytes()).map_err(|error| failed(path, &error)),
    }
}

fn failed(path: &Path, error: &io::Error) -> TlsError {
    TlsError::new(path, format!("cannot write it: {error}"))
}
