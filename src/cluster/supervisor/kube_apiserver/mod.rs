//! Kubernetes' API server on a temporary cluster, for tests of controllers.
//!
//! The server is the user's own `kube-apiserver`. It listens only on loopback, and accepts only the
//! token that is generated for it. Each program gets a kubeconfig that leads to a port of its own
//! on the relay, which so tells the programs apart.

mod bootstrap;
mod files;
mod probe;
mod program;
mod server;
mod token;

pub use bootstrap::BootstrapObjects;
pub use files::Files;
pub use program::{ProgramNotFound, find_program};
pub use server::{ApiServer, ServerError, ServerOptions};
pub use token::{TOKEN_OVERLAP, Token};

/// Name of the server as a client of the store.
pub const CLIENT: &str = "kube-apiserver";

/// Prefix of the keys in which the server keeps its objects.
pub const REGISTRY: &str = "/registry/";
