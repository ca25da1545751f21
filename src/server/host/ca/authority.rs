//! Issuing, rotating and revoking.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::ledger::{Ca, Issued, Ledger, Subject};
use super::{CaFiles, CertificateError, has_certificates, install, unix_seconds};
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_net::tls::{TlsError, TlsFiles};
use kvraft_types::ClusterId;

/// Time for which the cluster's first certificates are valid.
const DEFAULT_VALIDITY: Duration = Duration::from_hours(365 * 24);

/// Maximum number of certificates on record, which also limits the revocation lists.
const MAX_CERTIFICATES: usize = 10_000;

/// Maximum number of authorities that are trusted at the same time.
const MAX_AUTHORITIES: usize = 8;

/// Authority of a cluster, locked until this value is dropped. Methods that change certificates
/// return their serial numbers.
pub struct Authority {
    directory: PathBuf,
    ledger: Ledger,
    _lock: File,
}

fn refused<T>(why: String) -> Result<T, CertificateError> {
    Err(CertificateError::Refused(why))
}

fn lock(directory: &Path) -> Result<File, TlsError> {
    let file = File::open(directory).and_then(|file| file.lock().map(|()| file));
    file.map_err(|error| TlsError::new(directory, error))
}

fn new_ca(cluster: ClusterId, own: Option<&CaFiles>) -> Result<Ca, CertificateError> {
    own.map_or_else(|| Ca::generate(cluster), Ca::import)
}

impl Authority {
    pub fn open(cluster: &ClusterDirectory) -> Result<Authority, CertificateError> {
        let directory = cluster.tls();
        if !directory.exists() {
            return Err(CertificateError::NoAuthority);
        }
        let _lock = lock(&directory)?;
        let ledger = Ledger::read(&directory)?.ok_or(CertificateError::NoAuthority)?;
        Ok(Authority { directory, ledger, _lock })
    }

    /// Creates the authority, with a new key or with the user's `own`.
    pub fn create(
        cluster: &ClusterDirectory,
        config: &ClusterConfig,
        own: Option<&CaFiles>,
    ) -> Result<Authority, CertificateError> {
        let (directory, ledger) = (cluster.tls(), Ledger::new(new_ca(config.id, own)?));
        install::create_directory(&directory)?;
        let _lock = lock(&directory)?;
        if has_certificates(cluster) || Ledger::read(&directory)?.is_some() {
            return refused(format!("{} already contains certificates", directory.display()));
        }
        ledger.write(&directory)?;
        Ok(Authority { directory, ledger, _lock })
    }

    /// Issues the certificate of a new holder, or of one whose certificate was revoked.
    pub fn issue(
        &mut self,
        subject: Subject,
        validity: Duration,
    ) -> Result<Vec<String>, CertificateError> {
        let name = &subject.name;
        let is_taken = match self.ledger.newest_of(name) {
            Some(newest) => newest.revoked.is_none(),
            None => self.directory.join(name).exists(),
        };
        if is_taken {
            return refused(format!("`{name}` already has a certificate: rotate or revoke it"));
        }
        self.sign(vec![(subject, validity)])
    }

    /// Replaces the keys and certificates of `names`, or else all that are not revoked. The old
    /// ones stay valid, so that no connection ends.
    pub fn rotate(
        &mut self,
        names: &[&str],
        validity: Duration,
    ) -> Result<Vec<String>, CertificateError> {
        if let Some(name) = names.iter().find(|name| self.ledger.newest_of(name).is_none()) {
            return refused(format!("there is no certificate named `{name}`"));
        }
        let is_chosen = |it: &&Issued| match names {
            [] => it.revoked.is_none(),
            names => names.contains(&it.subject.name.as_str()),
        };
        let chosen = self.ledger.newest().into_iter().filter(is_chosen);
        self.sign(chosen.map(|it| (it.subject.clone(), validity)).collect())
    }

    /// Adds an authority that signs all future certificates. The earlier ones stay trusted.
    pub fn add_ca(
        &mut self,
        cluster: ClusterId,
        own: Option<&CaFiles>,
    ) -> Result<Vec<String>, CertificateError> {
        let (ca, authorities) = (new_ca(cluster, own)?, &mut self.ledger.authorities);
        if authorities.len() >= MAX_AUTHORITIES {
            return refused(format!("{MAX_AUTHORITIES} authorities are trusted: revoke old ones"));
        }
        if authorities.iter().any(|other| other.name == ca.name) {
            return refused(format!("an authority named `{}` is already trusted", ca.name));
        }
        let serials = vec![ca.serial.clone()];
        authorities.push(ca);
        self.save().map(|()| serials)
    }

    /// Revokes the certificates with one of these names or serial numbers.
    pub fn revoke(&mut self, targets: &[String]) -> Result<Vec<String>, CertificateError> {
        // OpenSSL prints serial numbers in upper case, and sometimes with colons.
        let is = |it: &Issued, target: &String| {
            it.subject.name == *target || it.serial.eq_ignore_ascii_case(&target.replace(':', ""))
        };
        let is_unknown = |target: &&String| !self.ledger.issued.iter().any(|it| is(it, target));
        if let Some(target) = targets.iter().find(is_unknown) {
            return refused(format!("no issued certificate has the name or serial {target:?}"));
        }
        self.revoke_where(|it| targets.iter().any(|target| is(it, target)))
    }

    /// Revokes the certificates that a rotation has replaced, and removes the earlier authorities
    /// that no valid certificate needs. Also returns the names of those authorities.
    pub fn revoke_replaced(&mut self) -> Result<(Vec<String>, Vec<String>), CertificateError> {
        let mut in_use = Vec::new();
        for newest in self.ledger.newest() {
            // After an interrupted rotation, the newest certificate is not the installed one.
            let installed = install::installed(&self.directory.join(&newest.subject.name));
            in_use.extend(installed.map(|it| it.serial).into_iter().chain([newest.serial.clone()]));
        }
        let revoked = self.revoke_where(|it| !in_use.contains(&it.serial))?;
        let Ledger { authorities, issued, .. } = &mut self.ledger;
        let is_unused =
            |ca: &mut Ca| !issued.iter().any(|it| it.issuer == ca.name && it.revoked.is_none());
        let earlier = ..authorities.len().saturating_sub(1);
        let removed = authorities.extract_if(earlier, is_unused).map(|ca| ca.name).collect();
        self.save().map(|()| (revoked, removed))
    }

    pub(super) fn revoke_where(
        &mut self,
        is_chosen: impl Fn(&Issued) -> bool,
    ) -> Result<Vec<String>, CertificateError> {
        let Ledger { authorities, issued, .. } = &mut self.ledger;
        let mut serials = Vec::new();
        for it in issued.iter_mut().filter(|it| it.revoked.is_none() && is_chosen(it)) {
            it.revoked = Some(unix_seconds());
            serials.push(it.serial.clone());
        }
        if !serials.is_empty() {
            authorities.iter_mut().try_for_each(|ca| ca.update_revocation_list(issued))?;
            self.save()?;
        }
        Ok(serials)
    }

    /// Returns the validity of the new certificate that `subject` needs, if it needs one. A
    /// certificate that a user has revoked or put there is left alone.
    fn renewal(&self, subject: &Subject) -> Option<Duration> {
        let directory = self.directory.join(&subject.name);
        if !directory.join(TlsFiles::CERTIFICATE).exists() {
            return Some(DEFAULT_VALIDITY);
        }
        let serial = install::installed(&directory)?.serial;
        let is_own = |it: &&Issued| it.serial == serial && it.subject.name == subject.name;
        let record = self.ledger.issued.iter().find(is_own).filter(|it| it.revoked.is_none())?;
        let validity = record.expires.saturating_sub(record.issued);
        let is_due = unix_seconds() >= record.issued + validity / 3 * 2;
        (is_due || record.subject != *subject).then_some(Duration::from_secs(validity))
    }

    fn sign(&mut self, wanted: Vec<(Subject, Duration)>) -> Result<Vec<String>, CertificateError> {
        self.ledger.prune(unix_seconds());
        if self.ledger.issued.len() + wanted.len() > MAX_CERTIFICATES {
            return refused(format!("an authority keeps at most {MAX_CERTIFICATES} certificates"));
        }
        let ca = self.ledger.authorities.last().ok_or(CertificateError::NoAuthority)?;
        let sign = |(subject, validity): (_, Duration)| ca.sign(subject, validity.as_secs());
        let signed = wanted.into_iter().map(sign).collect::<Result<Vec<_>, _>>()?;
        self.ledger.issued.extend(signed.iter().map(|it| it.record.clone()));
        self.save()?;
        for it in &signed {
            let directory = self.directory.join(&it.record.subject.name);
            install::create_directory(&directory)?;
            install::trust(&directory, &self.ledger.authorities)?;
            install::identity(&directory, it)?;
        }
        Ok(signed.into_iter().map(|it| it.record.serial).collect())
    }

    fn save(&self) -> Result<(), CertificateError> {
        self.ledger.write(&self.directory)?;
        self.publish()
    }

    /// Copies the authorities and their revocation lists to every holder's directory.
    fn publish(&self) -> Result<(), CertificateError> {
        let holders = self.ledger.newest().into_iter();
        let directories = holders.map(|it| self.directory.join(&it.subject.name));
        for directory in directories.filter(|it| it.is_dir()) {
            install::trust(&directory, &self.ledger.authorities)?;
        }
        Ok(())
    }
}

/// Issues certificates to those of `subjects` that need one.
/// First revokes the certificates with the `retired` names.
pub fn maintain(
    authority: &mut Authority,
    subjects: Vec<Subject>,
    retired: &[String],
) -> Result<(), CertificateError> {
    for name in retired {
        authority.revoke_where(|it| it.subject.name == *name)?;
    }
    let due = |subject| authority.renewal(&subject).map(|validity| (subject, validity));
    match subjects.into_iter().filter_map(due).collect::<Vec<_>>() {
        // An earlier change may have been interrupted before it reached every directory.
        due if due.is_empty() => authority.publish(),
        due => authority.sign(due).map(drop),
    }
}
