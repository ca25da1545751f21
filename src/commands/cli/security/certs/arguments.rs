//! Command line of `kvctl certs`.

use std::path::PathBuf;
use std::time::Duration;

use crate::common::units::parse_positive_duration;
use kvraft_config::{HostPort, PEER_PORT};
use kvraft_host::ca::{CaFiles, CertificateName};

/// Issue, list, rotate and revoke the certificates for TLS
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl certs list
  kvctl certs issue alice
  kvctl certs rotate
  kvctl certs revoke alice
  kvctl certs hosts h1,h2,h3 --dir pki     for a cluster on other machines")]
pub struct CertsCommand {
    /// Directory of the authority for a cluster on other machines, instead of a cluster's own
    #[arg(long, global = true, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    #[command(subcommand)]
    pub command: Certs,
}

/// Subcommands of `kvctl certs`.
#[derive(Debug, clap::Subcommand)]
pub enum Certs {
    Init(Init),
    Hosts(Hosts),
    Issue(Issue),
    List(List),
    Rotate(Rotate),
    Revoke(Revoke),
}

#[derive(Debug, clap::Args)]
pub struct OwnCa {
    /// Certificate of your own authority, to sign with instead of a new one
    #[arg(long, value_name = "FILE", requires = "signing_key")]
    signing_cert: Option<PathBuf>,
    /// Private key of that authority; it is copied into the cluster's directory
    #[arg(long, value_name = "FILE", requires = "signing_cert")]
    signing_key: Option<PathBuf>,
}

impl OwnCa {
    pub fn files(&self) -> Option<CaFiles> {
        Some(CaFiles { certificate: self.signing_cert.clone()?, key: self.signing_key.clone()? })
    }
}

#[derive(Debug, clap::Args)]
pub struct Validity {
    /// Time for which the certificate is valid, at most 366d
    #[arg(long, default_value = "365d", value_name = "TIME", value_parser = parse_validity)]
    pub valid: Duration,
}

fn parse_validity(text: &str) -> Result<Duration, String> {
    let time = parse_positive_duration(text)?;
    (time.as_secs() > 0).then_some(time).ok_or_else(|| "must be at least 1s".to_owned())
}

/// Create the cluster's certificate authority, and certificates for its nodes and for kvctl
///
/// `cluster up --tls` and `cluster tls` do this themselves. Run it first to sign with an authority
/// of your own, or to issue client certificates before TLS is on.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl certs init
  kvctl certs init --signing-cert team-ca.crt --signing-key team-ca.key")]
pub struct Init {
    #[command(flatten)]
    pub own: OwnCa,
}

/// Issue certificates for standalone nodes, and for their administrator
///
/// The command creates the authority in --dir if it is missing, and skips hosts that have a
/// certificate. Copy DIR/tls/HOST to each host, and keep the rest secret. The other subcommands
/// work with --dir too; copy the changed files again afterwards.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl certs hosts h1,h2,h3 --dir pki
  kvctl certs hosts h4,h5 --dir pki --also kv.example.org")]
pub struct Hosts {
    /// Hosts, as in the nodes' --peers
    #[arg(required = true, value_delimiter = ',', value_name = "HOST,…", value_parser = parse_host)]
    pub hosts: Vec<HostPort>,
    /// Further names by which clients reach these hosts, such as that of a load balancer
    #[arg(long, value_delimiter = ',', value_name = "HOST,…", value_parser = parse_host)]
    pub also: Vec<HostPort>,
    #[command(flatten)]
    pub validity: Validity,
    #[command(flatten)]
    pub own: OwnCa,
}

fn parse_host(text: &str) -> Result<HostPort, String> {
    HostPort::parse(text, PEER_PORT)
}

/// Issue a certificate for a client, or for a member that you start yourself
///
/// The files go to tls/HOLDER in the cluster's directory. The holder has full access to the store.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl certs issue alice
  kvctl certs issue nightly-job --valid 12h
  kvctl certs issue extra --peer 127.0.0.1:2380")]
pub struct Issue {
    /// Name of the holder, which becomes the certificate's common name
    #[arg(value_name = "HOLDER")]
    pub holder: CertificateName,
    /// Peer address of the member; without a port, every port on that host
    #[arg(long, value_name = "HOST[:PORT]")]
    pub peer: Option<String>,
    #[command(flatten)]
    pub validity: Validity,
}

/// List the trusted authorities and the certificates, and check each one
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl certs list")]
pub struct List {}

/// Replace keys and certificates, or add a new authority, without a restart
///
/// New connections use the new certificates at once. Open connections continue, because the old
/// certificates stay valid until they expire or you revoke them.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl certs rotate
  kvctl certs rotate node-2 alice
  kvctl certs rotate --ca              then: certs rotate, certs revoke --replaced")]
#[command(mut_arg("signing_cert", |it| it.requires("ca")))]
pub struct Rotate {
    /// Holders of the certificates [default: all that are not revoked]
    #[arg(value_name = "HOLDER")]
    pub holders: Vec<CertificateName>,
    #[command(flatten)]
    pub validity: Validity,
    /// Add an authority that signs all later certificates; the earlier one stays trusted
    #[arg(long, conflicts_with_all = ["holders", "valid"])]
    pub ca: bool,
    #[command(flatten)]
    pub own: OwnCa,
}

/// Revoke certificates, and end the connections and watches that use them
///
/// With --dir, a revocation takes effect on each host once you have installed its new files.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl certs revoke alice
  kvctl certs revoke --replaced        after a rotation")]
pub struct Revoke {
    /// Holder, to revoke all its certificates, or the serial number of one
    #[arg(value_name = "HOLDER|SERIAL", required_unless_present = "replaced")]
    pub targets: Vec<String>,
    /// Revoke the certificates that a rotation has replaced, and stop trusting earlier authorities
    /// that are no longer needed
    #[arg(long, conflicts_with = "targets")]
    pub replaced: bool,
}
