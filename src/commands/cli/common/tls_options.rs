//! Certificates with which commands connect to nodes.

use std::path::PathBuf;

use crate::failure::Failure;
use kvraft_config::ClusterDirectory;
use kvraft_net::tls::{Credentials, TlsFiles, cluster_credentials};

const HEADING: &str = "Global options";

/// Environment variables that stand in for the options.
pub const CA_VARIABLE: &str = "KVRAFT_CACERT";
pub const CERTIFICATE_VARIABLE: &str = "KVRAFT_CERT";
pub const KEY_VARIABLE: &str = "KVRAFT_KEY";

#[derive(Clone, Debug, Default, clap::Args)]
pub struct TlsOptions {
    /// Connect with TLS, and trust these authorities [default: the cluster's own files]
    #[arg(long, global = true, value_name = "FILE", help_heading = HEADING, hide_short_help = true)]
    pub cacert: Option<PathBuf>,
    /// Client certificate, with --cacert and --key
    #[arg(long, global = true, value_name = "FILE", help_heading = HEADING, hide_short_help = true)]
    pub cert: Option<PathBuf>,
    /// Private key of the client certificate
    #[arg(long = "key", global = true, value_name = "FILE", help_heading = HEADING,
          hide_short_help = true)]
    pub private_key: Option<PathBuf>,
}

impl TlsOptions {
    /// Returns the options as they were given, for suggested commands.
    pub(crate) fn as_options(&self) -> Vec<(&'static str, String)> {
        let all =
            [("--cacert", &self.cacert), ("--cert", &self.cert), ("--key", &self.private_key)];
        let given = |(name, path): (_, &Option<PathBuf>)| {
            Some((name, path.as_ref()?.display().to_string()))
        };
        all.into_iter().filter_map(given).collect()
    }

    /// Refuses `--key` without a certificate. A command that connects to no node would ignore it,
    /// though the user has probably meant it as a filter.
    pub(crate) fn check_key(&self) -> Result<(), Failure> {
        let has_variable = std::env::var_os(CERTIFICATE_VARIABLE).is_some();
        match &self.private_key {
            Some(key) if self.cert.is_none() && !(has_variable && key.exists()) => {
                Err(Failure::usage("--cert and --key must be given together")
                    .next("--key is the private key for TLS, and selects no key of the store"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the credentials for the cluster in `directory`, or else for explicit endpoints. Like
    /// `KVRAFT_ENDPOINTS`, the environment does not apply to a cluster that was found by its name.
    pub fn credentials(
        &self,
        directory: Option<&ClusterDirectory>,
    ) -> Result<Option<Credentials>, Failure> {
        let file = |option: &Option<PathBuf>, variable| {
            let value =
                std::env::var_os(variable).filter(|it| !it.is_empty() && directory.is_none());
            option.clone().or(value.map(PathBuf::from))
        };
        let certificate = file(&self.cert, CERTIFICATE_VARIABLE);
        let identity = match (certificate, file(&self.private_key, KEY_VARIABLE)) {
            (Some(certificate), Some(key)) => Some((certificate, key)),
            (None, None) => None,
            _ => return Err(Failure::usage("--cert and --key must be given together")),
        };
        match (file(&self.cacert, CA_VARIABLE), identity, directory) {
            (Some(ca), identity, _) => Ok(Some(Credentials::load(TlsFiles { ca, identity })?)),
            (None, Some(_), _) => Err(Failure::usage("--cert needs --cacert")),
            (None, None, Some(directory)) => Ok(cluster_credentials(directory)?),
            (None, None, None) => Ok(None),
        }
    }
}
