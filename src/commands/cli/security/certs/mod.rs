//! `kvctl certs`: the cluster's certificate authority.

mod arguments;
mod replaced_directories;

use serde::Serialize;

use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::units::timestamp;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, Table};
use arguments::{Certs, Hosts, Issue, Revoke, Rotate};
use kvraft_config::{ClusterConfig, ClusterDirectory, TlsMode};
use kvraft_host::ca::{
    self as certificates, Authority, CertificateError, CertificateName, CertificateRow, SUPERVISOR,
    Subject,
};
use kvraft_net::tls::{ADMIN, PeerName};
use kvraft_supervisor::state::StateFile;
use kvraft_text::advice::Command;

pub use arguments::CertsCommand;

/// JSON output of every subcommand.
#[derive(Serialize)]
struct CertsOutput {
    certificates: Vec<CertificateRow>,
}

/// Result of a subcommand.
#[derive(Default)]
struct Outcome {
    /// Serial numbers of the certificates to show. `None` shows all.
    serials: Option<Vec<String>>,
    notes: Vec<String>,
}

/// Returns the directory and the settings of the selected cluster, which need not run.
pub fn cluster(global: &Global) -> Result<(ClusterDirectory, ClusterConfig), Failure> {
    let directory = global.cluster().existing_directory()?;
    directory.check_owner()?;
    let config = ClusterConfig::read(&directory.cluster_toml())?;
    Ok((directory, config))
}

/// Issues the certificates that the cluster itself needs.
pub fn provide(
    global: &Global,
    directory: &ClusterDirectory,
    config: &ClusterConfig,
) -> Result<(), Failure> {
    let state = StateFile::read(directory).map_err(|error| Failure::failed(error.to_string()))?;
    kvraft_supervisor::certificate_set::provide(directory, config, state.as_ref())
        .map_err(|it| explain(global, it))
}

pub fn job(command: CertsCommand) -> Job {
    if command.dir.is_some() {
        return Job::new(Needs::NoCluster, command, run);
    }
    Job::new(Needs::LocalCluster, command, run).instead(|_, _, _| {
        vec!["name the directory of `kvctl certs hosts` instead: --dir pki".to_owned()]
    })
}

async fn run(global: &Global, CertsCommand { dir, command }: CertsCommand) -> CommandResult {
    let (directory, config) = match (&dir, &command) {
        (None, Certs::Hosts(_)) => return Err(Failure::usage("name a directory with --dir")),
        (Some(_), Certs::Init(_)) => return Err(Failure::usage("with --dir, use `certs hosts`")),
        (None, _) => cluster(global)?,
        (Some(dir), _) => {
            let dir =
                std::path::absolute(dir).map_err(|error| Failure::usage(error.to_string()))?;
            // Only the id is used, in the name of a new authority.
            (ClusterDirectory::at(dir)?, ClusterConfig::new(global.name.clone(), 1))
        }
    };
    if dir.is_none() && matches!(command, Certs::Rotate(_) | Certs::Revoke(_)) {
        replaced_directories::check(global, &directory).await?;
    }
    let certs = match &dir {
        Some(dir) => Command::kvctl("certs --dir").path(dir),
        None => global.command("certs"),
    };
    let require_tls = global.command("cluster tls require");
    let outcome = match command {
        Certs::Hosts(command) => issue_for_hosts(&directory, &config, &command),
        Certs::Init(init) => {
            let created = Authority::create(&directory, &config, init.own.files().as_ref());
            drop(created.map_err(|error| explain(global, error))?);
            provide(global, &directory, &config)?;
            let next = format!("turn TLS on: {require_tls}");
            let notes = (config.tls.mode == TlsMode::Off).then_some(next).into_iter().collect();
            Ok(Outcome { serials: None, notes })
        }
        Certs::List(_) => Ok(Outcome::default()),
        Certs::Issue(command) => {
            let subject = subject(&command, &config)?;
            let issued = Authority::open(&directory)
                .and_then(|mut authority| authority.issue(subject, command.validity.valid));
            let place = directory.tls().join(command.holder.as_str());
            let note = format!("ca.crt, tls.crt and tls.key are in {}", place.display());
            issued.map(|serials| Outcome { serials: Some(serials), notes: vec![note] })
        }
        Certs::Rotate(command) => rotate(certs, &directory, &config, &command),
        Certs::Revoke(command) => revoke(&directory, &config, dir.is_some(), &command),
    };
    let Outcome { serials, notes } = outcome.map_err(|error| explain(global, error))?;
    let mut rows = certificates::list(&directory).map_err(|error| explain(global, error))?;
    if let Some(serials) = &serials {
        rows.retain(|row| row.serial.as_ref().is_some_and(|serial| serials.contains(serial)));
    } else if rows.is_empty() {
        output::note(format!("no certificates; to use TLS: {require_tls}"));
    }
    print(global, rows)?;
    if global.output == Format::Table {
        notes.iter().for_each(output::note);
    }
    Ok(0)
}

fn issue_for_hosts(
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    command: &Hosts,
) -> Result<Outcome, CertificateError> {
    let mut subjects = vec![Subject::client(ADMIN)];
    for host in &command.hosts {
        // The name is also that of a directory, and of the user that the certificate stands for.
        let name = host.host().replace(':', "_");
        if name == ADMIN || name.parse::<CertificateName>().is_err() {
            return Err(CertificateError::Refused(format!(
                "a certificate cannot be named `{name}`"
            )));
        }
        let hosts = [host].into_iter().chain(&command.also).map(|it| it.host().to_owned());
        subjects.push(Subject { name, hosts: hosts.collect(), peer: None });
    }
    let mut authority = match Authority::open(directory) {
        Err(CertificateError::NoAuthority) => {
            Authority::create(directory, config, command.own.files().as_ref())?
        }
        other => other?,
    };
    for subject in subjects {
        if !directory.tls().join(&subject.name).exists() {
            authority.issue(subject, command.validity.valid)?;
        }
    }
    let place = directory.tls().display().to_string();
    let note = format!("each host needs {place}/HOST, and kvctl the files in {place}/{ADMIN}");
    Ok(Outcome { serials: None, notes: vec![note] })
}

/// True if the supervisor manages the certificate of this name.
fn is_managed(name: &str) -> bool {
    [ADMIN, SUPERVISOR].contains(&name)
        || name.strip_prefix("node-").is_some_and(|id| id.parse::<u64>().is_ok())
}

fn subject(command: &Issue, config: &ClusterConfig) -> Result<Subject, Failure> {
    let name = command.holder.as_str();
    if is_managed(name) {
        let failure = Failure::usage(format!("the name `{name}` is reserved for the cluster"));
        return Err(failure.next("choose another name, or replace it with `certs rotate`"));
    }
    let Some(address) = &command.peer else { return Ok(Subject::client(name)) };
    let peer = PeerName::parse(config.id, address).ok_or_else(|| {
        Failure::usage(format!("--peer {address:?}: write a host, or a host and a port"))
    })?;
    let mut hosts = vec!["127.0.0.1".to_owned(), "localhost".to_owned()];
    if !hosts.contains(&peer.host) {
        hosts.push(peer.host.clone());
    }
    Ok(Subject { name: name.to_owned(), hosts, peer: Some(peer) })
}

fn rotate(
    certs: Command,
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    command: &Rotate,
) -> Result<Outcome, CertificateError> {
    let mut authority = Authority::open(directory)?;
    let (serials, note) = if command.ca {
        let note = format!("give clients the new ca.crt, then run: {}", certs.words("rotate"));
        (authority.add_ca(config.id, command.own.files().as_ref())?, note)
    } else {
        let names: Vec<&str> = command.holders.iter().map(|name| name.as_str()).collect();
        let note = format!("the old ones stay valid until: {}", certs.words("revoke --replaced"));
        (authority.rotate(&names, command.validity.valid)?, note)
    };
    Ok(Outcome { serials: Some(serials), notes: vec![note] })
}

fn revoke(
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    is_for_hosts: bool,
    command: &Revoke,
) -> Result<Outcome, CertificateError> {
    let mut authority = Authority::open(directory)?;
    let (serials, removed) = match command.replaced {
        true => authority.revoke_replaced()?,
        false => (authority.revoke(&command.targets)?, Vec::new()),
    };
    let mut notes = Vec::from_iter(removed.iter().map(|it| format!("removed `{it}` from ca.crt")));
    if serials.is_empty() && removed.is_empty() {
        notes.push("no certificate was left to revoke".to_owned());
    } else if is_for_hosts {
        output::warn(format!(
            "not in effect yet: each host accepts these certificates until you copy {}/HOST to it \
             and restart its node; see {}",
            directory.tls().display(),
            Command::runbook("standalone"),
        ));
    } else if config.tls.mode == TlsMode::Off || !config.tls.client_certificates {
        output::warn("this locks no client out, because the cluster asks for no certificates");
    } else {
        notes.push("connections that use them end within a second".to_owned());
    }
    Ok(Outcome { serials: Some(serials), notes })
}

fn print(global: &Global, rows: Vec<CertificateRow>) -> Result<(), Failure> {
    for row in &rows {
        let name = &row.name;
        if let Some(problem) = &row.problem {
            output::warn(format!("{name}: {problem}"));
        } else if row.status == "revoked" && row.directory.is_some() && is_managed(name) {
            let command = global.command("certs rotate").arg(name);
            output::warn(format!("{name} is refused until it has a new certificate: {command}"));
        }
    }
    match global.output {
        Format::Json => output::json(&CertsOutput { certificates: rows }),
        Format::Name => rows.iter().try_for_each(|row| output::verbatim(&row.name)),
        Format::Table if rows.is_empty() => Ok(()),
        Format::Table => {
            let mut table =
                Table::new(&["name", "status", "expires", "serial"]).optional(&["serial"]);
            for row in rows {
                // Minutes are precise enough: `2026-11-23T23:31`.
                let expires = row.expires_millis.map(timestamp).map(|it| format!("{it:.16}Z"));
                let [expires, serial] = [expires, row.serial].map(|it| it.unwrap_or("-".into()));
                table.add_row([row.name, row.status.to_owned(), expires, serial]);
            }
            table.print()
        }
    }
}

fn explain(global: &Global, error: CertificateError) -> Failure {
    let failure = Failure::failed(error.to_string());
    let kvctl = global.kvctl();
    match error {
        CertificateError::NoAuthority => failure
            .suggest("create one", kvctl.command("certs init"))
            .next("or, if you supply the certificates yourself, replace their files"),
        CertificateError::Refused(_) => failure.suggest("see", kvctl.command("certs list")),
        CertificateError::File(_) | CertificateError::Signing(_) => failure,
    }
}
