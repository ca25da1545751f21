//! The commands of kvctl that run and use a store. `kvraft-kvctl` adds those of the lab.
//!
//! Each command has its own file, in the directory of its group in `kvctl --help`. It declares its
//! arguments and its [needs](common::job), calls the library and prints the result. It reaches its
//! cluster through a [handle](kvraft_handle), which hides the kind of that cluster. This crate
//! decides only what users and scripts see. That is a contract: the output formats in [`output`],
//! the exit codes in [`failure`] and the fields in `schema/json.md`.

pub mod bench;
pub mod chaos;
pub mod cluster;
pub mod common;
pub mod failure;
pub mod keys;
pub mod monitor;
pub mod output;
pub mod security;
pub mod shell;
pub mod storage;

use std::cell::OnceCell;
use std::ffi::OsString;
use std::fmt::Display;
use std::rc::Rc;

use clap::Args;
use serde::Serialize;

use common::connection;
use common::login_options::LoginOptions;
use common::operator::TerminalOperator;
use common::remote::{Remote, RemoteArguments};
use common::tls_options::TlsOptions;
use failure::{CommandResult, Failure};
use kvraft_config::ClusterName;
use kvraft_handle::{ClusterHandle, Selection};
use kvraft_text::advice::{Command as ShellCommand, Kvctl};
use output::Format;

/// Options accepted by every command.
#[derive(Clone, Debug, Args)]
pub struct GlobalArguments {
    /// Name of the cluster [default: KVRAFT_NAME in the environment, else `default`]
    #[arg(long, global = true, value_name = "NAME", help_heading = "Global options")]
    pub name: Option<ClusterName>,
    /// Output format
    #[arg(
        short,
        long,
        global = true,
        value_enum,
        default_value_t,
        value_name = "FORM",
        help_heading = "Global options"
    )]
    pub output: Format,
    #[command(flatten)]
    pub remote: RemoteArguments,
    #[command(flatten)]
    pub login: LoginOptions,
    #[command(flatten)]
    pub tls: TlsOptions,
}

/// Global options after defaults from the environment are applied.
#[derive(Clone, Debug)]
pub struct Global {
    pub name: ClusterName,
    pub remote: Remote,
    pub output: Format,
    pub login: LoginOptions,
    pub tls: TlsOptions,
    /// Result of [`Global::cluster`].
    handle: OnceCell<Rc<ClusterHandle>>,
}

impl GlobalArguments {
    /// Fills in defaults from the environment. `name` is the value of `KVRAFT_NAME`, and
    /// `endpoints` that of `KVRAFT_ENDPOINTS`.
    pub fn resolve(
        self,
        name: Option<OsString>,
        endpoints: Option<String>,
    ) -> Result<Global, Failure> {
        let remote = Remote::new(self.remote, endpoints.as_deref().filter(|_| self.name.is_none()));
        let mut remote =
            remote.map_err(|why| Failure::usage(format!("KVRAFT_ENDPOINTS: {why}")))?;
        remote.has_name = self.name.is_some();
        // In the environment, another cluster may be the default.
        remote.is_named = self.name.is_some() && (name.is_some() || endpoints.is_some());
        let name = match (self.name, name) {
            (Some(name), _) => name,
            (None, Some(name)) if !name.is_empty() => name
                .to_string_lossy()
                .parse()
                .map_err(|error| Failure::usage(format!("KVRAFT_NAME: {error}")))?,
            (None, _) => ClusterName::default(),
        };
        Ok(Global {
            name,
            remote,
            output: self.output,
            login: self.login,
            tls: self.tls,
            handle: OnceCell::new(),
        })
    }
}

impl Global {
    /// Prints the result of a command that has succeeded, in the form that `-o` has chosen.
    pub fn report(
        &self,
        json: &impl Serialize,
        name: impl Display,
        text: impl AsRef<str>,
    ) -> CommandResult {
        match self.output {
            Format::Json => output::json(json)?,
            Format::Name => output::verbatim(name.to_string())?,
            Format::Table => output::line(text)?,
        }
        Ok(0)
    }

    /// Returns the same options, for the cluster of this machine instead of the endpoints.
    pub fn without_endpoints(&self) -> Global {
        Global { remote: Remote::default(), handle: OnceCell::new(), ..self.clone() }
    }

    /// Returns the beginning of each command that is suggested for the selected cluster.
    pub fn kvctl(&self) -> Kvctl {
        let mut access = self.tls.as_options();
        access.extend(self.login.name_without_password().map(|name| ("--user", name)));
        Kvctl::new(self.select(ShellCommand::kvctl("")), access)
    }

    /// Returns a command for the selected cluster, to suggest it.
    pub fn command(&self, words: &'static str) -> ShellCommand {
        self.kvctl().command(words)
    }

    fn select(&self, command: ShellCommand) -> ShellCommand {
        let is_implied = self.name == ClusterName::default() && !self.remote.is_named;
        if is_implied || self.remote.replaces_local_cluster() {
            self.remote.add_options(command)
        } else {
            command.option("--name", &self.name)
        }
    }

    /// Returns the handle on the selected cluster. The first call resolves it.
    pub fn cluster(&self) -> &ClusterHandle {
        self.handle.get_or_init(|| {
            let selection = Selection {
                name: self.name.clone(),
                endpoints: self.remote.endpoints.clone(),
                replaces_local_cluster: self.remote.replaces_local_cluster(),
                is_named_client: connection::is_named_client(),
                kvctl: self.kvctl(),
            };
            Rc::new(ClusterHandle::new(selection, Rc::new(TerminalOperator::new(self))))
        })
    }
}
