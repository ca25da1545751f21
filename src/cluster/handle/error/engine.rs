//! Errors of the choice of an engine, and of its program.

use std::io;
use std::path::PathBuf;

use kvraft_config::gateway_errors::GatewayErrors;
use kvraft_engine::Unsupported;

#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    #[error("--binary and --etcd-flag need --engine etcd")]
    SettingsWithoutEtcd,
    #[error("{0}")]
    InvalidSettings(String),
    #[error(transparent)]
    Config(Unsupported),
    #[error("{0}")]
    File(kvraft_net::tls::TlsError),
    #[error("this cluster exists with the engine {0}")]
    OtherEngine(&'static str),
    #[error("this cluster exists with another etcd or other flags")]
    OtherSettings,
    #[error("--gateway-errors does not apply to etcd, which has the errors of its own version")]
    GatewayErrorsOfEtcd,
    #[error("this cluster exists with --gateway-errors {0}")]
    OtherGatewayErrors(GatewayErrors),
    #[error("cannot write {}: {source}", path.display())]
    Save { path: PathBuf, source: io::Error },
    #[error("cannot find the program {}", .0.display())]
    NotFound(PathBuf),
    #[error("{} does not run: {source}", program.display())]
    DoesNotRun { program: PathBuf, source: io::Error },
    #[error("{} is etcd {version}, which is not supported", program.display())]
    TooOld { program: PathBuf, version: String },
    #[error("{} refuses its flags: {first_line}", program.display())]
    RefusesFlags { program: PathBuf, first_line: String },
    #[error("{} is not etcd: --version printed `{first_line}`", program.display())]
    OtherProgram { program: PathBuf, first_line: String },
}
